package tigertally

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"time"

	"tigertally.example/tigertally/internal/contract"
)

// 128 random bits keep an auditor from rebuilding the token from the audit log.
const jtiBytes = 16

// Algorithm is the `alg` of a JWT.
type Algorithm string

// The algorithms, for keys of the schemes [P256], [RSAPKCS1] and [RSAPSS].
const (
	ES256 Algorithm = "ES256"
	RS256 Algorithm = "RS256"
	PS256 Algorithm = "PS256"
)

var algorithmSchemes = map[Algorithm]Scheme{ES256: P256, RS256: RSAPKCS1, PS256: RSAPSS}

// JWT is a signed JSON Web Token.
type JWT struct {
	RequestID, Rule string
	Token           Secret
}

// SignJWT signs a JWT with a key of the purpose jwt. The claims are any value that encodes as a JSON object.
//
// It adds `exp`, and a `kid` that is the key's thumbprint (RFC 7638). It also adds `iat` and a random `jti`, unless the
// claims have them. An auditor who can guess your own `jti` and your other claims can rebuild the token.
func (c *Client) SignJWT(
	ctx context.Context, key Key, algorithm Algorithm, claims any, lifetime time.Duration, opts ...Option,
) (*JWT, error) {
	pin, err := key.pin()
	if err != nil {
		return nil, err
	}
	if !pin.mayBe(algorithmSchemes[algorithm]) || len(key.Path) > 0 {
		return nil, usage("the algorithm %q does not fit the key %s: ES256 needs %s, RS256 %s and PS256 %s, without a path",
			algorithm, key.Name, P256, RSAPKCS1, RSAPSS)
	}
	pin.schemes = []Scheme{algorithmSchemes[algorithm]}
	draft, err := newJWTDraft(algorithm, thumbprint(pin), claims, lifetime)
	if err != nil {
		return nil, err
	}
	// The last stamp is that of the request that was sent.
	var signingInput []byte
	build := func(s stamp) (_, _ contract.Fields) {
		var content []byte
		signingInput, content = draft.complete(s)
		body := contract.Fields{"action": actionSign, "kind": kindExact, "purpose": purposeMessage, "content": content}
		return body, contract.Fields{"jwt_signing_input": signingInput}
	}
	response, id, err := c.submit(ctx, intent{signRPC(key.Name), build}, opts)
	if err != nil {
		return nil, err
	}
	signature := response.Message("signature").Bytes("bytes")
	if !pin.verify(pin.signingInput(signingInput), signature) {
		return nil, wrongSignature(id, "JWT", key.Name)
	}
	return &JWT{id, response.Text("rule"), NewSecret(string(signingInput) + "." + base64URL(signature))}, nil
}

// jwtDraft is a JWT without its times and its ID.
type jwtDraft struct {
	algorithm       Algorithm
	keyID           string
	claims          map[string]json.RawMessage
	issuer, subject string
	audiences       []string
	// In seconds. issuedAt is 0 unless the caller has set it.
	issuedAt, lifetime int64
}

func newJWTDraft(algorithm Algorithm, keyID string, claims any, lifetime time.Duration) (*jwtDraft, error) {
	d := &jwtDraft{algorithm: algorithm, keyID: keyID, lifetime: int64(lifetime / time.Second)}
	if d.lifetime <= 0 {
		return nil, usage("the lifetime of a JWT must be at least a second")
	}
	// The encoder's errors can quote a value, so they are not passed on.
	encoded, err := json.Marshal(claims)
	if err != nil || json.Unmarshal(encoded, &d.claims) != nil || d.claims == nil {
		return nil, usage("the claims must encode as a JSON object")
	}
	if d.claims["exp"] != nil {
		return nil, usage("the claims must not have `exp`; give the lifetime instead")
	}
	read := func(name string, into any) bool {
		return d.claims[name] == nil || json.Unmarshal(d.claims[name], into) == nil
	}
	var audience string
	if !read("iss", &d.issuer) || !read("sub", &d.subject) || !read("aud", &audience) && !read("aud", &d.audiences) {
		return nil, usage("`iss` and `sub` must be strings, and `aud` a string or a list of strings")
	}
	if audience != "" {
		d.audiences = []string{audience}
	}
	if !read("iat", &d.issuedAt) || d.claims["iat"] != nil && d.issuedAt <= 0 {
		return nil, usage("`iat` must be a positive whole number of seconds")
	}
	return d, nil
}

// complete returns the signing input, and the intent's content, which describes it.
func (d *jwtDraft) complete(s stamp) (signingInput, content []byte) {
	claims, issuedAt := maps.Clone(d.claims), cmp.Or(d.issuedAt, s.at.Unix())
	claims["iat"], claims["exp"] = strconv.AppendInt(nil, issuedAt, 10), strconv.AppendInt(nil, issuedAt+d.lifetime, 10)
	if claims["jti"] == nil {
		claims["jti"] = strconv.AppendQuote(nil, base64URL(s.random[:jtiBytes]))
	}
	// This cannot fail, because every value is valid JSON.
	payload, _ := json.Marshal(claims)
	header := fmt.Appendf(nil, `{"alg":%q,"typ":"JWT","kid":%q}`, d.algorithm, d.keyID)
	signingInput = []byte(base64URL(header) + "." + base64URL(payload))
	for _, name := range []string{"iss", "aud", "sub", "iat", "exp", "jti"} {
		delete(claims, name)
	}
	digest := sha256.Sum256(signingInput)
	return signingInput, contract.Numbered("sign_jwt", contract.Encode("JwtBody", contract.Fields{
		"algorithm": string(d.algorithm), "type": "JWT", "issuer": d.issuer, "audiences": d.audiences,
		"subject": d.subject, "issued_at": issuedAt, "expires_at": issuedAt + d.lifetime,
		"claims": slices.Sorted(maps.Keys(claims)), "digest": digest[:],
	}))
}

// thumbprint returns the RFC 7638 thumbprint of a P-256 or RSA key.
func thumbprint(p pin) string {
	var members []byte
	switch key := p.public.(type) {
	case *ecdsa.PublicKey:
		x, y := key.X.FillBytes(make([]byte, scalarBytes)), key.Y.FillBytes(make([]byte, scalarBytes))
		members = fmt.Appendf(nil, `{"crv":"P-256","kty":"EC","x":%q,"y":%q}`, base64URL(x), base64URL(y))
	case *rsa.PublicKey:
		exponent := big.NewInt(int64(key.E)).Bytes()
		members = fmt.Appendf(nil, `{"e":%q,"kty":"RSA","n":%q}`, base64URL(exponent), base64URL(key.N.Bytes()))
	}
	digest := sha256.Sum256(members)
	return base64URL(digest[:])
}

func base64URL(data []byte) string { return base64.RawURLEncoding.EncodeToString(data) }
