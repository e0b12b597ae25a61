// Package tron signs Tron transactions with a Tigertally key.
//
// It takes and returns the protobuf encoding that any Tron library produces, so it depends on none of them.
package tron

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/btcsuite/btcd/btcec/v2"
	"github.com/btcsuite/btcd/btcec/v2/ecdsa"
	"github.com/btcsuite/btcd/btcutil/base58"
	"golang.org/x/crypto/sha3"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/contract"
	"tigertally.example/tigertally/internal/keys"
	"tigertally.example/tigertally/internal/xpub"
)

// The CAIP-2 IDs of Tron's networks.
const (
	Mainnet = "tron:728126428"
	Shasta  = "tron:2494104990"
	Nile    = "tron:3448148188"
)

const (
	// An address is this byte and the key's EVM address, in Base58Check.
	addressPrefix, accountBytes = 0x41, 20
	// A signature is r, s and v, which is the recovery ID plus 27.
	scalarBytes, signatureBytes, vOffset = 32, 65, 27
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

// SignedTransaction is a transaction that is ready to send.
type SignedTransaction struct {
	RequestID, Rule string
	// ID is the txID, in hex.
	ID string
	// Signature holds r, s and v, which is 27 or 28.
	Signature []byte
	// Bytes is the signed transaction in protobuf encoding. Its hex is ready for /wallet/broadcasthex.
	Bytes []byte
}

func usage(message string) error { return &tigertally.UsageError{Message: message} }

// SignTransaction signs a transaction whose owner is the account. rawData is its raw_data in protobuf encoding.
func (a Account) SignTransaction(
	ctx context.Context, rawData []byte, opts ...tigertally.Option,
) (*SignedTransaction, error) {
	if account, prefix, err := base58.CheckDecode(a.Address); err != nil || prefix != addressPrefix || len(account) != accountBytes {
		return nil, usage("the Address is not a Tron address in Base58; see `tally key address " + a.Key + " --chain tron`")
	}
	params := tigertally.SignParams{
		Key: a.Key, Path: a.Path, Kind: tigertally.KindTronTransaction, Content: rawData, Chain: a.Chain,
	}
	signed, err := a.Client.Sign(ctx, params, func(signed *tigertally.Signed) bool {
		return signerOf(signed.Payload, rawData) == a.Address
	}, opts...)
	if err != nil {
		return nil, err
	}
	id, signature := sha256.Sum256(rawData), signed.Payload[len(signed.Payload)-signatureBytes:]
	return &SignedTransaction{signed.RequestID, signed.Rule, hex.EncodeToString(id[:]), signature, signed.Payload}, nil
}

// signerOf returns the address that has signed, if the transaction is rawData with one canonical signature.
func signerOf(transaction, rawData []byte) string {
	signature := transaction[max(len(transaction)-signatureBytes, 0):]
	if len(signature) != signatureBytes || !bytes.Equal(transaction, contract.Numbered(rawData, signature)) {
		return ""
	}
	pair, v := signature[:2*scalarBytes], signature[2*scalarBytes]
	var s btcec.ModNScalar
	s.SetByteSlice(pair[scalarBytes:])
	digest := sha256.Sum256(rawData)
	public, _, err := ecdsa.RecoverCompact(slices.Concat([]byte{v}, pair), digest[:])
	if err != nil || v > vOffset+1 || s.IsOverHalfOrder() {
		return ""
	}
	return addressOf(public)
}

func addressOf(public *btcec.PublicKey) string {
	hash := sha3.NewLegacyKeccak256()
	hash.Write(public.SerializeUncompressed()[1:])
	return base58.CheckEncode(hash.Sum(nil)[hash.Size()-accountBytes:], addressPrefix)
}

// DeriveAddress returns the address and the public key at a path. If root is the key's xpub, the public key is derived
// from it locally. If root is empty, two nodes must agree.
func DeriveAddress(
	ctx context.Context, client *tigertally.Client, key string, path []uint32, root string,
) (address string, publicKey []byte, err error) {
	agreeing, pinned := 2, (*btcec.PublicKey)(nil)
	if root != "" {
		pin, err := xpub.Parse(root)
		if err != nil {
			return "", nil, err
		}
		if agreeing, pinned = 1, pin.Child(path); pinned == nil {
			return "", nil, usage("the path must have no hardened step")
		}
	}
	derived, err := client.DeriveKey(ctx, key, path, agreeing)
	if err != nil {
		return "", nil, err
	}
	public, isSecp256k1 := keys.Parse(derived.PublicKey).(*btcec.PublicKey)
	isTron := func(listed tigertally.ChainAddress) bool { return strings.HasPrefix(listed.Chain, "tron:") }
	index := slices.IndexFunc(derived.Addresses, isTron)
	if !isSecp256k1 || index < 0 {
		return "", nil, usage(key + " is not a Tron key; give it a Tron network in networks.toml")
	}
	if address = addressOf(public); address != derived.Addresses[index].Address || pinned != nil && !pinned.IsEqual(public) {
		return "", nil, &tigertally.WrongAnswerError{Message: "the address is not that of the pinned key " + key}
	}
	return address, derived.PublicKey, nil
}
