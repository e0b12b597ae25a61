//! Translates between gRPC messages and the JSON API's bodies. A field stands for the member of the same name.
//!
//! A field `NAME_json` holds the member `NAME` as JSON text. Bytes are hex or Base64, as the JSON API has them.

use super::body::{Body, invalid_member};
use crate::bodies;
use crate::problem::Problem;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyper::body::Bytes;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value as Field};
use serde_json::Value;
use tally_domain::UnixMillis;
use zeroize::{Zeroize as _, Zeroizing};

/// Maximum number of fields in a message, counting each item of a list. A field of two bytes takes 64 when it is decoded.
const FIELDS_MAX: usize = 4096;

const JSON_SUFFIX: &str = "_json";

/// The fields of a request that have not been read yet.
pub(super) struct Arguments(DynamicMessage);

impl Arguments {
    pub(super) fn decode(descriptor: MessageDescriptor, bytes: Bytes) -> Result<Self, Problem> {
        // The decoder's errors name fields, and never repeat a value.
        let malformed = |cause| Problem::invalid(format!("the message is not a {}: {cause}", descriptor.name()));
        let mut rest = bytes.as_ref();
        for count in 1.. {
            if rest.is_empty() {
                break;
            }
            let (number, wire_type) = decode_key(&mut rest).map_err(malformed)?;
            // Ignoring a field of a later release, such as another `path`, would change what is signed.
            if descriptor.get_field(number).is_none() {
                return Err(Problem::invalid(format!("{} has no field {number} in this agent", descriptor.name())));
            }
            if count > FIELDS_MAX {
                return Err(Problem::invalid(format!("the message has more than {FIELDS_MAX} fields and items")));
            }
            skip_field(wire_type, number, &mut rest, DecodeContext::default()).map_err(malformed)?;
        }
        DynamicMessage::decode(descriptor.clone(), bytes).map(Self).map_err(malformed)
    }

    /// An empty string counts as absent, unless the field is `optional`.
    pub(super) fn take_text(&mut self, name: &str) -> Option<String> {
        match self.0.take_field_by_name(name)? {
            Field::String(text) => Some(text),
            _ => None,
        }
    }

    pub(super) fn into_body(mut self) -> Result<Body, Problem> {
        let mut body = Body::default();
        for (field, value) in self.0.take_fields() {
            if let (Some(name), Field::String(text)) = (field.name().strip_suffix(JSON_SUFFIX), &value) {
                bodies::check_values(text.as_bytes())?;
                let object = Body::parse(text.as_bytes());
                let not_an_object = |problem: Problem| problem.detail.replacen("the body", "the text", 1);
                body.insert_object(name, object.map_err(|cause| invalid_member(field.name(), not_an_object(cause)))?);
            } else {
                let member = to_member(&field, value).ok_or_else(|| invalid_member(field.name(), "unknown value"))?;
                body.insert(if field.name() == "message" { "message_base64" } else { field.name() }, member);
            }
        }
        Ok(body)
    }
}

impl Drop for Arguments {
    /// A call that is refused early still holds its card.
    fn drop(&mut self) {
        for (_, value) in self.0.fields_mut() {
            value.as_string_mut().into_iter().for_each(String::zeroize);
        }
    }
}

fn to_member(field: &FieldDescriptor, value: Field) -> Option<Value> {
    Some(match value {
        Field::Bool(flag) => flag.into(),
        Field::U32(number) => number.into(),
        Field::U64(number) => number.into(),
        Field::String(text) => text.into(),
        Field::Bytes(bytes) if is_base64(field) => BASE64_STANDARD.encode(bytes).into(),
        Field::Bytes(bytes) => hex::encode(bytes).into(),
        Field::EnumNumber(number) => {
            let value = field.kind().as_enum()?.get_value(number)?;
            value.name().strip_prefix("CARD_FORM_")?.to_lowercase().replace('_', "-").into()
        }
        Field::Message(timestamp) => to_time(&timestamp)?.to_string().into(),
        Field::List(items) => items.into_iter().map(|item| to_member(field, item)).collect::<Option<_>>()?,
        Field::Map(pairs) => {
            let pair = |(key, value): (MapKey, _)| Some((key.as_str()?.to_owned(), to_member(field, value)?));
            Value::Object(pairs.into_iter().map(pair).collect::<Option<_>>()?)
        }
        Field::I32(_) | Field::I64(_) | Field::F32(_) | Field::F64(_) => return None,
    })
}

fn to_time(timestamp: &DynamicMessage) -> Option<UnixMillis> {
    let seconds = u64::try_from(timestamp.get_field_by_name("seconds")?.as_i64()?).ok()?;
    let millis = u64::try_from(timestamp.get_field_by_name("nanos")?.as_i32()?).ok()? / 1_000_000;
    let is_valid = millis < 1_000 && timestamp.unknown_fields().next().is_none();
    Some(UnixMillis(seconds.checked_mul(1_000)?).plus(millis)).filter(|_| is_valid)
}

pub(super) fn from_result(descriptor: MessageDescriptor, mut result: Value) -> Result<DynamicMessage, Problem> {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        let name = field.name().trim_end_matches(JSON_SUFFIX);
        let member = match result.get_mut(name).map(Value::take) {
            None | Some(Value::Null) => continue,
            Some(member) if name == field.name() => member,
            Some(member) => member.to_string().into(),
        };
        let is_set = to_field(&field, member).is_some_and(|value| message.try_set_field(&field, value).is_ok());
        if !is_set {
            return Err(Problem::agent_fault(format!("the result's `{name}` does not fit its field")));
        }
    }
    Ok(message)
}

fn to_field(field: &FieldDescriptor, member: Value) -> Option<Field> {
    Some(match (member, field.kind()) {
        (Value::Bool(flag), _) => Field::Bool(flag),
        (Value::Number(number), Kind::Uint32) => Field::U32(number.as_u64()?.try_into().ok()?),
        (Value::Number(number), _) => Field::U64(number.as_u64()?),
        (Value::String(text), Kind::Bytes) => {
            let text = Zeroizing::new(text);
            let digits = text.strip_prefix("0x").unwrap_or(&text);
            let bytes = if is_base64(field) { BASE64_STANDARD.decode(&*text).ok() } else { hex::decode(digits).ok() };
            Field::Bytes(Bytes::from_owner(Zeroizing::new(bytes?)))
        }
        (Value::String(text), Kind::Enum(values)) => {
            Field::EnumNumber(values.get_value_by_name(&format!("REQUEST_STATE_{}", text.to_uppercase()))?.number())
        }
        (Value::String(text), _) => Field::String(text),
        (Value::Array(items), _) => {
            Field::List(items.into_iter().map(|item| to_field(field, item)).collect::<Option<_>>()?)
        }
        (Value::Object(pairs), _) => {
            let pair = |(key, value)| Some((MapKey::String(key), to_field(field, value)?));
            Field::Map(pairs.into_iter().map(pair).collect::<Option<_>>()?)
        }
        (Value::Null, _) => return None,
    })
}

fn is_base64(field: &FieldDescriptor) -> bool {
    matches!(field.name(), "message" | "plaintext" | "psbt") || field.parent_message().name().starts_with("SignSolana")
}
