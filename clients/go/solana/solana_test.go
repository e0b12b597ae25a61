package solana_test

import (
	"bytes"
	"crypto/ed25519"
	"slices"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/btcutil/base58"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/contract"
	"tigertally.example/tigertally/internal/testnode"
	"tigertally.example/tigertally/solana"
)

func TestTransactionsAreChecked(t *testing.T) {
	own, other := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32)), ed25519.NewKeyFromSeed(bytes.Repeat([]byte{2}, 32))
	messageWith := func(blockhash byte) []byte {
		return slices.Concat([]byte{0x80, 2, 0, 0, 2}, other[32:], own[32:], bytes.Repeat([]byte{blockhash}, 32), []byte{0, 0})
	}
	message, changed, missing := messageWith(1), messageWith(2), make([]byte, 64)
	transaction := func(parts ...[]byte) []byte { return append([]byte{2}, slices.Concat(parts...)...) }
	ours, theirs := ed25519.Sign(own, message), ed25519.Sign(other, message)
	sign := func(asked, result []byte) (*tigertally.Signed, error) {
		client := testnode.Client(t, testnode.Answer(contract.Fields{"signed_payload": result, "final_transaction": "forged"}))
		account := solana.Account{Client: client, Key: "sol", Chain: solana.Mainnet, Address: base58.Encode(own[32:])}
		return account.SignTransaction(t.Context(), solana.Transaction{Bytes: asked})
	}
	cosigned, complete := transaction(theirs, missing, message), transaction(theirs, ours, message)
	testnode.Equal(t, "complete", testnode.Must(sign(cosigned, complete)).FinalTransaction, complete)
	testnode.Equal(t, "partial", testnode.Must(sign(message, transaction(missing, ours, message))).FinalTransaction, nil)
	for name, result := range map[string][]byte{
		"nothing":              nil,
		"no new signature":     cosigned,
		"a dropped signature":  transaction(missing, ours, message),
		"an invalid signature": transaction(theirs, theirs, message),
		"another message":      transaction(ed25519.Sign(other, changed), ed25519.Sign(own, changed), changed),
		"a truncated message":  complete[:140],
	} {
		testnode.Fails[*tigertally.WrongAnswerError](t, name, testnode.Error(sign(cosigned, result)))
	}
}

func TestVersionOneIsChecked(t *testing.T) {
	own := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32))
	messageWith := func(blockhash byte) []byte {
		return slices.Concat([]byte{0x81, 1, 0, 0, 0, 0, 0, 0}, bytes.Repeat([]byte{blockhash}, 32), []byte{0, 1}, own[32:])
	}
	message, changed := messageWith(1), messageWith(2)
	sign := func(asked, result []byte) (*tigertally.Signed, error) {
		client := testnode.Client(t, testnode.Answer(contract.Fields{"signed_payload": result}))
		account := solana.Account{Client: client, Key: "sol", Chain: solana.Mainnet, Address: base58.Encode(own[32:])}
		return account.SignTransaction(t.Context(), solana.Transaction{Bytes: asked})
	}
	unsigned, complete := slices.Concat(message, make([]byte, 64)), slices.Concat(message, ed25519.Sign(own, message))
	for _, asked := range [][]byte{message, unsigned} {
		testnode.Equal(t, "complete", testnode.Must(sign(asked, complete)).FinalTransaction, complete)
	}
	for name, result := range map[string][]byte{
		"no new signature":    unsigned,
		"another message":     slices.Concat(changed, ed25519.Sign(own, changed)),
		"a truncated message": complete[:100],
	} {
		testnode.Fails[*tigertally.WrongAnswerError](t, name, testnode.Error(sign(message, result)))
	}
}

func TestTheClusterSignsOffChainMessages(t *testing.T) {
	client, fixture := testnode.Cluster(t)
	key := fixture.Keys["sol"]
	account := solana.Account{Client: client, Key: "sol", Path: []uint32{0, 7}, Chain: key.Chain, Address: key.ChildAddress}
	for _, text := range []string{"I own this address", "Grüße", strings.Repeat("long ", 300)} {
		signed := testnode.Must(account.SignMessage(t.Context(), text))
		testnode.Equal(t, "the text", bytes.HasSuffix(signed.Payload, []byte(text)), true)
	}
	account.Address = key.Address
	testnode.Fails[*tigertally.WrongAnswerError](t, "another address", testnode.Error(account.SignMessage(t.Context(), "a")))
}
