package tigertally

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// The longest `kid` or `typ` that nodes accept.
const headerTextMaxBytes = 512

var (
	// The 20 bytes of a SHA-1 digest in canonical Base64url. Microsoft's libraries add padding.
	x5tForm = regexp.MustCompile(`^[\w-]{26}[AEIMQUYcgkosw048]=?$`)
	// encoding/json escapes more than the other SDKs do.
	escapeJSON = strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace
)

// JWTHeader has the members of a JWT's header that the caller can choose. An empty one gets its default.
type JWTHeader struct {
	// Kid defaults to the key's thumbprint (RFC 7638), and Typ to "JWT".
	Kid, Typ string
	// X5T is the SHA-1 digest of the key's certificate, in Base64url. By default it is omitted.
	X5T string
}

// WithJWTHeader sets the header for [Client.SignJWT].
func WithJWTHeader(header JWTHeader) Option { return func(o *options) { o.jwtHeader = header } }

// resolveJWTHeader applies the defaults to the options' header, and checks it.
func resolveJWTHeader(given []Option, thumbprint string) (JWTHeader, error) {
	o, _, err := resolve(given)
	if err != nil {
		return JWTHeader{}, err
	}
	h := o.jwtHeader
	h.Kid = cmp.Or(h.Kid, thumbprint)
	h.Typ = cmp.Or(h.Typ, "JWT")
	if max(len(h.Kid), len(h.Typ)) > headerTextMaxBytes || !isPlainText(h.Kid) || !isPlainText(h.Typ) {
		return h, usage("`kid` and `typ` must have 1 to %d bytes, with no control characters", headerTextMaxBytes)
	}
	if h.X5T != "" && !x5tForm.MatchString(h.X5T) {
		return h, usage("`x5t` must be the certificate's SHA-1 digest in Base64url, not in hex")
	}
	return h, nil
}

func (h JWTHeader) encode(algorithm Algorithm) []byte {
	text := fmt.Appendf(nil, `{"alg":"%s","typ":"%s","kid":"%s"`, algorithm, escapeJSON(h.Typ), escapeJSON(h.Kid))
	if h.X5T != "" {
		text = fmt.Appendf(text, `,"x5t":"%s"`, h.X5T)
	}
	return append(text, '}')
}
