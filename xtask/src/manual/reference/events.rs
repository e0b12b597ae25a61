//! The fields of each event type, from the JSON Schema of events.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{link, table};

/// Renders the envelope, the event types, and the definitions that they share.
pub fn render(schema: &str) -> anyhow::Result<String> {
    let schema: Value = schema.parse()?;
    let mut types = String::new();
    let mut shared = String::new();
    for (name, definition) in members(&schema, "$defs") {
        // An event type is named FAMILY.NAME.
        let text = if name.contains('.') { &mut types } else { &mut shared };
        let base = reference_link(definition).map(|base| format!("Includes the fields of {base}.\n\n"));
        *text += &format!("### {name}\n\n{}{}", base.unwrap_or_default(), fields(definition));
    }
    Ok(format!("## Envelope\n\n{}## Event types\n\n{types}## Shared definitions\n\n{shared}", fields(&schema)))
}

fn fields(object: &Value) -> String {
    table(["field", "type", "always present", "description"], rows(object, ""))
}

fn rows(object: &Value, prefix: &str) -> Vec<[String; 4]> {
    let required = object.get("required").and_then(Value::as_array);
    let mut all = Vec::new();
    for (name, field) in members(object, "properties") {
        let present = if required.is_some_and(|names| names.iter().any(|required_name| required_name == name)) {
            "yes"
        } else {
            "no"
        };
        let description = field.get("description").and_then(Value::as_str).unwrap_or_default();
        all.push([format!("`{prefix}{name}`"), type_name(field), present.to_owned(), description.to_owned()]);
        all.extend(rows(field, &format!("{prefix}{name}.")));
    }
    all
}

fn type_name(field: &Value) -> String {
    if let Some(items) = field.get("items") {
        format!("array of {}", type_name(items))
    } else if let Some(values) = field.get("enum").and_then(Value::as_array) {
        values.iter().map(|value| format!("`{value}`")).collect::<Vec<_>>().join(", ")
    } else if let Some(value) = field.get("const") {
        format!("`{value}`")
    } else {
        let name = field.get("format").or(field.get("type")).and_then(Value::as_str);
        reference_link(field).unwrap_or_else(|| name.unwrap_or("any").to_owned())
    }
}

fn reference_link(schema: &Value) -> Option<String> {
    schema.get("$ref")?.as_str()?.strip_prefix("#/$defs/").map(link)
}

/// Sorted here, because the order of serde_json's maps depends on the features that other crates enable.
fn members<'a>(schema: &'a Value, key: &str) -> BTreeMap<&'a String, &'a Value> {
    schema.get(key).and_then(Value::as_object).into_iter().flatten().collect()
}
