// Driver makes the SDK calls of clients/scenarios.json. clients/test/scenarios.py describes its input and output.
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"os/exec"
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
	Outcome, Reference, After                                               string
	Transaction, Message, PSBT, Digest, Plaintext                           hexBytes
	Path                                                                    []uint32
	Signers                                                                 [][]uint32
	Payees, Mints                                                           []string
	Context, Parameters, Details                                            map[string]string
	Threshold, Lifetime                                                     int
	Amount                                                                  uint64
	HSM, Full                                                               bool
	Claims                                                                  json.RawMessage
	Expiry                                                                  *struct{ Month, Year int }
	Header                                                                  tigertally.JWTHeader
	Ask                                                                     ticketOptions
	Limit                                                                   uint32
	Revision                                                                *uint32

	LinkID         string             `json:"transaction_link_id"`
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
	options = append(options, tigertally.WithReceivingPaths(c.ReceivingPaths...), tigertally.WithJWTHeader(c.Header))
	if c.Options.RequestID != "" {
		options = append(options, tigertally.WithRequestID(c.Options.RequestID))
	}
	return options
}

// scriptSigner is the path of a script that signs its input.
type scriptSigner string

func (scriptSigner) Public() crypto.PublicKey {
	der, _ := hex.DecodeString(os.Getenv("INTENT_PUBLIC_KEY"))
	key, _ := x509.ParsePKIXPublicKey(der)
	return key
}

func (s scriptSigner) Sign(_ io.Reader, input []byte, _ crypto.SignerOpts) ([]byte, error) {
	command := exec.Command("sh", string(s))
	command.Stdin = bytes.NewReader(input)
	return command.Output()
}

func open() (*tigertally.Client, error) {
	script := os.Getenv("INTENT_SIGNER")
	if script == "" {
		return tigertally.Open("")
	}
	profile, err := tigertally.LoadProfile("")
	if err != nil {
		return nil, err
	}
	return tigertally.New(profile.WithIntentSigner(scriptSigner(script)))
}

func watchCertificates(c *call) (result, error) {
	go c.client.WatchCertificates(c.ctx, func(err error) { log.Print(cmp.Or[any](err, "reloaded")) })
	return result{}, nil
}

func main() {
	client, err := open()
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
	case errors.As(err, new(*tigertally.IntentSignerError)):
		description["class"] = "intent_signer"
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

type ticketOptions struct {
	tigertally.TicketOptions
	Keep bool `json:"keep_details"`
}
