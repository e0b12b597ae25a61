package tigertally_test

import (
	"sync"
	"testing"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/contract"
	"tigertally.example/tigertally/internal/testnode"
)

type (
	fields  = contract.Fields
	call    = testnode.Call
	hexText = testnode.Hex
)

const (
	someID     = "0f8fad5bd9cb469fa16570867728950e"
	cardNumber = "4242424242424242"
)

var hello = tigertally.SignParams{Key: "fast", Kind: tigertally.KindMessage, Content: []byte("hello")}

func acceptAll(*tigertally.Signed) bool { return true }

func must[T any](value T, err error) T { return testnode.Must(value, err) }

func errorOf[T any](_ T, err error) error { return err }

func scripted(t *testing.T, scripts ...testnode.Script) *tigertally.Client {
	return testnode.Client(t, scripts...).WithoutProbes()
}

// recorder keeps the calls that a node has received.
type recorder struct {
	mutex sync.Mutex
	calls []call
}

func (r *recorder) add(c call) (count int) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.calls = append(r.calls, c)
	return len(r.calls)
}

func (r *recorder) all() []call {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return r.calls
}

// failing returns these errors in turn, and then the response. It says that every simulated request needs approval.
func (r *recorder) failing(response fields, failures ...error) testnode.Script {
	return func(c call) (fields, error) {
		if c.Method == "Simulate" {
			return fields{}, nil
		}
		if count := r.add(c); count <= len(failures) {
			return nil, failures[count-1]
		}
		return response, nil
	}
}

func refusal(reason string) error { return testnode.Refusal(reason, nil, 0) }

// distinct counts the different requests.
func distinct(calls []call) int {
	requests := map[string]bool{}
	for _, c := range calls {
		requests[string(c.Raw)] = true
	}
	return len(requests)
}
