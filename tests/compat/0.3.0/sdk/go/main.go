// Driver makes the SDK calls of clients/scenarios.json. clients/test/scenarios.py describes its input and output.
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"time"

	"github.com/ethereum/go-ethereum/signer/core/apitypes"

	"tigertally.example/tigertally"
)

// hexBytes is hex without 0x in JSON.
type hexBytes []byte

func (b hexBytes) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, b), nil }

func (b *hexBytes) UnmarshalText(text []byte) (err error) {
	*b, err = hex.AppendDecode(nil, text)
	return err
}

// call has the arguments of all calls.
type call struct {
	Call, Key, Address, Chain, XPub, Name, Scheme, Purpose, Home, Algorithm string
	KEK, Wrapped, Domain, Number, Subject, Token, Route, Currency           string
	Outcome, Reference                                                      string
	Transaction, Message, PSBT, Digest, Plaintext                           hexBytes
	Path                                                                    []uint32
	Signers                                                                 [][]uint32
	Payees, Mints                                                           []string
	Context, Parameters                                                     map[string]string
	Threshold, Lifetime                                                     int
	Amount                                                                  uint64
	HSM, Full                                                               bool
	Claims                                                                  json.RawMessage
	Expiry                                                                  *struct{ Month, Year int }

	ReceivingPaths [][]uint32         `json:"receiving_paths"`
	RequestID      string             `json:"request_id"`
	PublicKey      hexBytes           `json:"public_key"`
	TypedData      apitypes.TypedData `json:"typed_data"`
	Options        struct {
		RequestID string `json:"request_id"`
		Note      string
		Wait      float64
	}

	ctx    context.Context
	client *tigertally.Client
}

type result = map[string]any

func (c *call) options() []tigertally.Option {
	wait := time.Duration(c.Options.Wait * float64(time.Second))
	options := []tigertally.Option{tigertally.WithNote(c.Options.Note), tigertally.WithWait(wait)}
	options = append(options, tigertally.WithReceivingPaths(c.ReceivingPaths...))
	if c.Options.RequestID != "" {
		options = append(options, tigertally.WithRequestID(c.Options.RequestID))
	}
	return options
}

func main() {
	client, err := tigertally.Open("")
	if err != nil {
		log.Fatal(err)
	}
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		c := &call{ctx: context.Background(), client: client}
		if err := input.Decode(c); err == io.EOF {
			return
		} else if err != nil || calls[c.Call] == nil {
			log.Fatalf("cannot make the call %q: %v", c.Call, err)
		}
		ok, err := calls[c.Call](c)
		reply := result{"ok": ok}
		if err != nil {
			reply = result{"error": describe(err)}
		}
		if err := output.Encode(reply); err != nil {
			log.Fatal(err)
		}
	}
}

func describe(err error) result {
	description := result{"class": "unknown", "message": err.Error()}
	var refused *tigertally.RefusedError
	var wrong *tigertally.WrongAnswerError
	if errors.As(err, &refused) {
		description["class"], description["request_id"] = "refused", refused.RequestID
		description["reason"], description["exact_reason"] = refused.Reason, refused.ExactReason
		description["metadata"] = refused.Metadata
	}
	switch {
	case errors.As(err, &wrong):
		description["class"], description["request_id"] = "wrong_answer", wrong.RequestID
	case errors.As(err, new(*tigertally.UsageError)):
		description["class"] = "usage"
	case errors.As(err, new(*tigertally.DeniedError)):
		description["class"] = "denied"
	case errors.As(err, new(*tigertally.NeedsApprovalError)):
		description["class"] = "needs_approval"
	case errors.As(err, new(*tigertally.UnavailableError)):
		description["class"] = "unavailable"
	}
	return description
}
