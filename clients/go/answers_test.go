package tigertally_test

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/btcsuite/btcd/btcec/v2"
	k1ecdsa "github.com/btcsuite/btcd/btcec/v2/ecdsa"
	"github.com/btcsuite/btcd/btcec/v2/schnorr"
	"github.com/btcsuite/btcd/chaincfg/chainhash"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/contract"
	"tigertally.example/tigertally/internal/testnode"
)

// blob returns data that version 1 of a KEK has wrapped.
func blob(kek string, length byte) []byte {
	return slices.Concat([]byte("tlyw\x01"), []byte{byte(len(kek))}, []byte(kek), []byte{0, 0, 0, 1}, make([]byte, 16),
		[]byte{0, length}, []byte("ciphertext"))
}

var wrappedText = "tally-wrap:v1:" + base64.RawURLEncoding.EncodeToString(blob("vault", 32))

// signature returns a response with 64 bytes of signature, which a recovery ID may follow.
func signature(data []byte) fields {
	return fields{"signature": fields{"bytes": data[:64], "recovery_id": append(data, 0)[64]}}
}

func proofOf(id string) fields {
	// Entry.completed is field 16.
	completed := contract.Numbered("acme", must(hex.DecodeString(id)))
	entry := contract.Numbered(append(slices.Repeat([]any{0}, 15), completed)...)
	return fields{"proof": "c2sp.org/tlog-proof@v1\nextra " + base64.StdEncoding.EncodeToString(entry) + "\nindex 0\n"}
}

// checks requires a call to succeed with the first response, and to reject each of the others.
func checks(t *testing.T, name string, send func(*tigertally.Client) error, right fields, wrong ...fields) {
	t.Helper()
	if err := send(scripted(t, testnode.Answer(right))); err != nil {
		t.Errorf("%s: %v", name, err)
	}
	for index, response := range append(wrong, fields{}) {
		testnode.Fails[*tigertally.WrongAnswerError](t, fmt.Sprint(name, " ", index), send(scripted(t, testnode.Answer(response))))
	}
}

func TestSignaturesAreCheckedAgainstThePin(t *testing.T) {
	edwards := ed25519.NewKeyFromSeed(make([]byte, 32))
	k1, _ := btcec.PrivKeyFromBytes([]byte{1})
	p256 := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	p256Key := tigertally.Key{PublicKey: must(x509.MarshalPKIXPublicKey(p256.Public()))}
	signP256 := func(message []byte) []byte {
		digest := sha256.Sum256(message)
		r, s, _ := ecdsa.Sign(rand.Reader, p256, digest[:])
		return append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...)
	}
	for name, c := range map[string]struct {
		key  tigertally.Key
		sign func([]byte) []byte
	}{
		"P-256":   {p256Key, signP256},
		"Ed25519": {tigertally.Key{PublicKey: edwards[32:]}, func(m []byte) []byte { return ed25519.Sign(edwards, m) }},
		"secp256k1": {tigertally.Key{PublicKey: k1.PubKey().SerializeCompressed()}, func(m []byte) []byte {
			compact := k1ecdsa.SignCompact(k1, chainhash.HashB(m), false)
			return append(compact[1:], compact[0]-27)
		}},
		"Taproot": {tigertally.Key{PublicKey: schnorr.SerializePubKey(k1.PubKey()), Scheme: tigertally.Taproot}, func(m []byte) []byte {
			return must(schnorr.Sign(k1, chainhash.TaggedHash([]byte("tally/message"), m)[:])).Serialize()
		}},
	} {
		send := func(client *tigertally.Client) error {
			return errorOf(client.SignMessage(t.Context(), c.key, []byte("yes")))
		}
		checks(t, name, send, signature(c.sign([]byte("yes"))), signature(c.sign([]byte("no"))))
	}
	other := scripted(t, testnode.Answer(signature(signP256([]byte("another token")))))
	_, err := other.SignJWT(t.Context(), p256Key, tigertally.ES256, fields{}, time.Minute)
	testnode.Fails[*tigertally.WrongAnswerError](t, "a JWT", err)
}

func TestOtherResultsAreChecked(t *testing.T) {
	type client = *tigertally.Client
	ctx, key := t.Context(), make([]byte, 32)
	wrapped := func(kek string, length byte, version int, plaintext []byte) fields {
		return fields{"wrapped": blob(kek, length), "version": version, "plaintext": plaintext}
	}
	checks(t, "GenerateDataKey", func(c client) error { return errorOf(c.GenerateDataKey(ctx, "vault", nil, 32)) },
		wrapped("vault", 32, 1, key),
		wrapped("other", 32, 1, key), wrapped("vault", 16, 1, key), wrapped("vault", 32, 2, key), wrapped("vault", 32, 1, key[1:]))
	checks(t, "Unwrap", func(c client) error { return errorOf(c.Unwrap(ctx, "vault", nil, wrappedText+"\r\n")) },
		fields{"version": 1, "plaintext": key}, fields{"version": 1, "plaintext": key[1:]})
	card := tigertally.Card{Number: tigertally.NewSecret("4242 4242 4242 4242")}
	checks(t, "Tokenize", func(c client) error { return errorOf(c.Tokenize(ctx, "cards", card, "")) },
		fields{"token": "tok_1"}, fields{"token": cardNumber}, fields{"token": "tok_" + cardNumber})
	reveal := func(form tigertally.Form) func(client) error {
		return func(c client) error { return errorOf(c.Reveal(ctx, "cards", "tok_1", form, "refund")) }
	}
	checks(t, "Full", reveal(tigertally.Full), fields{"value": cardNumber}, fields{"value": "4242424242424243"})
	checks(t, "Masked", reveal(tigertally.Masked), fields{"value": "************4242"}, fields{"value": cardNumber})
	checks(t, "GetKey", func(c client) error { return errorOf(c.GetKey(ctx, "hot")) },
		fields{"key": fields{"name": "hot"}}, fields{"key": fields{"name": "cold"}})
	checks(t, "Request", func(c client) error { return errorOf(c.Request(ctx, someID)) },
		fields{"request": fields{"request_id": must(hex.DecodeString(someID))}}, fields{"request": fields{"request_id": key[16:]}})
	checks(t, "Proof", func(c client) error { return errorOf(c.Proof(ctx, someID, 0, 0)) },
		proofOf(someID), proofOf(tigertally.NewRequestID()))
}

func TestANewKeyMustBeTheRequestedOne(t *testing.T) {
	spec := tigertally.KeySpec{Name: "new", Scheme: tigertally.Ed25519, Purpose: tigertally.PurposeMessage, Threshold: 2}
	for name, value := range (fields{"state": "active", "name": "old", "purpose": "raw", "t": 1, "public_key": "", "home": "a"}) {
		key := fields{"name": "new", "scheme": "ed25519", "purpose": "message", "t": 2, "public_key": make([]byte, 32)}
		key[name] = value
		_, err := scripted(t, func(c call) (fields, error) {
			return map[string]fields{"GetStatus": {}, "CreateKey": {"key": key}}[c.Method], nil
		}).CreateKey(t.Context(), spec)
		if name == "state" {
			must(0, err)
		} else {
			testnode.Fails[*tigertally.WrongAnswerError](t, name, err)
		}
	}
}

func TestTwoNodesMustAgreeOnAChildKey(t *testing.T) {
	honest, lying := testnode.Answer(fields{"public_key": "a"}), testnode.Answer(fields{"public_key": "b"})
	witness := func(call) (fields, error) { return nil, refusal("NOT_A_SIGNER") }
	derive := func(scripts ...testnode.Script) error {
		return errorOf(scripted(t, scripts...).DeriveKey(t.Context(), "hot", nil, 2))
	}
	must(0, derive(honest, nil, honest))
	must(0, derive(witness, honest))
	testnode.Fails[*tigertally.WrongAnswerError](t, "a lying node", derive(lying, honest))
	testnode.Fails[*tigertally.UnavailableError](t, "a lying node alone", derive(lying, nil))

	profile := must(tigertally.LoadProfile(testnode.Profile(t, lying, honest)))
	profile.Endpoints = append([]string{profile.Endpoints[0] + "/"}, profile.Endpoints...)
	client := must(tigertally.New(profile))
	defer client.Close()
	testnode.Fails[*tigertally.WrongAnswerError](t, "a node listed twice", errorOf(client.DeriveKey(t.Context(), "hot", nil, 2)))
}

func TestACursorOfAnotherHistoryIsReportedAsSuch(t *testing.T) {
	var streams, others recorder
	refused := func(detail string) error {
		return testnode.Refusal("PARAMETER_RANGE", map[string]string{"detail": detail}, 0)
	}
	client := scripted(t, others.failing(nil, refused("the cursor belongs to b")), streams.failing(nil, refused("another history")))
	for _, err := range client.Events(t.Context(), tigertally.EventQuery{Since: "b/3.1@ab"}) {
		testnode.Equal(t, "the owner's error", strings.Contains(err.Error(), "another history"), true)
	}
	request := streams.all()[0].Request
	testnode.Equal(t, "the cursor", []string{request.Text("since"), request.Text("since_hash")}, []string{"b/3.1", "ab"})
	testnode.Equal(t, "hashed cursors", request.Bool("hashed_cursors"), true)
}

func TestEventsResumeAtTheSameNodeWithoutGapsOrRepeats(t *testing.T) {
	var streams, others recorder
	// Each stream ends after one event: first with a lost connection, and then as at a shutdown.
	source := func(c call) (fields, error) {
		count := streams.add(c)
		cursor := fmt.Sprint("node-2/", count)
		c.Send(fields{"cursor": c.Request.Text("since")})
		c.Send(fields{"cursor": cursor, "events": []string{fmt.Sprintf(`{"type": "t", "cursor": %q}`, cursor)}})
		if count == 1 {
			return nil, status.Error(codes.Unavailable, "the connection is lost")
		}
		return nil, nil
	}
	foreign := others.failing(fields{"cursor": "node-1/9"}, refusal("PARAMETER_RANGE"))
	var cursors, starts []string
	for event, err := range scripted(t, foreign, source).Events(t.Context(), tigertally.EventQuery{Since: "node-2/0", Follow: true}) {
		if cursors = append(cursors, must(event, err).Cursor); len(cursors) == 3 {
			break
		}
	}
	for _, stream := range streams.all() {
		starts = append(starts, stream.Request.Text("since"))
	}
	testnode.Equal(t, "events", cursors, []string{"node-2/1", "node-2/2", "node-2/3"})
	testnode.Equal(t, "starts", starts, []string{"node-2/0", "node-2/1", "node-2/2"})
	testnode.Equal(t, "calls to the other node", len(others.all()), 1)

	var outcomes []string
	denying := func(call) (fields, error) { return nil, refusal("POLICY_DENIED") }
	for _, err := range scripted(t, denying).Events(t.Context(), tigertally.EventQuery{Follow: true}) {
		outcomes = append(outcomes, describe(err))
	}
	testnode.Equal(t, "a refusal", outcomes, []string{"denied POLICY_DENIED"})
}

func TestClosingTheClientEndsAnEventStream(t *testing.T) {
	client := scripted(t, testnode.Answer(fields{"cursor": "node-1/1", "events": []string{`{"type": "t"}`}}))
	var last error
	for _, last = range client.Events(t.Context(), tigertally.EventQuery{Follow: true}) {
		client.Close()
	}
	testnode.Equal(t, "the cause", testnode.Fails[*tigertally.UnavailableError](t, "Events", last).Description, "the client is closed")
}
