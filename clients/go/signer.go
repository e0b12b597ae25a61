package tigertally

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/asn1"
	"io"
	"slices"

	"github.com/decred/dcrd/dcrec/secp256k1/v4"
)

// Signer returns a [crypto.Signer] for crypto/x509, crypto/tls and SSH. Each signature is a new request with these
// options, under this context.
//
// An ECDSA or RSA key needs the purpose raw, and an Ed25519 key the purpose message. The signer refuses a hash or a
// padding that the key does not support, without sending a request.
func (c *Client) Signer(ctx context.Context, key Key, opts ...Option) (crypto.Signer, error) {
	pin, err := key.pin()
	if err != nil {
		return nil, err
	}
	if len(pin.schemes) > 1 {
		return nil, usage("set the Scheme of the RSA key %s, because its public key does not tell its padding", key.Name)
	}
	if pin.mayBe(Taproot) {
		return nil, usage("crypto.Signer has no form for Taproot signatures; use SignDigest")
	}
	if err := CheckReusable(opts...); err != nil {
		return nil, err
	}
	return &signer{ctx, c, key, pin, slices.Clone(opts)}, nil
}

// CheckReusable returns an error unless the options are valid for many requests. They then have no request ID.
func CheckReusable(opts ...Option) error {
	o, _, err := resolve(opts)
	if o.hasRequestID {
		return usage("a request ID identifies one request, so it cannot be an option of a signer")
	}
	return err
}

type signer struct {
	// crypto.Signer passes no context.
	ctx     context.Context
	client  *Client
	key     Key
	pin     pin
	options []Option
}

func (s *signer) Public() crypto.PublicKey {
	if key, ok := s.pin.public.(*secp256k1.PublicKey); ok {
		return key.ToECDSA()
	}
	return s.pin.public
}

func (s *signer) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if err := s.check(digest, opts); err != nil {
		return nil, err
	}
	sign := s.client.SignDigest
	if s.pin.mayBe(Ed25519) {
		sign = s.client.SignMessage
	}
	signed, err := sign(s.ctx, s.key, digest, s.options...)
	if err != nil {
		return nil, err
	}
	if s.pin.mayBeAny(P256, P384, Secp256k1) {
		var parts ecdsaSignature
		parts.R, parts.S = splitScalars(signed.Signature)
		return asn1.Marshal(parts)
	}
	return signed.Signature, nil
}

func (s *signer) check(digest []byte, opts crypto.SignerOpts) error {
	if opts == nil {
		opts = crypto.Hash(0)
	}
	name, hash := s.key.Name, opts.HashFunc()
	if s.pin.mayBe(Ed25519) {
		if variant, ok := opts.(*ed25519.Options); hash != 0 || ok && variant.Context != "" {
			return usage("the key %s signs whole messages with plain Ed25519, not Ed25519ph or Ed25519ctx", name)
		}
		return nil
	}
	if !slices.Contains(s.pin.hashes(), hash) {
		return usage("the key %s signs only digests of %v, not of %v", name, s.pin.hashes(), hash)
	}
	if len(digest) != hash.Size() {
		return usage("a digest of %v has %d bytes, not %d", hash, hash.Size(), len(digest))
	}
	pss, isPSS := opts.(*rsa.PSSOptions)
	if isPSS && !s.pin.mayBeAny(pssSchemes...) {
		return usage("the key %s has the scheme %s, but PSS padding needs one of %s", name, s.pin.schemes[0], pssSchemes)
	}
	if !isPSS && s.pin.mayBeAny(pssSchemes...) {
		return usage("the key %s signs only with PSS padding; ask for that, or use a key of one of %s", name, pkcs1Schemes)
	}
	if isPSS && !slices.Contains([]int{rsa.PSSSaltLengthAuto, rsa.PSSSaltLengthEqualsHash, sha256.Size}, pss.SaltLength) {
		return usage("the key %s signs only with a salt of %d bytes", name, sha256.Size)
	}
	return nil
}
