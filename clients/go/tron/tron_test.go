package tron_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"testing"

	"github.com/btcsuite/btcd/btcec/v2"
	"github.com/btcsuite/btcd/btcec/v2/ecdsa"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/contract"
	"tigertally.example/tigertally/internal/testnode"
	"tigertally.example/tigertally/tron"
)

// The address of the private key 1.
const address = "TMVQGm1qAQYVdetCeGRRkTWYYrLXuHK2HC"

func signature(private byte, rawData []byte) []byte {
	key, _ := btcec.PrivKeyFromBytes([]byte{private})
	digest := sha256.Sum256(rawData)
	compact := ecdsa.SignCompact(key, digest[:], false)
	return append(compact[1:], compact[0])
}

func TestTransactionsAreChecked(t *testing.T) {
	asked, other := []byte("asked"), []byte("other")
	sign := func(result []byte) (*tron.SignedTransaction, error) {
		client := testnode.Client(t, testnode.Answer(contract.Fields{"signed_payload": result}))
		return tron.Account{Client: client, Key: "tron", Chain: tron.Mainnet, Address: address}.SignTransaction(t.Context(), asked)
	}
	right, id := signature(1, asked), sha256.Sum256(asked)
	signed := testnode.Must(sign(contract.Numbered(asked, right)))
	testnode.Equal(t, "the result", []any{signed.ID, signed.Signature}, []any{hex.EncodeToString(id[:]), right})
	var s btcec.ModNScalar
	s.SetByteSlice(right[32:64])
	high := s.Negate().Bytes()
	for name, result := range map[string][]byte{
		"nothing":             nil,
		"another key":         contract.Numbered(asked, signature(2, asked)),
		"another transaction": contract.Numbered(other, signature(1, other)),
		"other content":       contract.Numbered(other, right),
		"a high s":            contract.Numbered(asked, slices.Concat(right[:32], high[:], []byte{55 - right[64]})),
		"another v":           contract.Numbered(asked, append(bytes.Clone(right[:64]), right[64]+4)),
	} {
		testnode.Fails[*tigertally.WrongAnswerError](t, name, testnode.Error(sign(result)))
	}
}
