package tigertally_test

import (
	"encoding/hex"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/testnode"
)

func empty(call) (fields, error)   { return nil, refusal("REQUEST_NOT_FOUND") }
func damaged(call) (fields, error) { return nil, refusal("TAMPERED") }
func down(call) (fields, error)    { return nil, status.Error(codes.Unavailable, "down") }

func TestARequestIsNotFoundOnlyIfEveryNodeSaysSo(t *testing.T) {
	_, err := scripted(t, empty, empty).Request(t.Context(), someID)
	testnode.Equal(t, "all answer", describe(err), "other REQUEST_NOT_FOUND")
	for name, err := range map[string]error{
		"a lookup":       errorOf(scripted(t, empty, down, damaged).Request(t.Context(), someID)),
		"a cancellation": scripted(t, empty, damaged, damaged).Cancel(t.Context(), someID),
		"a proof":        errorOf(scripted(t, down, empty, down).Proof(t.Context(), someID, 0, 0)),
		"no answer":      errorOf(scripted(t, down, down).Request(t.Context(), someID)),
	} {
		unknown := testnode.Fails[*tigertally.UnavailableError](t, name, err)
		testnode.Equal(t, name, unknown.ExactReason, "REQUEST_UNKNOWN")
		testnode.Equal(t, name, strings.Count(unknown.Metadata["silent"], "https://"), 2)
	}
}

func TestARefusalNamesTheSilentNodesThatMayHaveSigned(t *testing.T) {
	refused := func(c call) (fields, error) {
		if c.Method != "GetRequest" {
			return nil, refusal("REQUEST_ID_CONFLICT")
		}
		id := c.Request.Bytes("request_id")
		return fields{"request": fields{"request_id": id, "key": "fast", "action": "sign", "state": 2, "reason": "FROZEN"}}, nil
	}
	_, err := scripted(t, refused, down).Sign(t.Context(), hello, acceptAll)
	denied := testnode.Fails[*tigertally.DeniedError](t, "Sign", err)
	testnode.Equal(t, "silent nodes", strings.Count(denied.Metadata["may_be_signed"], "https://"), 1)
}

func TestASignatureThatTheDenyingNodeHasMissedIsReturned(t *testing.T) {
	missed := func(c call) (fields, error) {
		if c.Method == "GetRequest" {
			return empty(c)
		}
		return nil, testnode.Refusal("FROZEN", map[string]string{"may_be_signed": "yes"}, 0)
	}
	client := scripted(t, missed, func(c call) (fields, error) {
		request := fields{"request_id": c.Request.Bytes("request_id"), "state": 3, "result": fields{"rule": "small"}}
		return fields{"request": request}, nil
	})
	testnode.Equal(t, "the rule", must(client.Sign(t.Context(), hello, acceptAll)).Rule, "small")
	_, err := client.Sign(t.Context(), hello, func(*tigertally.Signed) bool { return false })
	testnode.Equal(t, "other content", describe(err), "denied FROZEN")
	_, err = scripted(t, missed).Sign(t.Context(), hello, acceptAll)
	testnode.Equal(t, "no signature", describe(err), "denied FROZEN")
}

func TestRepeatsMustNameASentForward(t *testing.T) {
	ownID := tigertally.NewRequestID()
	for name, test := range map[string]struct {
		id, action, key string
		state           int
		skips           bool
		// The repeats_check that the node must receive, or 0 if nothing may be sent.
		check int
	}{
		"unknown":          {},
		"not sent":         {id: someID, action: "forward", key: "cards", state: 2},
		"a reveal":         {id: someID, action: "reveal", key: "cards", state: 3},
		"another domain":   {id: someID, action: "forward", key: "other", state: 3},
		"sent":             {id: someID, action: "forward", key: "cards", state: 3, check: 1},
		"already repeated": {id: ownID, action: "forward", key: "cards", state: 3, check: 1},
		"skipped":          {skips: true, check: 2},
	} {
		var forwards recorder
		client := scripted(t, func(c call) (fields, error) {
			if c.Method == "Forward" {
				forwards.add(c)
				return fields{"status": 200}, nil
			}
			id := c.Request.Bytes("request_id")
			if hex.EncodeToString(id) != test.id {
				return empty(c)
			}
			return fields{"request": fields{"request_id": id, "key": test.key, "action": test.action, "state": test.state}}, nil
		})
		params := tigertally.ForwardParams{
			Domain: "cards", Token: "tok_1", Route: "pay", Repeats: someID, SkipRepeatsCheck: test.skips,
		}
		_, err := client.Forward(t.Context(), must(client.SignForward(params, tigertally.WithRequestID(ownID))))
		if test.check == 0 {
			testnode.Fails[*tigertally.UsageError](t, name, err)
			testnode.Equal(t, name, len(forwards.all()), 0)
		} else {
			testnode.Equal(t, name, must(forwards.all(), err)[0].Request.Enum("repeats_check"), test.check)
		}
	}
}
