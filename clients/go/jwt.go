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

// The algorithms, for [P256], [P384], RSA PKCS#1 and RSA PSS keys.
const (
	ES256 Algorithm = "ES256"
	ES384 Algorithm = "ES384"
	RS256 Algorithm = "RS256"
	PS256 Algorithm = "PS256"
)

var algorithmSchemes = map[Algorithm][]Scheme{ES256: {P256}, ES384: {P384}, RS256: pkcs1Schemes, PS256: pssSchemes}

// JWT is a signed JSON Web Token.
type JWT struct {
	RequestID, Rule string
	Token           Secret
}

// SignJWT signs a JWT with a key of the purpose jwt. The claims are any value that encodes as a JSON object.
//
// It adds `exp`, and a header that [WithJWTHeader] can change. It also adds `iat` and a random `jti`, unless the
// claims have them. An auditor who can guess your own `jti` and your other claims can rebuild the token.
func (c *Client) SignJWT(
	ctx context.Context, key Key, algorithm Algorithm, claims any, lifetime time.Duration, opts ...Option,
) (*JWT, error) {
	pin, err := key.pin()
	if err != nil {
		return nil, err
	}
	if !pin.mayBeAny(algorithmSchemes[algorithm]...) || len(key.Path) > 0 {
		return nil, usage("the algorithm %q does not fit the key %s: ES256 needs P-256, ES384 P-384, "+
			"RS256 RSA with PKCS#1 and PS256 RSA with PSS, without a path", algorithm, key.Name)
	}
	pin.schemes = algorithmSchemes[algorithm]
	header, err := resolveJWTHeader(opts, thumbprint(pin))
	if err != nil {
		return nil, err
	}
	draft, err := newJWTDraft(algorithm, header, claims, lifetime)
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
	header          JWTHeader
	claims          map[string]json.RawMessage
	issuer, subject string
	audiences       []string
	// In seconds. issuedAt is 0 unless the caller has set it.
	issuedAt, lifetime int64
}

func newJWTDraft(algorithm Algorithm, header JWTHeader, claims any, lifetime time.Duration) (*jwtDraft, error) {
	d := &jwtDraft{algorithm: algorithm, header: header, lifetime: int64(lifetime / time.Second)}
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
	header := d.header.encode(d.algorithm)
	signingInput = []byte(base64URL(header) + "." + base64URL(payload))
	for _, name := range []string{"iss", "aud", "sub", "iat", "exp", "jti"} {
		delete(claims, name)
	}
	digest := pin{schemes: algorithmSchemes[d.algorithm]}.signingInput(signingInput)
	return signingInput, contract.Numbered("sign_jwt", contract.Encode("JwtBody", contract.Fields{
		"algorithm": string(d.algorithm), "type": d.header.Typ, "issuer": d.issuer, "audiences": d.audiences,
		"subject": d.subject, "issued_at": issuedAt, "expires_at": issuedAt + d.lifetime,
		"claims": slices.Sorted(maps.Keys(claims)), "digest": digest,
	}))
}

// thumbprint returns the RFC 7638 thumbprint of a P-256, P-384 or RSA key.
func thumbprint(p pin) string {
	var members []byte
	switch key := p.public.(type) {
	case *ecdsa.PublicKey:
		x, y := key.X.FillBytes(make([]byte, curveBytes(key))), key.Y.FillBytes(make([]byte, curveBytes(key)))
		members = fmt.Appendf(nil, `{"crv":%q,"kty":"EC","x":%q,"y":%q}`, key.Params().Name, base64URL(x), base64URL(y))
	case *rsa.PublicKey:
		exponent := big.NewInt(int64(key.E)).Bytes()
		members = fmt.Appendf(nil, `{"e":%q,"kty":"RSA","n":%q}`, base64URL(exponent), base64URL(key.N.Bytes()))
	}
	digest := sha256.Sum256(members)
	return base64URL(digest[:])
}

func base64URL(data []byte) string { return base64.RawURLEncoding.EncodeToString(data) }
