// Package ethereum signs EVM transactions, typed data and messages with a Tigertally key, for go-ethereum.
//
// It is a module of its own, because go-ethereum is large and has another licence.
package ethereum

import (
	"context"
	"fmt"
	"math/big"
	"slices"

	"github.com/btcsuite/btcd/btcec/v2"
	"github.com/ethereum/go-ethereum/accounts"
	"github.com/ethereum/go-ethereum/accounts/abi/bind/v2"
	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/crypto"
	"github.com/ethereum/go-ethereum/rlp"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/keys"
	"tigertally.example/tigertally/internal/xpub"
)

const (
	// A signed transaction ends with three fields: v, r and s.
	signatureFields = 3
	// Wallets and contracts add this to the recovery ID.
	vOffset       = 27
	selectorBytes = 4
)

// The number of arguments of transfer and transferFrom, by selector. The payee is the one before the last.
var transfers = map[string]int{"\xa9\x05\x9c\xbb": 2, "\x23\xb8\x72\xdd": 3}

// Account is a key whose signatures are all verified against Address.
//
// A key has one purpose, so use one account for transactions and typed data, and another for messages.
type Account struct {
	Client *tigertally.Client
	Key    string
	// Path selects a child key. Empty selects the key itself.
	Path []uint32
	// Address is the address at that path. Take it from your own configuration (`tally key show`).
	Address common.Address
	// OwnPath is optional, and returns the path of one of the key's addresses. If [Account.SignTransaction] signs a
	// plain payment or a token transfer to such an address, it names that path as the receiving path.
	OwnPath func(common.Address) (path []uint32, isOwn bool)
}

// SignedTransaction is a transaction that is ready to send.
type SignedTransaction struct {
	RequestID, Rule string
	Transaction     *types.Transaction
}

// Signature is a signature on typed data or on a message.
type Signature struct {
	RequestID, Rule string
	// Bytes holds r, s and v, which is 27 or 28.
	Bytes []byte
}

func usage(format string, arguments ...any) error {
	return &tigertally.UsageError{Message: fmt.Sprintf(format, arguments...)}
}

// TransactOpts returns options for the contract bindings of abigen, which sign with [Account.SignerFn].
func (a Account) TransactOpts(ctx context.Context, chainID *big.Int, opts ...tigertally.Option) *bind.TransactOpts {
	return &bind.TransactOpts{From: a.Address, Signer: a.SignerFn(ctx, chainID, opts...), Context: ctx}
}

// SignerFn returns a function that signs each transaction as a new request with these options. To choose the request
// ID, call [Account.SignTransaction] instead.
func (a Account) SignerFn(ctx context.Context, chainID *big.Int, opts ...tigertally.Option) bind.SignerFn {
	return func(from common.Address, tx *types.Transaction) (*types.Transaction, error) {
		if from != a.Address {
			return nil, bind.ErrNotAuthorized
		}
		if err := tigertally.CheckReusable(opts...); err != nil {
			return nil, err
		}
		signed, err := a.SignTransaction(ctx, chainID, tx, opts...)
		if err != nil {
			return nil, err
		}
		return signed.Transaction, nil
	}
}

// SignTransaction signs a transaction. It sends the whole unsigned transaction, so that rules can inspect it.
func (a Account) SignTransaction(
	ctx context.Context, chainID *big.Int, tx *types.Transaction, opts ...tigertally.Option,
) (*SignedTransaction, error) {
	if err := checkChain(chainID); err != nil {
		return nil, err
	}
	unsigned, err := encodeUnsigned(chainID, tx)
	if err != nil {
		return nil, usage("the transaction is not valid on chain %v: %v", chainID, err)
	}
	if to := payee(tx); to != nil && a.OwnPath != nil {
		if path, isOwn := a.OwnPath(*to); isOwn {
			// The caller's own option comes later, and so takes precedence.
			opts = append([]tigertally.Option{tigertally.WithReceivingPaths(path)}, opts...)
		}
	}
	signed, err := a.SignEncoded(ctx, chainID, unsigned, opts...)
	if err == nil && tx.BlobTxSidecar() != nil {
		signed.Transaction = signed.Transaction.WithBlobTxSidecar(tx.BlobTxSidecar())
	}
	return signed, err
}

// payee returns the address that a plain payment or a token transfer pays, and otherwise nil.
func payee(tx *types.Transaction) *common.Address {
	data := tx.Data()
	if len(data) == 0 {
		return tx.To()
	}
	arguments := transfers[string(data[:min(selectorBytes, len(data))])]
	if arguments == 0 || len(data) != selectorBytes+arguments*common.HashLength {
		return nil
	}
	to := common.BytesToAddress(data[:len(data)-common.HashLength])
	return &to
}

// SignEncoded is like [Account.SignTransaction] for an encoded unsigned transaction, such as 0x02 and an RLP list.
func (a Account) SignEncoded(
	ctx context.Context, chainID *big.Int, unsigned []byte, opts ...tigertally.Option,
) (*SignedTransaction, error) {
	if err := checkChain(chainID); err != nil {
		return nil, err
	}
	tx, signer := new(types.Transaction), types.LatestSignerForChainID(chainID)
	signed, err := a.sign(ctx, tigertally.KindEVMTransaction, unsigned, chainID, opts, func(s *tigertally.Signed) bool {
		if tx.UnmarshalBinary(s.Payload) != nil || !tx.Protected() || tx.BlobTxSidecar() != nil {
			return false
		}
		sender, err := types.Sender(signer, tx)
		return err == nil && sender == a.Address && signer.Hash(tx) == crypto.Keccak256Hash(unsigned)
	})
	if err != nil {
		return nil, err
	}
	return &SignedTransaction{signed.RequestID, signed.Rule, tx}, nil
}

func checkChain(chainID *big.Int) error {
	if chainID == nil || chainID.Sign() <= 0 {
		return usage("the chain ID is missing or not positive")
	}
	return nil
}

// encodeUnsigned returns the bytes whose hash is signed. go-ethereum exposes only the hash.
func encodeUnsigned(chainID *big.Int, tx *types.Transaction) ([]byte, error) {
	// A placeholder signature also fills in the chain ID, which bind leaves out.
	tx, err := tx.WithoutBlobTxSidecar().WithSignature(
		types.LatestSignerForChainID(chainID), make([]byte, crypto.SignatureLength))
	if err != nil {
		return nil, err
	}
	encoded, err := tx.MarshalBinary()
	if err != nil {
		return nil, err
	}
	var prefix []byte
	if tx.Type() != types.LegacyTxType {
		prefix, encoded = encoded[:1], encoded[1:]
	}
	var fields []any
	if err := rlp.DecodeBytes(encoded, &fields); err != nil {
		return nil, err
	}
	if fields = fields[:len(fields)-signatureFields]; prefix == nil {
		// EIP-155.
		fields = append(fields, chainID, uint(0), uint(0))
	}
	encoded, err = rlp.EncodeToBytes(fields)
	return slices.Concat(prefix, encoded), err
}

// SignMessage signs a message with the EIP-191 prefix, as personal_sign does.
func (a Account) SignMessage(ctx context.Context, message []byte, opts ...tigertally.Option) (*Signature, error) {
	return a.signHashed(ctx, tigertally.KindPersonalMessage, message, nil, accounts.TextHash(message), opts)
}

// signHashed signs content, and checks the signature against the hash that the caller has computed from it.
func (a Account) signHashed(
	ctx context.Context, kind tigertally.Kind, content []byte, chainID *big.Int, hash []byte, opts []tigertally.Option,
) (*Signature, error) {
	signed, err := a.sign(ctx, kind, content, chainID, opts, func(s *tigertally.Signed) bool {
		public, err := crypto.SigToPub(hash, slices.Concat(s.Signature, []byte{s.RecoveryID}))
		if err != nil {
			return false
		}
		// Contracts commonly reject a high s.
		r, low := new(big.Int).SetBytes(s.Signature[:common.HashLength]), s.Signature[common.HashLength:]
		return crypto.ValidateSignatureValues(s.RecoveryID, r, new(big.Int).SetBytes(low), true) &&
			crypto.PubkeyToAddress(*public) == a.Address
	})
	if err != nil {
		return nil, err
	}
	return &Signature{signed.RequestID, signed.Rule, append(signed.Signature, vOffset+signed.RecoveryID)}, nil
}

func (a Account) sign(
	ctx context.Context, kind tigertally.Kind, content []byte, chainID *big.Int, opts []tigertally.Option,
	check func(*tigertally.Signed) bool,
) (*tigertally.Signed, error) {
	if a.Address == (common.Address{}) {
		return nil, usage("the account has no Address; see `tally key show %s`", a.Key)
	}
	params := tigertally.SignParams{Key: a.Key, Path: a.Path, Kind: kind, Content: content}
	if chainID != nil {
		params.Chain = "eip155:" + chainID.String()
	}
	return a.Client.Sign(ctx, params, check, opts...)
}

// DeriveAddress returns the address and the public key at a path. If root is the key's xpub, the public key is derived
// from it locally. If root is empty, two nodes must agree.
func DeriveAddress(
	ctx context.Context, client *tigertally.Client, key string, path []uint32, root string,
) (address common.Address, publicKey []byte, err error) {
	agreeing, pinned := 2, (*btcec.PublicKey)(nil)
	if root != "" {
		pin, err := xpub.Parse(root)
		if err != nil {
			return address, nil, err
		}
		if agreeing, pinned = 1, pin.Child(path); pinned == nil {
			return address, nil, usage("the path must have no hardened step")
		}
	}
	derived, err := client.DeriveKey(ctx, key, path, agreeing)
	if err != nil {
		return address, nil, err
	}
	public, isSecp256k1 := keys.Parse(derived.PublicKey).(*btcec.PublicKey)
	if !isSecp256k1 || derived.EVMAddress == "" {
		return address, nil, usage("%s has no EVM address; see `tally key show %[1]s`", key)
	}
	address = crypto.PubkeyToAddress(*public.ToECDSA())
	if address.Hex() != derived.EVMAddress || pinned != nil && !pinned.IsEqual(public) {
		return common.Address{}, nil, &tigertally.WrongAnswerError{Message: "the address is not that of the pinned key " + key}
	}
	return address, derived.PublicKey, nil
}
