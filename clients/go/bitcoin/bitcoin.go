// Package bitcoin signs PSBTs and BIP-322 messages with a Tigertally key, and checks the results with btcd's libraries.
package bitcoin

import (
	"bytes"
	"context"
	"encoding/base64"

	"github.com/btcsuite/btcd/btcec/v2"
	"github.com/btcsuite/btcd/btcec/v2/schnorr"
	"github.com/btcsuite/btcd/btcutil"
	"github.com/btcsuite/btcd/chaincfg"
	"github.com/btcsuite/btcd/chaincfg/chainhash"
	"github.com/btcsuite/btcd/txscript"
	"github.com/btcsuite/btcd/wire"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/keys"
	"tigertally.example/tigertally/internal/xpub"
)

// The CAIP-2 IDs of Bitcoin's networks.
const (
	Mainnet  = "bip122:000000000019d6689c085ae165831e93"
	Testnet  = "bip122:000000000933ea01ad0ee984209779ba"
	Testnet4 = "bip122:00000000da84f2bafbbc53dee25a72ae"
	Signet   = "bip122:00000008819873e925422c1ff0f99f7c"
	Regtest  = "bip122:0f9188f13cb7b2c71f2a335e3a4fc328"
)

// Only the address prefixes are used, and the three public test networks share them.
var networks = map[string]*chaincfg.Params{
	Mainnet: &chaincfg.MainNetParams, Regtest: &chaincfg.RegressionNetParams,
	Testnet: &chaincfg.TestNet3Params, Testnet4: &chaincfg.TestNet3Params, Signet: &chaincfg.TestNet3Params,
}

// Account is a key whose signatures are all verified against XPub or PublicKey. Take them from your own configuration.
type Account struct {
	Client *tigertally.Client
	Key    string
	// Path limits the account to the coins below a child key. Empty selects the key itself.
	Path []uint32
	// Chain is the key's network, such as [Mainnet].
	Chain string
	// XPub is the root of a threshold key, as `tally key xpub NAME` prints it without a path.
	XPub string
	// PublicKey replaces XPub for an HSM key, which has no children. It is in PEM or DER.
	PublicKey []byte
}

// deriver returns the pinned public key at a path, or nil if there is none.
type deriver func(path []uint32) *btcec.PublicKey

func (a Account) deriver() (deriver, error) {
	if a.PublicKey == nil {
		root, err := xpub.Parse(a.XPub)
		return root.Child, err
	}
	public, ok := keys.Parse(a.PublicKey).(*btcec.PublicKey)
	if !ok || a.XPub != "" || len(a.Path) > 0 {
		return nil, usage("PublicKey must be a secp256k1 key in PEM or DER, and excludes XPub and Path")
	}
	return func([]uint32) *btcec.PublicKey { return public }, nil
}

func usage(message string) error { return &tigertally.UsageError{Message: message} }

// SignPSBT signs a binary PSBT of version 0 or 2. The result's Payload is the PSBT with the new signatures. Its
// FinalTransaction is ready to broadcast, or empty if other signatures are missing.
func (a Account) SignPSBT(ctx context.Context, data []byte, opts ...tigertally.Option) (*tigertally.Signed, error) {
	derive, err := a.deriver()
	if err != nil {
		return nil, err
	}
	asked, err := parsePSBT(data)
	if err != nil {
		return nil, usage("the PSBT is not valid: " + err.Error())
	}
	params := tigertally.SignParams{Key: a.Key, Path: a.Path, Kind: tigertally.KindPSBT, Content: data, Chain: a.Chain}
	return a.Client.Sign(ctx, params, func(signed *tigertally.Signed) bool {
		// Only the signatures inside the PSBT are checked.
		signed.Signature, signed.RecoveryID = nil, 0
		checker := newChecker(asked, derive, a.Path)
		return checker.isSigned(signed.Payload) &&
			(len(signed.FinalTransaction) == 0 || checker.isFinal(signed.FinalTransaction))
	}, opts...)
}

// SignedMessage proves control of an address.
type SignedMessage struct {
	RequestID, Rule string
	// Address is the P2WPKH address at the account's path, or the P2TR address of a Taproot key.
	Address string
	// Signature is in the simple form of BIP-322: "smp" and the witness in Base64.
	Signature string
}

// SignMessage signs a message with the key at the account's path (BIP-322).
func (a Account) SignMessage(ctx context.Context, message []byte, opts ...tigertally.Option) (*SignedMessage, error) {
	derive, err := a.deriver()
	if err != nil {
		return nil, err
	}
	public, network := derive(a.Path), networks[a.Chain]
	if public == nil || network == nil {
		return nil, usage("the path must have no hardened step, and the chain must be one of this package's constants")
	}
	var proved btcutil.Address
	params := tigertally.SignParams{
		Key: a.Key, Path: a.Path, Kind: tigertally.KindBitcoinMessage, Content: message, Chain: a.Chain,
	}
	signed, err := a.Client.Sign(ctx, params, func(signed *tigertally.Signed) bool {
		for _, key := range [][]byte{public.SerializeCompressed(), outputKey(public, nil)} {
			if proved = usualAddress(key, network); provesAddress(proved, message, signed.Payload) {
				return true
			}
		}
		return false
	}, opts...)
	if err != nil {
		return nil, err
	}
	signature := "smp" + base64.StdEncoding.EncodeToString(signed.Payload)
	return &SignedMessage{signed.RequestID, signed.Rule, proved.EncodeAddress(), signature}, nil
}

// provesAddress checks that the witness spends the virtual output of BIP-322, which commits to the message.
func provesAddress(address btcutil.Address, message, witness []byte) bool {
	script, err := txscript.PayToAddrScript(address)
	if err != nil {
		return false
	}
	transaction := func(input *wire.TxIn, script []byte) *wire.MsgTx {
		return &wire.MsgTx{TxIn: []*wire.TxIn{input}, TxOut: []*wire.TxOut{{PkScript: script}}}
	}
	hash := chainhash.TaggedHash([]byte("BIP0322-signed-message"), message)
	toSpend := transaction(&wire.TxIn{
		PreviousOutPoint: wire.OutPoint{Index: wire.MaxPrevOutIndex},
		SignatureScript:  append([]byte{txscript.OP_0, txscript.OP_DATA_32}, hash[:]...),
	}, script)
	input, reader := &wire.TxIn{PreviousOutPoint: wire.OutPoint{Hash: toSpend.TxHash()}}, bytes.NewReader(witness)
	count, err := wire.ReadVarInt(reader, 0)
	for ; count > 0 && err == nil; count-- {
		var item []byte
		item, err = readSized(reader)
		input.Witness = append(input.Witness, item)
	}
	coins := txscript.NewCannedPrevOutputFetcher(script, 0)
	return err == nil && reader.Len() == 0 && spends(transaction(input, []byte{txscript.OP_RETURN}), coins)
}

// outputKey returns the Taproot output key of an internal key (BIP-341).
func outputKey(internal *btcec.PublicKey, merkleRoot []byte) []byte {
	return schnorr.SerializePubKey(txscript.ComputeTaprootOutputKey(internal, merkleRoot))
}

// usualAddress returns the P2TR address of a 32-byte output key, or the P2WPKH address of a compressed key.
func usualAddress(key []byte, network *chaincfg.Params) btcutil.Address {
	// These fail only for other lengths.
	if len(key) == schnorr.PubKeyBytesLen {
		address, _ := btcutil.NewAddressTaproot(key, network)
		return address
	}
	address, _ := btcutil.NewAddressWitnessPubKeyHash(btcutil.Hash160(key), network)
	return address
}

// DeriveAddress returns the P2WPKH or P2TR address at a path, and its public key. Unless root is empty, it is the key's
// xpub, from which the public key is derived locally. Two nodes must agree in any case, because an xpub tells neither
// the address type nor the network.
func DeriveAddress(
	ctx context.Context, client *tigertally.Client, key string, path []uint32, root string,
) (address string, publicKey []byte, err error) {
	var pin xpub.Root
	if root != "" {
		if pin, err = xpub.Parse(root); err != nil {
			return "", nil, err
		}
	}
	derived, err := client.DeriveKey(ctx, key, path, 2)
	if err != nil {
		return "", nil, err
	}
	if len(derived.Addresses) == 0 || networks[derived.Addresses[0].Chain] == nil {
		return "", nil, usage(key + " is not a Bitcoin key; see `tally key show " + key + "`")
	}
	public := derived.PublicKey
	if parsed, ok := keys.Parse(public).(*btcec.PublicKey); ok {
		public = parsed.SerializeCompressed()
	}
	address = usualAddress(public, networks[derived.Addresses[0].Chain]).EncodeAddress()
	isPinned := root == ""
	if !isPinned {
		child := pin.Child(path)
		isPinned = child != nil &&
			(bytes.Equal(public, child.SerializeCompressed()) || bytes.Equal(public, outputKey(child, nil)))
	}
	if !isPinned || address != derived.Addresses[0].Address {
		return "", nil, &tigertally.WrongAnswerError{Message: "the address does not belong to the pinned key " + key}
	}
	return address, derived.PublicKey, nil
}
