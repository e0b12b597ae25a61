// Package xpub derives child keys from an extended public key that the caller pins (BIP-32).
package xpub

import (
	"strings"

	"github.com/btcsuite/btcd/btcec/v2"
	"github.com/btcsuite/btcd/btcutil/hdkeychain"

	"tigertally.example/tigertally"
)

// Root is the extended public key at the path m.
type Root struct{ key *hdkeychain.ExtendedKey }

// Parse reads the output of `tally key xpub`. Its error does not quote the text, which could be a private key.
func Parse(text string) (Root, error) {
	key, err := hdkeychain.NewKeyFromString(strings.TrimSpace(text))
	if err != nil || key.IsPrivate() || key.Depth() != 0 {
		return Root{}, &tigertally.UsageError{
			Message: "the xpub must be the key's root extended public key, as `tally key xpub NAME` prints it",
		}
	}
	return Root{key}, nil
}

// Child returns the public key at a path, or nil if there is none.
func (r Root) Child(path []uint32) *btcec.PublicKey {
	key := r.key
	for _, index := range path {
		var err error
		if key, err = key.Derive(index); err != nil {
			return nil
		}
	}
	public, _ := key.ECPubKey()
	return public
}
