package tigertally_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/contract"
	"tigertally.example/tigertally/internal/testnode"
	"tigertally.example/tigertally/solana"
)

// vector has the members of every sort of vector.
type vector struct {
	Call, Key, Chain, Note, Name, Ends, Card, Subject, Token, Route, Currency string
	Wrapped, Scheme, Home, Outcome, Reference, Thumbprint, Format             string
	Content, Envelope, Salt, Plaintext, Transaction, Body                     hexText
	Action, Kind, Purpose, Amount                                             uint64
	Size, Threshold                                                           int
	After, Text                                                               string
	Revision, Limit                                                           uint32
	Full                                                                      bool
	Path                                                                      []uint32
	Nodes                                                                     [][]string
	Sends                                                                     []int
	Payees, Mints                                                             []string
	Details, Values, Context, Header                                          map[string]string
	Payload                                                                   map[string]any
	// A count for a new key, and paths for Solana.
	Signers json.RawMessage

	ReceivingPaths [][]uint32 `json:"receiving_paths"`
	AskApproval    bool       `json:"ask_approval"`
	RequestID      string     `json:"request_id"`
	RefusedBy      string     `json:"refused_by"`
	KeyPurpose     string     `json:"key_purpose"`
	RevealPurpose  string     `json:"reveal_purpose"`
	SigningInput   string     `json:"signing_input"`
	ValidForMS     int64      `json:"valid_for_ms"`
	NowMS          int64      `json:"now_ms"`
	AtMS           int64      `json:"at_ms"`
	RetryAfterMS   int64      `json:"retry_after_ms"`
	IntentDigest   hexText    `json:"intent_digest"`
	PublicKey      hexText    `json:"public_key"`
}

func vectors(t *testing.T, file, member string) (list []vector) {
	var members map[string]json.RawMessage
	must(0, json.Unmarshal(must(os.ReadFile("../"+file)), &members))
	must(0, json.Unmarshal(members[member], &list))
	if len(list) == 0 {
		t.Fatalf("%s has no %s", file, member)
	}
	return list
}

func TestIntentVectors(t *testing.T) {
	for _, v := range vectors(t, "vectors.json", "intents") {
		var node recorder
		client := scripted(t, node.failing(fields{})).Fix(time.UnixMilli(v.NowMS), nil)
		params := tigertally.SignParams{Key: v.Key, Path: v.Path, Kind: tigertally.Kind(v.Kind), Content: v.Content, Chain: v.Chain}
		options := []tigertally.Option{tigertally.WithRequestID(v.RequestID), tigertally.WithNote(v.Note),
			tigertally.WithValidity(time.Duration(v.ValidForMS) * time.Millisecond)}
		if v.AskApproval {
			options = append(options, tigertally.WithAskApproval())
		}
		must(client.Sign(t.Context(), params, acceptAll, options...))
		testnode.Equal(t, v.RequestID, hexText(contract.NumberedField(node.all()[0].Raw, 1)), v.Envelope)
	}
}

func TestRetryVectors(t *testing.T) {
	for _, v := range vectors(t, "vectors.json", "calls") {
		t.Run(v.Name, func(t *testing.T) {
			t.Parallel()
			nodes, scripts := make([]recorder, len(v.Nodes)), make([]testnode.Script, len(v.Nodes))
			for index, reasons := range v.Nodes {
				var failures []error
				for _, reason := range reasons {
					failures = append(failures, testnode.Refusal(reason, nil, time.Duration(v.RetryAfterMS)*time.Millisecond))
				}
				if reasons != nil {
					scripts[index] = nodes[index].failing(fields{}, failures...)
				}
			}
			_, err := scripted(t, scripts...).Sign(t.Context(), hello, acceptAll)
			testnode.Equal(t, "the outcome", describe(err), v.Ends)
			var all []call
			for index := range nodes {
				testnode.Equal(t, "sends", len(nodes[index].all()), v.Sends[index])
				all = append(all, nodes[index].all()...)
			}
			testnode.Equal(t, "different envelopes", distinct(all), min(len(all), 1))
		})
	}
}

func describe(err error) string {
	var refused *tigertally.RefusedError
	switch {
	case err == nil:
		return "signed"
	case !errors.As(err, &refused):
		return err.Error()
	case errors.As(err, new(*tigertally.DeniedError)):
		return "denied " + refused.Reason
	case errors.As(err, new(*tigertally.NeedsApprovalError)):
		return "approval " + refused.Reason
	case errors.As(err, new(*tigertally.UnavailableError)):
		return "unavailable " + refused.Reason
	}
	return "other " + refused.Reason
}

// sent makes a vector's call to a node that refuses it, and returns what the node has received.
func sent(t *testing.T, v vector) call {
	var node recorder
	client := scripted(t, func(c call) (fields, error) {
		if c.Method == "GetStatus" {
			signers := 1
			json.Unmarshal(v.Signers, &signers)
			peers := append(slices.Repeat([]fields{{"role": "signer"}}, signers), fields{"role": "witness"})
			return fields{"node": "node-1", "role": "witness", "peers": peers}, nil
		}
		node.add(c)
		return nil, refusal("POLICY_DENIED")
	})
	testnode.Fails[*tigertally.DeniedError](t, v.Call, v.send(t, client.Fix(time.Now(), v.Salt)))
	return node.all()[0]
}

func (v vector) send(t *testing.T, client *tigertally.Client) error {
	ctx, secret := t.Context(), tigertally.NewSecret[string]
	switch v.Call {
	case "tokenize":
		card := tigertally.Card{
			Number: secret(v.Card), Expiry: v.Details["expiry"], Holder: secret(v.Details["holder"]),
			TransactionID: v.Details["transaction_id"], CVV: secret(v.Details["cvv"]),
		}
		return errorOf(client.TokenizeLinked(ctx, "cards", card, v.Subject, v.Details["transaction_link_id"]))
	case "update_card":
		details := map[string]tigertally.Secret{}
		for name, value := range v.Details {
			details[name] = secret(value)
		}
		return errorOf(client.UpdateCard(ctx, "cards", v.Token, tigertally.CardUpdate{
			Subject: v.Subject, Revision: &v.Revision, Expiry: details["expiry"], Holder: details["holder"],
			TransactionID: details["transaction_id"], TransactionLinkID: details["transaction_link_id"], CVV: details["cvv"],
		}))
	case "list_tokens":
		_, _, err := client.ListTokens(ctx, "cards", v.Subject, v.After, v.Limit)
		return err
	case "delete_subject":
		return errorOf(client.DeleteSubject(ctx, "cards", v.Subject))
	case "forward":
		return errorOf(client.Forward(ctx, must(client.SignForward(tigertally.ForwardParams{
			Domain: "cards", Token: v.Token, Route: v.Route, Amount: v.Amount, Currency: v.Currency, Subject: v.Subject,
			Values: v.Values,
		}))))
	case "reveal":
		form := map[bool]tigertally.Form{true: tigertally.Full, false: tigertally.Masked}[v.Full]
		return errorOf(client.Reveal(ctx, v.Key, v.Token, form, v.RevealPurpose))
	case "generate_data_key":
		return errorOf(client.GenerateDataKey(ctx, v.Key, v.Context, v.Size))
	case "wrap":
		return errorOf(client.Wrap(ctx, v.Key, v.Context, secret(string(v.Plaintext))))
	case "unwrap":
		return errorOf(client.Unwrap(ctx, v.Key, v.Context, v.Wrapped))
	case "rewrap":
		return errorOf(client.Rewrap(ctx, v.Key, v.Context, v.Wrapped))
	case "create_key", "create_hsm_key":
		return errorOf(client.CreateKey(ctx, tigertally.KeySpec{
			Name: v.Key, Scheme: tigertally.Scheme(v.Scheme), Purpose: tigertally.Purpose(v.KeyPurpose),
			Threshold: v.Threshold, HSM: v.Home != "", Home: v.Home,
		}))
	case "sign_solana_transaction":
		tx := solana.Transaction{Bytes: v.Transaction, Payees: v.Payees, Mints: v.Mints}
		must(0, json.Unmarshal(v.Signers, &tx.Signers))
		account := solana.Account{Client: client, Key: v.Key, Chain: v.Chain, Address: strings.Repeat("1", 32)}
		return errorOf(account.SignTransaction(ctx, tx))
	case "sign_transaction":
		kind := map[string]tigertally.Kind{
			"evm-transaction": tigertally.KindEVMTransaction, "typed-data": tigertally.KindTypedData, "psbt": tigertally.KindPSBT,
			"solana-transaction": tigertally.KindSolanaTransaction, "tron-transaction": tigertally.KindTronTransaction,
		}[v.Format]
		params := tigertally.SignParams{Key: v.Key, Kind: kind, Content: v.Transaction, Chain: v.Chain}
		return errorOf(client.Sign(ctx, params, acceptAll, tigertally.WithReceivingPaths(v.ReceivingPaths...)))
	case "sign_jwt":
		thumbprints := vectors(t, "action-vectors.json", "thumbprints")
		index := slices.IndexFunc(thumbprints, func(key vector) bool { return key.Thumbprint == v.Header["kid"] })
		key, claims := tigertally.Key{Name: v.Key, PublicKey: thumbprints[index].PublicKey}, maps.Clone(v.Payload)
		lifetime := time.Duration(claims["exp"].(float64)-claims["iat"].(float64)) * time.Second
		delete(claims, "exp")
		return errorOf(client.SignJWT(ctx, key, tigertally.Algorithm(v.Header["alg"]), claims, lifetime))
	}
	return errors.New("unknown call")
}

func TestCardVectors(t *testing.T) {
	checked := map[string]bool{}
	for _, v := range vectors(t, "card-vectors.json", "commitments") {
		// The SDK does not offer a search.
		if v.Call != "search" {
			checked[v.Call] = true
			testnode.Equal(t, v.Call, hexText(sent(t, v).Intent().Bytes("content")), v.Content)
		}
	}
	testnode.Equal(t, "calls", len(checked), 5)
}

func TestActionVectors(t *testing.T) {
	for _, v := range vectors(t, "action-vectors.json", "actions") {
		received := sent(t, v)
		intent, want := received.Intent(), []byte(v.Content)
		if v.Call == "sign_jwt" {
			// Go orders the claims by name, so the digest is that of another text with the same meaning.
			input := received.Request.Bytes("jwt_signing_input")
			header, payload, _ := strings.Cut(string(input), ".")
			var claims map[string]any
			must(0, json.Unmarshal(must(base64.RawURLEncoding.DecodeString(payload)), &claims))
			testnode.Equal(t, "the claims", claims, v.Payload)
			testnode.Equal(t, "the header", header, strings.Split(v.SigningInput, ".")[0])
			theirs, ours := sha256.Sum256([]byte(v.SigningInput)), sha256.Sum256(input)
			want = bytes.Replace(want, theirs[:], ours[:], 1)
		}
		testnode.Equal(t, v.Call,
			[]any{intent.Text("key"), intent.Uint("action"), intent.Uint("kind"), intent.Uint("purpose"), intent.Bytes("content")},
			[]any{v.Key, v.Action, v.Kind, v.Purpose, want})
	}
}

func TestOutcomeVectors(t *testing.T) {
	for _, v := range vectors(t, "action-vectors.json", "outcomes") {
		var reports recorder
		script := func(c call) (fields, error) {
			if c.Method == "GetRequest" {
				id := must(hex.DecodeString(v.RequestID))
				return fields{"request": fields{"request_id": id, "intent_digest": []byte(v.IntentDigest)}}, nil
			}
			reports.add(c)
			return fields{}, nil
		}
		client := scripted(t, script, nil, script).Fix(time.UnixMilli(v.AtMS), nil)
		must(0, client.ReportOutcome(t.Context(), v.RequestID, tigertally.Outcome(v.Outcome), v.Reference))
		testnode.Equal(t, "nodes that were told", len(reports.all()), 2)
		testnode.Equal(t, v.Outcome, hexText(reports.all()[0].Request.Message("outcome").Bytes("payload")), v.Body)
	}
}

func TestOnlyWhatNodesRefuseCountsAsACardNumber(t *testing.T) {
	client := scripted(t, testnode.Answer(fields{}))
	params := tigertally.ForwardParams{Domain: "cards", Token: "tok_1", Route: "pay"}
	for _, v := range vectors(t, "card-vectors.json", "texts") {
		check := func(err error, sorts ...string) {
			testnode.Equal(t, v.Name, err != nil, slices.Contains(sorts, v.RefusedBy))
			testnode.Equal(t, "the advice", err == nil || strings.Contains(err.Error(), "as in c1234"), true)
		}
		check(errorOf(client.SignForward(params, tigertally.WithNote(v.Text))), "sdks")
		if !strings.Contains(v.Text, " ") {
			check(errorOf(client.Ticket("https://pay.example", "cards", v.Text, "")), "sdks", "tickets")
		}
	}
}
