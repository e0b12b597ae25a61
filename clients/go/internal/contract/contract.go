// Package contract encodes and decodes the messages of the gRPC API by name, from its descriptor set.
//
// Unlike generated code, this registers nothing globally, and no message has a String method that could show a secret.
// An unknown message or field name is a bug in the SDK, and panics.
package contract

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// `cargo xtask codegen` writes these files.
var (
	//go:embed generated/tally.bin
	descriptorSet []byte
	//go:embed generated/reasons.json
	reasonsJSON []byte
	//go:embed generated/card-ranges.json
	cardRangesJSON []byte
)

var files = sync.OnceValue(func() *protoregistry.Files {
	var set descriptorpb.FileDescriptorSet
	must(0, proto.Unmarshal(descriptorSet, &set))
	return must(protodesc.NewFiles(&set))
})

var reasons = sync.OnceValue(func() (table map[string][2]any) {
	must(0, json.Unmarshal(reasonsJSON, &table))
	return table
})

// CardRanges returns the card brands' ranges of six-digit prefixes and of lengths. The first match of a prefix counts.
var CardRanges = sync.OnceValue(func() (table [][4]int) {
	must(0, json.Unmarshal(cardRangesJSON, &table))
	return table
})

func must[T any](value T, err error) T {
	if err != nil {
		panic(fmt.Sprintf("tigertally: the embedded contract does not match the SDK: %v", err))
	}
	return value
}

func find(name string) protoreflect.Descriptor {
	return must(files().FindDescriptorByName(protoreflect.FullName("tally.v1." + name)))
}

// Reason returns the class of an error code, and whether clients retry after it. The class of an unknown code is empty.
func Reason(code string) (class string, isRetried bool) {
	row := reasons()[code]
	class, _ = row[0].(string)
	isRetried, _ = row[1].(bool)
	return class, isRetried
}

// Enum returns the number of an enum value, such as INTENT_ACTION_SIGN, or 0 if there is none.
func Enum(name string) int {
	found, _ := files().FindDescriptorByName(protoreflect.FullName("tally.v1." + name))
	if value, ok := found.(protoreflect.EnumValueDescriptor); ok {
		return int(value.Number())
	}
	return 0
}

// Fields holds the values of a message by field name. A value is a string, a byte slice, a boolean, an integer, or a
// slice of these. A nested message is given as Fields, or already encoded.
type Fields map[string]any

// Encode encodes a message canonically, as nodes require of everything that a client signs: fields in ascending order,
// default values omitted, and numbers packed. The protobuf library does not promise that order.
func Encode(name string, fields Fields) []byte {
	return encode(find(name).(protoreflect.MessageDescriptor), fields)
}

func encode(message protoreflect.MessageDescriptor, fields Fields) (out []byte) {
	byNumber := func(a, b string) int { return cmp.Compare(field(message, a).Number(), field(message, b).Number()) }
	for _, name := range slices.SortedFunc(maps.Keys(fields), byNumber) {
		field, value := field(message, name), fields[name]
		if !field.IsList() {
			out = appendField(out, field.Number(), nested(field, value), field.HasPresence())
			continue
		}
		var packed []byte
		for _, item := range reflect.ValueOf(value).Seq2() {
			if field.IsPacked() {
				packed = protowire.AppendVarint(packed, item.Uint())
			} else {
				out = appendField(out, field.Number(), nested(field, item.Interface()), true)
			}
		}
		out = appendField(out, field.Number(), packed, false)
	}
	return out
}

func field(message protoreflect.MessageDescriptor, name string) protoreflect.FieldDescriptor {
	found := message.Fields().ByName(protoreflect.Name(name))
	if found == nil {
		must(0, fmt.Errorf("%s has no field %s", message.Name(), name))
	}
	return found
}

func nested(field protoreflect.FieldDescriptor, value any) any {
	if fields, ok := value.(Fields); ok {
		return encode(field.Message(), fields)
	}
	return value
}

// Numbered canonically encodes fields 1, 2, 3... of a message of tally.formats.v1, which the descriptor set lacks.
func Numbered(values ...any) (out []byte) {
	for index, value := range values {
		out = appendField(out, protowire.Number(index+1), value, false)
	}
	return out
}

func appendField(out []byte, number protowire.Number, value any, keepsDefault bool) []byte {
	var varint uint64
	switch value := value.(type) {
	case string:
		return appendField(out, number, []byte(value), keepsDefault)
	case []byte:
		if len(value) == 0 && !keepsDefault {
			return out
		}
		return protowire.AppendBytes(protowire.AppendTag(out, number, protowire.BytesType), value)
	case bool:
		varint = protowire.EncodeBool(value)
	default:
		varint = reflect.ValueOf(value).Convert(reflect.TypeFor[uint64]()).Uint()
	}
	if varint == 0 && !keepsDefault {
		return out
	}
	return protowire.AppendVarint(protowire.AppendTag(out, number, protowire.VarintType), varint)
}

// Codec is a gRPC codec for messages that are already encoded. It sends a []byte, and receives into a *[]byte.
type Codec struct{}

func (Codec) Name() string { return "proto" }

func (Codec) Marshal(message any) ([]byte, error) { return message.([]byte), nil }

func (Codec) Unmarshal(data []byte, message any) error {
	*message.(*[]byte) = slices.Clone(data)
	return nil
}
