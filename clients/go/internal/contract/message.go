package contract

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// Message is a decoded message. An absent field reads as its default value.
type Message struct{ inner protoreflect.Message }

// Decode decodes the named message.
func Decode(name string, data []byte) (Message, error) {
	message := dynamicpb.NewMessage(find(name).(protoreflect.MessageDescriptor))
	return Message{message}, proto.Unmarshal(data, message)
}

func (m Message) get(name string) protoreflect.Value {
	return m.inner.Get(field(m.inner.Descriptor(), name))
}

func (m Message) Has(name string) bool        { return m.inner.Has(field(m.inner.Descriptor(), name)) }
func (m Message) Bool(name string) bool       { return m.get(name).Bool() }
func (m Message) Bytes(name string) []byte    { return m.get(name).Bytes() }
func (m Message) Enum(name string) int        { return int(m.get(name).Enum()) }
func (m Message) Message(name string) Message { return Message{m.get(name).Message()} }
func (m Message) Text(name string) string     { return m.get(name).String() }
func (m Message) Uint(name string) uint64     { return m.get(name).Uint() }

func (m Message) Messages(name string) []Message {
	return list(m.get(name), func(item protoreflect.Value) Message { return Message{item.Message()} })
}

func (m Message) Texts(name string) []string {
	return list(m.get(name), protoreflect.Value.String)
}

func (m Message) Uints(name string) []uint32 {
	return list(m.get(name), func(item protoreflect.Value) uint32 { return uint32(item.Uint()) })
}

func list[T any](value protoreflect.Value, convert func(protoreflect.Value) T) (items []T) {
	for index := range value.List().Len() {
		items = append(items, convert(value.List().Get(index)))
	}
	return items
}

// NumberedField returns a length-delimited field of a message that the descriptor set lacks. It returns nil if the
// message is malformed, or does not have the field exactly once.
func NumberedField(data []byte, wanted protowire.Number) (value []byte) {
	for len(data) > 0 {
		number, kind, length := protowire.ConsumeField(data)
		if length < 0 || number == wanted && (value != nil || kind != protowire.BytesType) {
			return nil
		}
		if number == wanted {
			_, _, tagLength := protowire.ConsumeTag(data)
			value, _ = protowire.ConsumeBytes(data[tagLength:])
		}
		data = data[length:]
	}
	return value
}
