// Package solana signs Solana transactions and off-chain messages with a Tigertally key.
//
// It takes and returns the bytes that any Solana library serialises, so it depends on none of them.
package solana

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/btcsuite/btcd/btcutil/base58"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/contract"
	"tigertally.example/tigertally/internal/keys"
)

// The CAIP-2 IDs of Solana's networks.
const (
	Mainnet = "solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp"
	Devnet  = "solana:EtWTRABZaYq6iMfeYKouRu166VU2xqa1"
	Testnet = "solana:4uhcVJyU9pJkvQyS88uRDiswHXSCkY3z"
)

const (
	// A message starts with this byte if it has version 0, and without a version byte if it is a legacy message.
	versionZero = 0x80
	// Three counts, and then the number of accounts, which has one byte in a message that fits a packet.
	headerBytes    = 4
	packetMaxBytes = 1232
	// The first byte of version 1, and where its accounts begin: after its counts, its settings' mask and the blockhash.
	versionOne, versionOneAccountsAt = 0x81, 42
	// The start of an off-chain message of version 0 that names no application.
	offChainDomain, applicationBytes = "\xffsolana offchain\x00", 32
)

// Account is a key whose signatures are all verified against Address.
type Account struct {
	Client *tigertally.Client
	Key    string
	// Path selects a child key. Empty selects the key itself.
	Path []uint32
	// Chain is the key's network, such as [Mainnet].
	Chain string
	// Address is the address at that path, in Base58. Take it from your own configuration.
	Address string
}

// Transaction is a transaction to sign, with hints that the nodes verify.
type Transaction struct {
	// Bytes is a transaction with zeros for missing signatures, or its message alone.
	Bytes []byte
	// Signers has the full paths of the child keys that sign. Empty selects the account's path.
	Signers [][]uint32
	// Payees has the wallets whose token accounts the transaction pays but does not create.
	Payees []string
	// Mints has the mints of transfers that do not name their mint.
	Mints []string
}

func (a Account) publicKey() (ed25519.PublicKey, error) {
	if key := base58.Decode(a.Address); len(key) == ed25519.PublicKeySize {
		return key, nil
	}
	message := fmt.Sprintf("the Address is not a Solana address; see `tally key address %s --chain solana`", a.Key)
	return nil, &tigertally.UsageError{Message: message}
}

// SignTransaction signs a transaction. The result's Payload is the transaction, with zeros for the signatures that
// others have yet to add. Its FinalTransaction is set if none is missing.
func (a Account) SignTransaction(
	ctx context.Context, tx Transaction, opts ...tigertally.Option,
) (*tigertally.Signed, error) {
	pinned, err := a.publicKey()
	if err != nil {
		return nil, err
	}
	var signers []contract.Fields
	for _, path := range tx.Signers {
		signers = append(signers, contract.Fields{"path": path})
	}
	content := contract.Encode("SolanaTransaction",
		contract.Fields{"transaction": tx.Bytes, "signers": signers, "payees": tx.Payees, "mints": tx.Mints})
	return a.sign(ctx, tigertally.KindSolanaTransaction, content, opts, func(signed *tigertally.Signed) bool {
		isValid, isComplete := checkTransaction(tx.Bytes, signed.Payload, pinned)
		signed.Signature, signed.FinalTransaction = nil, nil
		if isComplete {
			signed.FinalTransaction = signed.Payload
		}
		return isValid
	})
}

func (a Account) sign(
	ctx context.Context, kind tigertally.Kind, content []byte, opts []tigertally.Option,
	check func(*tigertally.Signed) bool,
) (*tigertally.Signed, error) {
	params := tigertally.SignParams{Key: a.Key, Path: a.Path, Kind: kind, Content: content, Chain: a.Chain}
	return a.Client.Sign(ctx, params, check, opts...)
}

// parts is a transaction, split up.
type parts struct {
	message, signers, signatures []byte
}

// split returns false if the transaction is too short for its number of signers.
func split(transaction []byte) (parts, bool) {
	if len(transaction) < 2 {
		return parts{}, false
	}
	if transaction[0] == versionOne {
		count := int(transaction[1])
		end := len(transaction) - count*ed25519.SignatureSize
		if end < versionOneAccountsAt+count*ed25519.PublicKeySize {
			return parts{}, false
		}
		return parts{transaction[:end], transaction[versionOneAccountsAt:end], transaction[end:]}, true
	}

	count := int(transaction[0])
	start := 1 + count*ed25519.SignatureSize
	if len(transaction) <= start {
		return parts{}, false
	}
	body := bytes.TrimPrefix(transaction[start:], []byte{versionZero})
	if len(body) < headerBytes+count*ed25519.PublicKeySize || int(body[0]) != count {
		return parts{}, false
	}
	return parts{transaction[start:], body[headerBytes:], transaction[1:start]}, true
}

// checkTransaction checks that the result has the caller's message and the caller's own signatures, that every
// signature is valid, and that the pinned key has signed.
func checkTransaction(asked, result []byte, pinned ed25519.PublicKey) (isValid, isComplete bool) {
	signed, ok := split(result)
	if !ok {
		return false, false
	}
	message := signed.message
	given := parts{message: asked, signatures: make([]byte, len(signed.signatures))}
	if !bytes.Equal(asked, message) {
		given, _ = split(asked)
	}
	if !bytes.Equal(given.message, message) || len(given.signatures) != len(signed.signatures) {
		return false, false
	}

	missing := make([]byte, ed25519.SignatureSize)
	isComplete = true
	for index := range len(signed.signatures) / ed25519.SignatureSize {
		signer := signed.signers[index*ed25519.PublicKeySize:][:ed25519.PublicKeySize]
		slot := index * ed25519.SignatureSize
		before, after := given.signatures[slot:][:ed25519.SignatureSize], signed.signatures[slot:][:ed25519.SignatureSize]
		if bytes.Equal(before, missing) && bytes.Equal(after, missing) {
			isComplete = false
		} else if ed25519.Verify(signer, message, after) {
			isValid = isValid || bytes.Equal(signer, pinned)
		} else {
			return false, false
		}
	}
	return isValid, isComplete
}

// SignMessage signs a text as an off-chain message of version 0. The result's Payload is the signed message.
func (a Account) SignMessage(ctx context.Context, text string, opts ...tigertally.Option) (*tigertally.Signed, error) {
	pinned, err := a.publicKey()
	if err != nil {
		return nil, err
	}
	const formatIndex = len(offChainDomain) + applicationBytes
	message := slices.Concat([]byte(offChainDomain), make([]byte, applicationBytes), []byte{0, 1}, []byte(pinned))
	message = append(binary.LittleEndian.AppendUint16(message, uint16(len(text))), text...)
	// The narrowest format that holds the text: printable ASCII or UTF-8 within a packet, or UTF-8 beyond one.
	if len(message) > packetMaxBytes {
		message[formatIndex] = 2
	} else if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
		message[formatIndex] = 1
	}
	return a.sign(ctx, tigertally.KindSolanaMessage, []byte(text), opts, func(signed *tigertally.Signed) bool {
		signed.FinalTransaction = nil
		return ed25519.Verify(pinned, message, signed.Signature) &&
			bytes.Equal(signed.Payload, slices.Concat([]byte{1}, signed.Signature, message))
	})
}

// DeriveAddress returns the address and the public key at a path. Two nodes must agree on them.
func DeriveAddress(
	ctx context.Context, client *tigertally.Client, key string, path []uint32,
) (address string, publicKey []byte, err error) {
	derived, err := client.DeriveKey(ctx, key, path, 2)
	if err != nil {
		return "", nil, err
	}
	public, isEd25519 := keys.Parse(derived.PublicKey).(ed25519.PublicKey)
	if !isEd25519 || len(derived.Addresses) == 0 || !strings.HasPrefix(derived.Addresses[0].Chain, "solana:") {
		return "", nil, &tigertally.UsageError{Message: key + " is not an Ed25519 key with the purpose transaction"}
	}
	if address = base58.Encode(public); address != derived.Addresses[0].Address {
		return "", nil, &tigertally.WrongAnswerError{Message: "the address does not belong to the public key of " + key}
	}
	return address, derived.PublicKey, nil
}
