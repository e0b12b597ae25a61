package tigertally_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/testnode"
)

func TestAPendingRequestIsResumedWithTheSameBytes(t *testing.T) {
	var node recorder
	pending := refusal("APPROVALS_REQUIRED")
	client := scripted(t, node.failing(fields{"token": "tok_1"}, pending, pending))
	card := tigertally.Card{Number: tigertally.NewSecret(cardNumber)}
	_, err := client.Tokenize(t.Context(), "cards", card, "")
	id := testnode.Fails[*tigertally.NeedsApprovalError](t, "the first call", fmt.Errorf("wrapped: %w", err)).RequestID
	token := must(client.Tokenize(t.Context(), "cards", card, "", tigertally.WithRequestID(id), tigertally.WithWait(time.Hour)))
	testnode.Equal(t, "calls, different requests", []int{len(node.all()), distinct(node.all())}, []int{3, 1})
	testnode.Equal(t, "the request ID", token.RequestID, id)
}

func TestTheContextEndsAWaitAndTheErrorKeepsTheRequestID(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var polls recorder
	client := scripted(t, func(c call) (fields, error) {
		if c.Method != "GetRequest" {
			return nil, refusal("APPROVALS_REQUIRED")
		}
		if polls.add(c) == 2 {
			cancel()
		}
		request := fields{"request_id": c.Request.Bytes("request_id"), "key": "fast", "action": "sign", "state": 4}
		return fields{"request": request}, nil
	})
	_, err := client.Sign(ctx, hello, acceptAll, tigertally.WithRequestID(someID), tigertally.WithWait(time.Hour))
	testnode.Equal(t, "the request ID", testnode.Fails[*tigertally.NeedsApprovalError](t, "Sign", err).RequestID, someID)
	testnode.Equal(t, "cancelled", errors.Is(err, context.Canceled), true)
}

func TestANewProcessGetsTheEarlierResultOnlyForTheSameContent(t *testing.T) {
	stored := func(request fields) testnode.Script {
		return func(c call) (fields, error) {
			if c.Method != "GetRequest" {
				return nil, refusal("REQUEST_ID_CONFLICT")
			}
			request["request_id"], request["key"], request["action"] = c.Request.Bytes("request_id"), "fast", "sign"
			return fields{"request": request}, nil
		}
	}
	expired, archived := fields{"state": 2, "reason": "EXPIRED"}, fields{"state": 3}
	client := scripted(t, stored(expired), stored(fields{"state": 3, "result": fields{"rule": "small"}}))
	testnode.Equal(t, "the rule", must(client.Sign(t.Context(), hello, acceptAll)).Rule, "small")
	_, err := client.Sign(t.Context(), hello, func(*tigertally.Signed) bool { return false })
	testnode.Equal(t, "other content", describe(err), "other REQUEST_ID_CONFLICT")
	_, err = scripted(t, stored(expired), stored(archived)).Sign(t.Context(), hello, acceptAll)
	testnode.Equal(t, "an archived signature", describe(err), "other ALREADY_SIGNED")
}

func TestAForwardStopsAtAnExactOutcome(t *testing.T) {
	for want, last := range map[error]error{
		tigertally.ErrNotSent:        testnode.Refusal("CONTENTION", map[string]string{"exact_reason": "NOT_SENT"}, 0),
		tigertally.ErrForwardInDoubt: testnode.Refusal("IN_DOUBT", map[string]string{"exact_reason": "FORWARD_IN_DOUBT"}, 0),
	} {
		var node recorder
		client := scripted(t, node.failing(fields{"status": 200}, refusal("CONTENTION"), last))
		signed := must(client.SignForward(tigertally.ForwardParams{Domain: "cards", Token: "tok_1", Route: "pay"}))
		_, err := client.Forward(t.Context(), signed)
		testnode.Equal(t, want.Error(), errors.Is(err, want), true)
		testnode.Equal(t, "calls, different requests", []int{len(node.all()), distinct(node.all())}, []int{2, 1})
	}
}

func TestOnlyOneStalledDiskIsSkippedAndNoOtherHeaderIsSent(t *testing.T) {
	var node recorder
	script := node.failing(fields{}, testnode.Refusal("STORAGE", map[string]string{"disk": "stalled"}, 0))
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "for another service")
	must(scripted(t, script, script).Sign(ctx, hello, acceptAll))
	testnode.Equal(t, "the caller's header", metadata.ValueFromIncomingContext(node.all()[0].Context, "authorization"), nil)
	for index, want := range [][]string{{"1"}, nil} {
		testnode.Equal(t, "the header", metadata.ValueFromIncomingContext(node.all()[index].Context, "tally-failover"), want)
	}
}

func TestAHungNodeIsAbandoned(t *testing.T) {
	t.Parallel()
	hung := must(net.Listen("tcp", "127.0.0.1:0"))
	defer hung.Close()
	profile := must(tigertally.LoadProfile(testnode.Profile(t, testnode.Answer(fields{}))))
	profile.Endpoints = []string{"https://" + hung.Addr().String(), profile.Endpoints[0]}
	client := must(tigertally.New(profile))
	defer client.Close()
	// Without probes, the first attempt would use all of this time.
	must(client.Sign(t.Context(), hello, acceptAll, tigertally.WithTimeout(20*time.Second)))
}

func TestLargeContentIsUploadedToEachNodeThatGetsTheRequest(t *testing.T) {
	params := tigertally.SignParams{Key: "btc", Kind: tigertally.KindPSBT, Content: bytes.Repeat([]byte("psbt"), 600_000)}
	node := func(failure error) testnode.Script {
		var content []byte
		return func(c call) (fields, error) {
			if c.Method == "PutContent" {
				content = append(content, c.Request.Bytes("piece")...)
				return fields{"received": len(content)}, nil
			}
			if digest := sha256.Sum256(content); !bytes.Equal(c.Intent().Bytes("content_sha256"), digest[:]) {
				return nil, refusal("MALFORMED")
			}
			return fields{"rule": "uploaded"}, failure
		}
	}
	signed := must(scripted(t, node(refusal("SIGNERS")), node(nil)).Sign(t.Context(), params, acceptAll))
	testnode.Equal(t, "the rule", signed.Rule, "uploaded")
}

func TestALargeTransactionIsRepeatedAtTheNodeThatWorksOnIt(t *testing.T) {
	params := tigertally.SignParams{Key: "hot", Kind: tigertally.KindEVMTransaction, Content: make([]byte, 100_000)}
	var working, other recorder
	denial := testnode.Refusal("POLICY_DENIED", map[string]string{"hint": "add the xpubs"}, 0)
	sign := working.failing(fields{}, refusal("DEADLINE"), refusal("DEADLINE"), denial)
	client := scripted(t, func(c call) (fields, error) {
		if c.Method == "PutContent" {
			return fields{"received": len(params.Content)}, nil
		}
		return sign(c)
	}, other.failing(fields{}))
	denied := testnode.Fails[*tigertally.DeniedError](t, "the result", errorOf(client.Sign(t.Context(), params, acceptAll)))
	testnode.Equal(t, "calls", []int{len(working.all()), distinct(working.all()), len(other.all())}, []int{3, 1, 0})
	testnode.Equal(t, "the message has the hint", strings.Contains(denied.Error(), `hint="add the xpubs"`), true)
}

func TestAWeekFitsAnApprovalWindowOfAWeek(t *testing.T) {
	var node recorder
	const week = 7 * 24 * time.Hour
	must(scripted(t, node.failing(fields{})).Sign(t.Context(), hello, acceptAll, tigertally.WithValidity(week)))
	intent := node.all()[0].Intent()
	testnode.Equal(t, "the period", intent.Uint("expires_at_ms")-intent.Uint("not_before_ms"), uint64(week.Milliseconds()))
}

func TestMistakesAreNotSent(t *testing.T) {
	var node recorder
	ctx, client := t.Context(), scripted(t, node.failing(fields{}))
	sign := func(option tigertally.Option) error { return errorOf(client.Sign(ctx, hello, acceptAll, option)) }
	for name, err := range map[string]error{
		"an empty ID":            sign(tigertally.WithRequestID("")),
		"an invoice number":      sign(tigertally.WithRequestID("invoice-117")),
		"a note of two lines":    sign(tigertally.WithNote("a\nb")),
		"a message with a payee": sign(tigertally.WithReceivingPaths(nil)),
		"eight days":             sign(tigertally.WithWait(8 * 24 * time.Hour)),
		"no check":               errorOf(client.Sign(ctx, hello, nil)),
		"a large message":        errorOf(client.Sign(ctx, tigertally.SignParams{Content: make([]byte, 64<<10)}, acceptAll)),
		"no pin":                 errorOf(client.SignMessage(ctx, tigertally.Key{Name: "fast"}, nil)),
		"a card as a token":      errorOf(client.Reveal(ctx, "cards", "4242 4242\u00a04242-4242", tigertally.Full, "refund")),
		"a card as a subject":    errorOf(client.Ticket("https://pay.example.com/shops/tea", "cards", cardNumber, "")),
		"no currency":            errorOf(client.SignForward(tigertally.ForwardParams{Amount: 1})),
		"not wrapped data":       errorOf(client.Unwrap(ctx, "vault", nil, "tally-wrap:v1:AP8H")),
		"another KEK":            errorOf(client.Unwrap(ctx, "other", nil, wrappedText)),
		"a threshold RSA key":    errorOf(client.CreateKey(ctx, tigertally.KeySpec{Scheme: tigertally.RSAPSS, Threshold: 2})),
		"an unknown outcome":     client.ReportOutcome(ctx, someID, "paid", ""),
		"a context with a NUL":   errorOf(client.GenerateDataKey(ctx, "vault", tigertally.EncryptionContext{"a": "\x00"}, 32)),
	} {
		if message := testnode.Fails[*tigertally.UsageError](t, name, err).Message; strings.Contains(message, "4242") {
			t.Errorf("%s: the error shows the card: %s", name, message)
		}
	}
	testnode.Equal(t, "calls", len(node.all()), 0)
}

func TestSecretsAreNotShown(t *testing.T) {
	secret := tigertally.NewSecret(cardNumber)
	profile := must(tigertally.LoadProfile(testnode.Profile(t, nil)))
	values := []any{
		secret, &secret, struct{ unexported tigertally.Secret }{secret}, tigertally.Card{Number: secret, CVV: secret},
		&tigertally.DataKey{Plaintext: secret}, tigertally.JWT{Token: secret}, profile, must(tigertally.New(profile)),
	}
	var shown bytes.Buffer
	for _, value := range values {
		fmt.Fprintf(&shown, "%v %+[1]v %#[1]v %[1]s %[1]q %[1]x %[1]d %s", value, must(json.Marshal(value)))
		slog.New(slog.NewTextHandler(&shown, nil)).Info("", "value", value)
	}
	for _, text := range []string{cardNumber, strings.Repeat("07", 8), "PRIVATE KEY"} {
		forms := []string{text, hex.EncodeToString([]byte(text)), strings.Trim(fmt.Sprint([]byte(text)), "[]")}
		if slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(shown.String(), form) }) {
			t.Errorf("%s is shown", text)
		}
	}
}

func TestProfilesAsPeopleSaveThem(t *testing.T) {
	windows := func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") + "\r\n" }
	utf16 := func(text string) string { return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00" }
	for _, c := range []struct {
		file    string
		change  func(string) string
		mode    os.FileMode
		message string
	}{
		{"profile.toml", windows, 0o644, ""},
		{"cert", windows, 0o644, ""},
		{"key", windows, 0o400, ""},
		{"intent", windows, 0o600, ""},
		{"profile.toml", utf16, 0o644, "save it as UTF-8"},
		{"cert", utf16, 0o644, "UTF-8"},
		{"intent", utf16, 0o600, "one line of ASCII"},
		{"intent", windows, 0o644, "chmod 0400"},
		{"profile.toml", strings.NewReplacer("intent_key", "intent").Replace, 0o644, "unknown field `intent`"},
		{"profile.toml", strings.NewReplacer("https", "http").Replace, 0o644, "`endpoints`"},
		{"profile.toml", func(text string) string { return strings.Repeat("#", 1<<20) }, 0o644, "256 KiB"},
	} {
		profile := testnode.Profile(t, nil)
		file := filepath.Join(filepath.Dir(profile), c.file)
		must(0, os.WriteFile(file, []byte(c.change(string(must(os.ReadFile(file))))), 0))
		must(0, os.Chmod(file, c.mode))
		if _, err := tigertally.Open(profile); (err == nil) != (c.message == "") || !strings.Contains(fmt.Sprint(err), c.message) {
			t.Errorf("%s: got %v, want %q", c.file, err, c.message)
		}
	}
}

func TestAP256IntentKeySignsWithALowS(t *testing.T) {
	var node recorder
	profile := must(tigertally.LoadProfile(testnode.Profile(t, node.failing(fields{}))))
	profile.IntentKey = tigertally.NewSecret("p256:" + strings.Repeat("07", 32))
	client, curve := must(tigertally.New(profile)), elliptic.P256()
	defer client.Close()
	for index := range 16 {
		must(client.Sign(t.Context(), hello, acceptAll))
		envelope := node.all()[index].Request.Message("intent")
		kind, payload, signature := envelope.Text("payload_type"), envelope.Bytes("payload"), envelope.Messages("signatures")[0]
		x, y := elliptic.UnmarshalCompressed(curve, must(hex.DecodeString(strings.TrimPrefix(signature.Text("key_id"), "p256:"))))
		digest := sha256.Sum256(fmt.Appendf(nil, "DSSEv1 %d %s %d %s", len(kind), kind, len(payload), payload))
		r, s := new(big.Int).SetBytes(signature.Bytes("signature")[:32]), new(big.Int).SetBytes(signature.Bytes("signature")[32:])
		testnode.Equal(t, "valid", ecdsa.Verify(&ecdsa.PublicKey{Curve: curve, X: x, Y: y}, digest[:], r, s), true)
		testnode.Equal(t, "low", s.Cmp(new(big.Int).Rsh(curve.Params().N, 1)) <= 0, true)
	}
}
