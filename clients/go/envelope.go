package tigertally

import (
	"crypto"
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/asn1"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/big"
	"regexp"

	"tigertally.example/tigertally/internal/contract"
)

// The size of r and of s in an ECDSA signature, and of a coordinate.
const scalarBytes = 32

var intentKeyLine = regexp.MustCompile(`^\x{feff}?(ed25519|p256):([[:xdigit:]]{64})\s*$`)

var errInvalidSignature = errors.New("its signature does not verify under its public key")

// intentKey signs a payload for a DSSE envelope, and returns the public key in roster format with the signature.
type intentKey func(payloadType string, payload []byte) (keyID string, signature []byte, err error)

// WithIntentSigner returns a profile whose intents are signed by an Ed25519 or P-256 key in a KMS, TPM or HSM, and not by
// IntentKey. The signer must be safe for concurrent use. An ECDSA signature may be DER, or r and s, and s may be high.
func (p Profile) WithIntentSigner(signer crypto.Signer) Profile {
	p.intentSigner = func() crypto.Signer { return signer }
	return p
}

func (p Profile) intentKey() (intentKey, error) {
	if p.intentSigner != nil {
		return newIntentKey(p.intentSigner(), rand.Reader)
	}
	return parseIntentKey(p.IntentKey)
}

func parseIntentKey(file Secret) (intentKey, error) {
	if len(file.Bytes()) == 0 {
		return func(string, []byte) (string, []byte, error) {
			return "", nil, usage("set `intent_key` in the profile; without it, a client cannot submit requests")
		}, nil
	}
	line := intentKeyLine.FindSubmatch(file.Bytes())
	if line == nil {
		return nil, usage("`intent_key` must hold one line of ASCII: `ed25519:` or `p256:` and 64 hex digits")
	}
	seed, _ := hex.AppendDecode(nil, line[2])
	if string(line[1]) == "p256" {
		return p256IntentKey(seed)
	}
	return newIntentKey(ed25519.NewKeyFromSeed(seed), nil)
}

func p256IntentKey(seed []byte) (intentKey, error) {
	checked, err := ecdh.P256().NewPrivateKey(seed)
	if err != nil {
		return nil, usage("`intent_key` is not a valid P-256 key")
	}
	curve := elliptic.P256()
	x, y := splitScalars(checked.PublicKey().Bytes()[1:])
	key := &ecdsa.PrivateKey{PublicKey: ecdsa.PublicKey{Curve: curve, X: x, Y: y}, D: new(big.Int).SetBytes(seed)}
	// Without a source of randomness the signature is deterministic (RFC 6979).
	return newIntentKey(key, nil)
}

func newIntentKey(signer crypto.Signer, random io.Reader) (intentKey, error) {
	if signer == nil {
		return nil, usage("the intent signer is nil")
	}
	switch public := signer.Public().(type) {
	case ed25519.PublicKey:
		if len(public) == ed25519.PublicKeySize {
			return ed25519Signing(signer, public, random), nil
		}
	case *ecdsa.PublicKey:
		if _, err := public.ECDH(); err == nil && public.Curve == elliptic.P256() {
			return p256Signing(signer, public, random), nil
		}
	}
	return nil, usage("an intent key must be an Ed25519 or P-256 key")
}

func ed25519Signing(signer crypto.Signer, public ed25519.PublicKey, random io.Reader) intentKey {
	return func(payloadType string, payload []byte) (string, []byte, error) {
		message := preAuthentication(payloadType, payload)
		signature, err := signer.Sign(random, message, crypto.Hash(0))
		if err != nil {
			return "", nil, &IntentSignerError{Err: err}
		}
		if !ed25519.Verify(public, message, signature) {
			return "", nil, &IntentSignerError{Err: errInvalidSignature}
		}
		return fmt.Sprintf("ed25519:%x", public), signature, nil
	}
}

func p256Signing(signer crypto.Signer, public *ecdsa.PublicKey, random io.Reader) intentKey {
	return func(payloadType string, payload []byte) (string, []byte, error) {
		digest := sha256.Sum256(preAuthentication(payloadType, payload))
		returned, err := signer.Sign(random, digest[:], crypto.SHA256)
		if err != nil {
			return "", nil, &IntentSignerError{Err: err}
		}
		var parts ecdsaSignature
		_, err = asn1.Unmarshal(returned, &parts)
		isValid := err == nil && ecdsa.Verify(public, digest[:], parts.R, parts.S)
		if !isValid && len(returned) == 2*scalarBytes {
			parts.R, parts.S = splitScalars(returned)
			isValid = ecdsa.Verify(public, digest[:], parts.R, parts.S)
		}
		if !isValid {
			return "", nil, &IntentSignerError{Err: errInvalidSignature}
		}
		// Nodes accept only the lower of s and -s.
		if negated := new(big.Int).Sub(public.Params().N, parts.S); negated.Cmp(parts.S) < 0 {
			parts.S = negated
		}
		signature := append(parts.R.FillBytes(make([]byte, scalarBytes)), parts.S.FillBytes(make([]byte, scalarBytes))...)
		return fmt.Sprintf("p256:%x", elliptic.MarshalCompressed(public.Curve, public.X, public.Y)), signature, nil
	}
}

// ecdsaSignature is the ASN.1 form of an ECDSA signature.
type ecdsaSignature struct{ R, S *big.Int }

func splitScalars(pair []byte) (first, second *big.Int) {
	return new(big.Int).SetBytes(pair[:len(pair)/2]), new(big.Int).SetBytes(pair[len(pair)/2:])
}

// preAuthentication returns the bytes that a DSSE signature covers.
func preAuthentication(payloadType string, payload []byte) []byte {
	return fmt.Appendf(nil, "DSSEv1 %d %s %d %s", len(payloadType), payloadType, len(payload), payload)
}

// envelope signs a payload of a kind such as "intent", and returns the encoded envelope.
func (sign intentKey) envelope(kind string, payload []byte) ([]byte, error) {
	payloadType := "application/vnd.tally." + kind + ".v1+protobuf"
	keyID, signature, err := sign(payloadType, payload)
	if err != nil {
		return nil, err
	}
	signatures := []contract.Fields{{"key_id": keyID, "signature": signature}}
	fields := contract.Fields{"payload": payload, "payload_type": payloadType, "signatures": signatures}
	return contract.Encode("Envelope", fields), nil
}

// commitment returns the salted hash that stands in an intent for secrets that are sent beside it (token.proto).
func commitment(tag string, salt []byte, fields ...[]byte) []byte {
	hash := sha256.New()
	for _, field := range append([][]byte{[]byte(tag), salt}, fields...) {
		hash.Write(binary.BigEndian.AppendUint64(nil, uint64(len(field))))
		hash.Write(field)
	}
	return hash.Sum(nil)
}
