//! The agent's OpenAPI file only adds to that of every release (`tests/compat/VERSION/agent-openapi.json`).
//!
//! The comparison knows which differences are safe for a caller. It reports all others.

use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::path::Path;

/// Keywords that are only for readers.
const PROSE: [&str; 5] = ["description", "summary", "example", "tags", "deprecated"];

/// Keywords that map names to definitions. They may get new names.
const MAPS: [&str; 7] = ["paths", "parameters", "properties", "responses", "headers", "content", "securitySchemes"];

const METHODS: [&str; 5] = ["get", "post", "put", "patch", "delete"];

/// A request's schema may come to allow more values, and a response's schema fewer.
#[derive(Clone, Copy, PartialEq)]
enum Direction {
    Request,
    Response,
}

fn read(file: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap()
}

/// Replaces references with their targets, and lists of parameters and of combined schemas with maps.
fn expand(value: &Value, document: &Value) -> Value {
    if let Some(reference) = value["$ref"].as_str() {
        return expand(document.pointer(reference.trim_start_matches('#')).unwrap(), document);
    }
    let member = |(key, member): (&String, &Value)| match expand(member, document) {
        Value::Array(list) if key == "parameters" => {
            (key.clone(), list.into_iter().map(|one| (format!("{} in {}", one["name"], one["in"]), one)).collect())
        }
        Value::Array(parts) if key == "allOf" => {
            (key.clone(), parts.into_iter().enumerate().map(|(index, part)| (index.to_string(), part)).collect())
        }
        expanded => (key.clone(), expanded),
    };
    match value {
        Value::Object(members) => Value::Object(members.iter().map(member).collect()),
        Value::Array(items) => items.iter().map(|item| expand(item, document)).collect(),
        other => other.clone(),
    }
}

fn breaking_changes(old: &Value, new: &Value) -> Vec<String> {
    let contract = |document: &Value| {
        json!({
            "paths": expand(&document["paths"], document),
            "security": document["security"],
            "securitySchemes": document["components"]["securitySchemes"],
        })
    };
    compare("", &contract(old), &contract(new), Direction::Request)
}

fn keys<'a>(old: &'a Value, new: &'a Value) -> BTreeSet<&'a str> {
    [old, new].into_iter().filter_map(Value::as_object).flat_map(Map::keys).map(String::as_str).collect()
}

fn compare(place: &str, old: &Value, new: &Value, direction: Direction) -> Vec<String> {
    if !old.is_object() || !new.is_object() {
        return vec![format!("{place} has changed or is missing")];
    }
    let mut changes = Vec::new();
    for keyword in keys(old, new) {
        let place = format!("{place}/{keyword}");
        let [old, new] = [old, new].map(|definition| &definition[keyword]);
        let direction = if keyword == "responses" { Direction::Response } else { direction };
        if MAPS.contains(&keyword) {
            changes.extend(compare_maps(&place, old, new, direction));
        } else if old != new && !is_safe(keyword, old, new, direction) {
            changes.extend(compare(&place, old, new, direction));
        }
    }
    changes
}

fn compare_maps(place: &str, old: &Value, new: &Value, direction: Direction) -> Vec<String> {
    let mut changes = Vec::new();
    for name in keys(old, new) {
        if !old[name].is_null() {
            changes.extend(compare(&format!("{place}/{name}"), &old[name], &new[name], direction));
        } else if direction == Direction::Request && new[name]["required"] == true {
            changes.push(format!("{place}/{name} is new and required"));
        }
    }
    changes
}

/// Whether callers keep working if a keyword changes its value. An absent keyword is null.
fn is_safe(keyword: &str, old: &Value, new: &Value, direction: Direction) -> bool {
    let (narrow, wide) = if direction == Direction::Request { (old, new) } else { (new, old) };
    let is_ordered = |low: &Value, high: &Value| low.as_f64().zip(high.as_f64()).is_some_and(|(low, high)| low <= high);
    let is_subset = |part: &Value, all: &Value| {
        part.as_array().zip(all.as_array()).is_some_and(|(part, all)| part.iter().all(|one| all.contains(one)))
    };
    match keyword {
        "maximum" | "maxLength" | "maxItems" | "maxProperties" => wide.is_null() || is_ordered(narrow, wide),
        "minimum" | "minLength" | "minItems" => wide.is_null() || is_ordered(wide, narrow),
        "required" => wide.is_null() || wide == false || is_subset(wide, narrow),
        "enum" | "oneOf" => wide.is_null() || is_subset(narrow, wide),
        "pattern" => wide.is_null(),
        "requestBody" => old.is_null() && new["required"] != true,
        "nullable" => wide == true,
        _ => PROSE.contains(&keyword) || (METHODS.contains(&keyword) && old.is_null()),
    }
}

#[test]
fn todays_api_only_adds_to_that_of_every_release() {
    let today = read(&tally_checkout::path("tools/agent/openapi.json"));
    let versions = std::fs::read_to_string(tally_checkout::path("tests/compat/versions")).unwrap();
    // Earlier releases have no agent.
    let versions: Vec<_> = versions.lines().skip_while(|version| *version != "0.3.0").collect();
    assert!(!versions.is_empty());
    for version in versions {
        let changes = breaking_changes(&recorded(version), &today);
        assert!(changes.is_empty(), "these changes break callers of {version}:\n{}", changes.join("\n"));
    }
}

fn recorded(version: &str) -> Value {
    let file = tally_checkout::path(format!("tests/compat/{version}/agent-openapi.json"));
    assert!(file.is_file(), "copy that release's tools/agent/openapi.json to {}", file.display());
    read(&file)
}

#[test]
fn comparison_tells_additions_from_breaking_changes() {
    let old = recorded("0.3.0");
    for (object, member, value, breaks) in [
        ("/paths", "/v1/later", json!({ "get": {} }), false),
        ("/paths", "/v1/payments", Value::Null, true),
        ("/paths/~1v1~1payments", "get", json!({}), false),
        ("/paths/~1v1~1payments", "post", Value::Null, true),
        ("/paths/~1v1~1payments/post", "summary", json!("Other words."), false),
        ("/paths/~1v1~1requests~1{id}~1cancel/post", "requestBody", json!({ "required": false }), false),
        ("/paths/~1v1~1requests~1{id}~1cancel/post", "requestBody", json!({ "required": true }), true),
        ("/components/parameters/IdempotencyKey", "required", json!(true), true),
        ("/components/parameters/IdempotencyKey/schema", "maxLength", json!(1), true),
        ("/components/parameters/IdempotencyKey/schema", "maxLength", json!(100_000), false),
        ("/components/schemas/DigestRequest", "required", json!(["digest", "note"]), true),
        ("/components/schemas/DigestRequest", "required", json!([]), false),
        ("/components/schemas/DigestRequest/properties", "later", json!({ "type": "string" }), false),
        ("/components/schemas/DigestRequest/properties", "note", Value::Null, true),
        ("/components/schemas/DigestRequest/properties/digest", "nullable", json!(true), false),
        ("/components/schemas/RevealRequest/properties/form", "enum", json!(["full"]), true),
        ("/components/schemas/Jwt", "required", json!([]), true),
        ("/components/schemas/Jwt/properties", "later", json!({ "type": "string" }), false),
        ("/components/schemas/Jwt/properties/token", "type", json!("integer"), true),
        ("/components/schemas/Jwt/properties/token", "nullable", json!(true), true),
    ] {
        let mut new = old.clone();
        new.pointer_mut(object).unwrap()[member] = value;
        let changes = breaking_changes(&old, &new);
        assert_eq!(!changes.is_empty(), breaks, "{object}/{member}: {changes:?}");
    }
}
