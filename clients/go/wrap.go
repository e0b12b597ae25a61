package tigertally

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"tigertally.example/tigertally/internal/contract"
)

const (
	// The start of wrapped data as text, and of the bytes that the text encodes.
	wrappedPrefix, wrappedMagic = "tally-wrap:v1:", "tlyw\x01"
	// The sizes of the data keys that nodes generate.
	dataKeyMinBytes, dataKeyMaxBytes = 16, 64
	// Nodes wrap no more than this.
	plaintextMaxBytes = 4096
	// The sizes of the header's fields after the KEK's name: its version, its ID and the length of the plaintext.
	versionBytes, kekIDBytes, lengthBytes = 4, 16, 2
)

// EncryptionContext holds up to 16 pairs to which wrapped data is bound. Unwrapping needs the same pairs. Nodes log
// them, so they must not be secret.
type EncryptionContext map[string]string

// Wrapped is data that a key-encryption key (KEK) has wrapped.
type Wrapped struct {
	RequestID, Rule string
	// Text is the value to store, in the form that `tally wrap` reads and writes.
	Text string
	// Version is the version of the KEK.
	Version uint32
}

// DataKey is a new data key, in plaintext and wrapped.
type DataKey struct {
	Plaintext Secret
	Wrapped   Wrapped
}

// GenerateDataKey has the HSM generate a key of 16 to 64 bytes, and wrap it with a KEK. An AES-256 key has 32.
func (c *Client) GenerateDataKey(
	ctx context.Context, kek string, pairs EncryptionContext, size int, opts ...Option,
) (*DataKey, error) {
	if size < dataKeyMinBytes || size > dataKeyMaxBytes {
		return nil, usage("a data key has %d to %d bytes", dataKeyMinBytes, dataKeyMaxBytes)
	}
	build := func(stamp) (_, _ contract.Fields) { return contract.Fields{"bytes": size, "plaintext": true}, nil }
	response, id, err := c.callKEK(ctx, "GenerateDataKey", actionGenerateDataKey, kek, pairs, build, opts)
	if err != nil {
		return nil, err
	}
	wrapped, err := checkWrapped(id, response, kek, size)
	if err != nil {
		return nil, err
	}
	if len(response.Bytes("plaintext")) != size {
		return nil, wrongAnswer(id, "the data key does not have %d bytes", size)
	}
	return &DataKey{NewSecret(response.Bytes("plaintext")), *wrapped}, nil
}

// Wrap wraps 1 to 4096 bytes with a KEK.
func (c *Client) Wrap(
	ctx context.Context, kek string, pairs EncryptionContext, plaintext Secret, opts ...Option,
) (*Wrapped, error) {
	data := plaintext.Bytes()
	if len(data) == 0 || len(data) > plaintextMaxBytes {
		return nil, usage("the plaintext must have 1 to %d bytes; encrypt larger data with a data key", plaintextMaxBytes)
	}
	build := func(s stamp) (_, _ contract.Fields) {
		digest := commitment("tally/v1/wrap-plaintext", s.random[:], data)
		return contract.Fields{"digest": digest}, contract.Fields{"salt": s.random[:], "plaintext": data}
	}
	response, id, err := c.callKEK(ctx, "Wrap", actionWrap, kek, pairs, build, opts)
	if err != nil {
		return nil, err
	}
	return checkWrapped(id, response, kek, len(data))
}

// Unwrap returns the plaintext of a [Wrapped.Text].
func (c *Client) Unwrap(
	ctx context.Context, kek string, pairs EncryptionContext, wrapped string, opts ...Option,
) (Secret, error) {
	blob, err := parseWrapped(wrapped, kek)
	if err != nil {
		return Secret{}, err
	}
	response, id, err := c.callKEK(ctx, "Unwrap", actionUnwrap, kek, pairs, blob.build, opts)
	if err != nil {
		return Secret{}, err
	}
	if len(response.Bytes("plaintext")) != blob.length || response.Uint("version") != uint64(blob.version) {
		return Secret{}, wrongAnswer(id, "the plaintext does not have the length and KEK version of the wrapped data")
	}
	return NewSecret(response.Bytes("plaintext")), nil
}

// Rewrap wraps the plaintext of a [Wrapped.Text] with the newest version of its KEK, without returning the plaintext.
func (c *Client) Rewrap(
	ctx context.Context, kek string, pairs EncryptionContext, wrapped string, opts ...Option,
) (*Wrapped, error) {
	blob, err := parseWrapped(wrapped, kek)
	if err != nil {
		return nil, err
	}
	response, id, err := c.callKEK(ctx, "Rewrap", actionRewrap, kek, pairs, blob.build, opts)
	if err != nil {
		return nil, err
	}
	return checkWrapped(id, response, kek, blob.length)
}

// callKEK submits a call of KeyWrapService. buildSpec returns the call's own fields of WrapSpecBody.
func (c *Client) callKEK(
	ctx context.Context, method string, action int, kek string, pairs EncryptionContext,
	buildSpec func(stamp) (spec, beside contract.Fields), opts []Option,
) (contract.Message, string, error) {
	var sorted []contract.Fields
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		if !isPlainText(name) || !isPlainText(pairs[name]) {
			return contract.Message{}, "", usage("the encryption context must be UTF-8, with no control characters")
		}
		sorted = append(sorted, contract.Fields{"key": name, "value": pairs[name]})
	}
	build := func(s stamp) (_, _ contract.Fields) {
		spec, beside := buildSpec(s)
		spec["context"], spec["call"] = sorted, action
		content := contract.Encode("WrapSpecBody", spec)
		return contract.Fields{"action": action, "kind": kindWrapSpec, "purpose": purposeWrap, "content": content}, beside
	}
	r := rpc{service: "KeyWrapService", method: method, timeouts: signTimeouts, key: kek}
	return c.submit(ctx, intent{r, build}, opts)
}

// blob is wrapped data with its parsed header.
type blob struct {
	data    []byte
	kek     string
	version uint32
	// The length of the plaintext.
	length int
}

func parseBlob(data []byte) (b blob, ok bool) {
	rest, ok := bytes.CutPrefix(data, []byte(wrappedMagic))
	if !ok || len(rest) == 0 || len(rest) <= 1+int(rest[0])+versionBytes+kekIDBytes+lengthBytes {
		return b, false
	}
	nameEnd := 1 + int(rest[0])
	length := binary.BigEndian.Uint16(rest[nameEnd+versionBytes+kekIDBytes:])
	return blob{data, string(rest[1:nameEnd]), binary.BigEndian.Uint32(rest[nameEnd:]), int(length)}, true
}

func parseWrapped(text, kek string) (blob, error) {
	encoded, hasPrefix := strings.CutPrefix(strings.TrimSpace(strings.TrimPrefix(text, "\ufeff")), wrappedPrefix)
	data, err := base64.RawURLEncoding.DecodeString(encoded)
	b, ok := parseBlob(data)
	if !hasPrefix || err != nil || !ok {
		return b, usage("the text is not wrapped data, which is one line that begins with `%s`", wrappedPrefix)
	}
	if b.kek != kek {
		return b, usage("the data was wrapped with the KEK %q, not with %q", b.kek, kek)
	}
	return b, nil
}

func (b blob) build(stamp) (spec, beside contract.Fields) {
	digest := sha256.Sum256(b.data)
	return contract.Fields{"digest": digest[:]}, contract.Fields{"wrapped": b.data}
}

func checkWrapped(id string, response contract.Message, kek string, length int) (*Wrapped, error) {
	b, ok := parseBlob(response.Bytes("wrapped"))
	if !ok || b.kek != kek || b.length != length || uint64(b.version) != response.Uint("version") {
		return nil, wrongAnswer(id, "the result is not %d bytes wrapped with the KEK %s", length, kek)
	}
	return &Wrapped{id, response.Text("rule"), wrappedPrefix + base64URL(b.data), b.version}, nil
}
