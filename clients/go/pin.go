package tigertally

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"slices"

	"github.com/btcsuite/btcd/btcec/v2/schnorr"
	"github.com/decred/dcrd/dcrec/secp256k1/v4"
	k1ecdsa "github.com/decred/dcrd/dcrec/secp256k1/v4/ecdsa"

	"tigertally.example/tigertally/internal/keys"
)

// A compact secp256k1 signature starts with this value plus the recovery ID.
const compactHeader = 27

// Scheme is a signature scheme, as `tally key show` names it.
type Scheme string

// The signature schemes. A threshold key is Secp256k1, Ed25519 or Taproot. An HSM key has any scheme but Taproot.
const (
	Secp256k1 Scheme = "ecdsa-secp256k1"
	Ed25519   Scheme = "ed25519"
	Taproot   Scheme = "schnorr-secp256k1-taproot"
	P256      Scheme = "ecdsa-p256"
	RSAPSS    Scheme = "rsa-3072"
	RSAPKCS1  Scheme = "rsa-3072-pkcs1"

	P384         Scheme = "ecdsa-p384"
	RSA2048PSS   Scheme = "rsa-2048"
	RSA2048PKCS1 Scheme = "rsa-2048-pkcs1"
	RSA4096PSS   Scheme = "rsa-4096"
	RSA4096PKCS1 Scheme = "rsa-4096-pkcs1"
)

var (
	pssSchemes   = []Scheme{RSA2048PSS, RSAPSS, RSA4096PSS}
	pkcs1Schemes = []Scheme{RSA2048PKCS1, RSAPKCS1, RSA4096PKCS1}
)

// Key names a signing key, and pins its public key.
type Key struct {
	Name string
	// Path selects a child of a threshold key. Empty selects the key itself.
	Path []uint32
	// PublicKey is the key at that path, from your own configuration. It is a SubjectPublicKeyInfo in PEM or DER, or
	// the 32 or 33 bytes that `tally key show` prints for a threshold key.
	PublicKey []byte
	// Scheme is needed where the public key does not tell it: for Taproot, and for RSA in [Client.Signer]. Elsewhere,
	// an RSA key without a scheme accepts either padding.
	Scheme Scheme
}

// pin is a parsed public key.
type pin struct {
	public crypto.PublicKey
	// The schemes that the key may have. Only RSA can have two.
	schemes []Scheme
}

func (k Key) pin() (pin, error) {
	p := pin{public: keys.Parse(k.PublicKey)}
	switch public := p.public.(type) {
	case ed25519.PublicKey:
		p.schemes = []Scheme{Ed25519}
	case *ecdsa.PublicKey:
		p.schemes = []Scheme{P256}
		if public.Curve == elliptic.P384() {
			p.schemes = []Scheme{P384}
		}
	case *secp256k1.PublicKey:
		p.schemes = []Scheme{Secp256k1}
	case *rsa.PublicKey:
		switch public.N.BitLen() {
		case 2048:
			p.schemes = []Scheme{RSA2048PSS, RSA2048PKCS1}
		case 4096:
			p.schemes = []Scheme{RSA4096PSS, RSA4096PKCS1}
		default:
			p.schemes = []Scheme{RSAPSS, RSAPKCS1}
		}
	default:
		return p, usage("the PublicKey of %s is not a public key in PEM or DER; see `tally key show %[1]s`", k.Name)
	}
	if k.Scheme == Taproot {
		if public, err := schnorr.ParsePubKey(k.PublicKey); err == nil {
			return pin{public, []Scheme{Taproot}}, nil
		}
	}
	if k.Scheme != "" {
		if !p.mayBe(k.Scheme) {
			return p, usage("the PublicKey of %s is not a key of the scheme %s", k.Name, k.Scheme)
		}
		p.schemes = []Scheme{k.Scheme}
	}
	return p, nil
}

func (p pin) mayBe(scheme Scheme) bool { return slices.Contains(p.schemes, scheme) }

func (p pin) mayBeAny(schemes ...Scheme) bool { return slices.ContainsFunc(schemes, p.mayBe) }

// curveBytes returns the size of a coordinate, and of r or s.
func curveBytes(key *ecdsa.PublicKey) int { return key.Params().BitSize / 8 }

// hashes lists the hash functions whose digests the key signs.
func (p pin) hashes() []crypto.Hash {
	if p.mayBeAny(P256, P384) || p.mayBeAny(pkcs1Schemes...) {
		return []crypto.Hash{crypto.SHA256, crypto.SHA384, crypto.SHA512}
	}
	return []crypto.Hash{crypto.SHA256}
}

// hashOfSize returns the SHA-2 function with digests of this size, or 0.
func hashOfSize(size int) crypto.Hash {
	return map[int]crypto.Hash{32: crypto.SHA256, 48: crypto.SHA384, 64: crypto.SHA512}[size]
}

// signingInput returns what the key signs for a message.
func (p pin) signingInput(message []byte) []byte {
	if p.mayBe(Ed25519) {
		return message
	}
	if p.mayBe(P384) {
		digest := sha512.Sum384(message)
		return digest[:]
	}
	if p.mayBe(Taproot) {
		// The tagged hash of BIP-340.
		tag := sha256.Sum256([]byte("tally/message"))
		message = slices.Concat(tag[:], tag[:], message)
	}
	digest := sha256.Sum256(message)
	return digest[:]
}

// check returns the check of a signing call. It leaves nothing unverified in the result.
func (p pin) check(input []byte) func(*Signed) bool {
	return func(s *Signed) bool {
		s.Payload, s.FinalTransaction = nil, nil
		if !p.mayBe(Secp256k1) {
			s.RecoveryID = 0
			return p.verify(input, s.Signature)
		}
		recovered, _, err := k1ecdsa.RecoverCompact(append([]byte{compactHeader + s.RecoveryID}, s.Signature...), input)
		return err == nil && s.RecoveryID <= 1 && recovered.IsEqual(p.public.(*secp256k1.PublicKey)) &&
			p.verify(input, s.Signature)
	}
}

// verify checks a signature on a digest, or for Ed25519 on a message.
func (p pin) verify(signed, signature []byte) bool {
	switch key := p.public.(type) {
	case ed25519.PublicKey:
		return ed25519.Verify(key, signed, signature)
	case *rsa.PublicKey:
		pss := &rsa.PSSOptions{SaltLength: sha256.Size}
		return p.mayBeAny(pssSchemes...) && rsa.VerifyPSS(key, crypto.SHA256, signed, signature, pss) == nil ||
			p.mayBeAny(pkcs1Schemes...) && rsa.VerifyPKCS1v15(key, hashOfSize(len(signed)), signed, signature) == nil
	case *ecdsa.PublicKey:
		if len(signature) != 2*curveBytes(key) {
			return false
		}
		r, s := splitScalars(signature)
		return ecdsa.Verify(key, signed, r, s)
	case *secp256k1.PublicKey:
		if p.mayBe(Taproot) {
			parsed, err := schnorr.ParseSignature(signature)
			return err == nil && parsed.Verify(signed, key)
		}
		var r, s secp256k1.ModNScalar
		// SetByteSlice reports an overflow. Verifiers on this curve commonly reject a high s.
		return len(signature) == 2*scalarBytes &&
			!r.SetByteSlice(signature[:scalarBytes]) && !s.SetByteSlice(signature[scalarBytes:]) &&
			!s.IsOverHalfOrder() && k1ecdsa.NewSignature(&r, &s).Verify(signed, key)
	}
	return false
}
