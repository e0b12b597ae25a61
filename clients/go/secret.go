package tigertally

import (
	"fmt"
	"io"
)

const redacted = "[redacted]"

// Secret holds a data key, a card number, a live JWT or a private key. Formatting it, logging it or encoding it as JSON
// gives "[redacted]". The zero value is empty.
type Secret struct {
	// Reflection cannot look into a closure, so the value stays hidden even inside an unexported field.
	value func() []byte
}

// NewSecret wraps a value. It does not copy a byte slice, so the caller can clear it afterwards.
func NewSecret[T string | []byte](value T) Secret {
	data := []byte(value)
	return Secret{func() []byte { return data }}
}

// Bytes returns the value itself, not a copy.
func (s Secret) Bytes() []byte {
	if s.value == nil {
		return nil
	}
	return s.value()
}

// Text returns the value as a string.
func (s Secret) Text() string { return string(s.Bytes()) }

// Format implements [fmt.Formatter].
func (Secret) Format(state fmt.State, _ rune) { io.WriteString(state, redacted) }

// MarshalText implements [encoding.TextMarshaler], which JSON and log/slog use.
func (Secret) MarshalText() ([]byte, error) { return []byte(redacted), nil }
