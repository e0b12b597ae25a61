package tigertally_test

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"io"
	"sync"
	"testing"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/testnode"
)

// overlappingSigner answers only when all expected calls have reached it.
type overlappingSigner struct {
	crypto.Signer
	expected sync.WaitGroup
}

func (s *overlappingSigner) Sign(random io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	s.expected.Done()
	s.expected.Wait()
	return s.Signer.Sign(random, message, opts)
}

func TestConcurrentCallsSignOneForward(t *testing.T) {
	signer := &overlappingSigner{Signer: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	signer.expected.Add(2)
	profile := must(tigertally.LoadProfile(testnode.Profile(t, testnode.Answer(fields{}))))
	client := must(tigertally.New(profile.WithIntentSigner(signer)))
	defer client.Close()
	params := tigertally.ForwardParams{Domain: "cards", Token: "tok_1", Route: "pay", Amount: 1250, Currency: "EUR"}
	requests := make(chan []byte)
	for range 2 {
		go func() { requests <- must(client.SignForward(params, tigertally.WithRequestID(someID))).Request.Bytes() }()
	}
	first := <-requests
	testnode.Equal(t, "the requests are equal", bytes.Equal(first, <-requests), true)
}

func TestWhatAnOlderNodeLeavesOutIsNotFalse(t *testing.T) {
	for _, said := range []tigertally.OptionalBool{{Value: true, Known: true}, {Known: true}, {}} {
		response, card := fields{"status": 200}, fields{"token": "tok_1"}
		if said.Known {
			response["cvv_sent"], card["has_transaction_id"] = said.Value, said.Value
		}
		client := scripted(t, func(c call) (fields, error) {
			return map[string]fields{"Forward": response, "GetToken": {"token": card}}[c.Method], nil
		})
		signed := must(client.SignForward(tigertally.ForwardParams{Domain: "cards", Token: "tok_1", Route: "pay"}))
		testnode.Equal(t, "CVVSent", must(client.Forward(t.Context(), signed)).CVVSent, said)
		testnode.Equal(t, "HasTransactionID", must(client.ShowToken(t.Context(), "cards", "tok_1")).HasTransactionID, said)
	}
}
