// Package keys parses the public keys that nodes return and that callers pin.
package keys

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"

	"github.com/decred/dcrd/dcrec/secp256k1/v4"
)

// The start of the SubjectPublicKeyInfo of a secp256k1 key, which crypto/x509 cannot parse, with an uncompressed and
// with a compressed point.
const (
	secp256k1Algorithm    = "\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x0a"
	secp256k1Uncompressed = "\x30\x56" + secp256k1Algorithm + "\x03\x42\x00"
	secp256k1Compressed   = "\x30\x36" + secp256k1Algorithm + "\x03\x22\x00"
)

// Parse reads a SubjectPublicKeyInfo in PEM or DER, a 32-byte Ed25519 key or a 33-byte secp256k1 key. It returns an
// ed25519.PublicKey, an *ecdsa.PublicKey on P-256 or P-384, a *secp256k1.PublicKey, an *rsa.PublicKey or nil.
func Parse(data []byte) crypto.PublicKey {
	if block, _ := pem.Decode(bytes.TrimPrefix(data, []byte("\ufeff"))); block != nil {
		data = block.Bytes
	}
	if len(data) == ed25519.PublicKeySize {
		return ed25519.PublicKey(bytes.Clone(data))
	}
	point := bytes.TrimPrefix(bytes.TrimPrefix(data, []byte(secp256k1Uncompressed)), []byte(secp256k1Compressed))
	// A bare uncompressed point could be on P-256.
	if len(point) < len(data) || len(point) == secp256k1.PubKeyBytesLenCompressed {
		if key, err := secp256k1.ParsePubKey(point); err == nil {
			return key
		}
		return nil
	}
	parsed, _ := x509.ParsePKIXPublicKey(data)
	switch key := parsed.(type) {
	case ed25519.PublicKey, *rsa.PublicKey:
		return key
	case *ecdsa.PublicKey:
		if key.Curve == elliptic.P256() || key.Curve == elliptic.P384() {
			return key
		}
	}
	return nil
}
