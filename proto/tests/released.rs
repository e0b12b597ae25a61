//! Checks that the protobuf contract is backward compatible with each release's `tests/compat/<version>/tally.bin`.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

use prost::Message as _;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet, MethodDescriptorProto,
};
use std::collections::BTreeSet;
use tally_proto::FILE_DESCRIPTOR_SET;

/// One line for each element of the contract, with all of its properties that must not change.
type Facts = BTreeSet<String>;

fn facts(set: &FileDescriptorSet) -> Facts {
    let mut facts = Facts::new();
    for file in &set.file {
        let package = file.package();
        file.message_type.iter().for_each(|one| message(&mut facts, package, one));
        file.enum_type.iter().for_each(|one| enumeration(&mut facts, package, one));
        for service in &file.service {
            service.method.iter().for_each(|m| {
                facts.insert(method(&format!("{package}.{}", service.name()), m));
            });
        }
    }
    facts
}

fn message(facts: &mut Facts, parent: &str, one: &DescriptorProto) {
    let name = format!("{parent}.{}", one.name());
    facts.insert(format!("message {name}"));
    for f in &one.field {
        let oneof = f.oneof_index.and_then(|at| one.oneof_decl.get(usize::try_from(at).ok()?)).map(|o| o.name());
        facts.insert(field(&name, f, oneof.unwrap_or("-")));
    }
    // A retired field number may still occur in stored files.
    facts.extend(one.reserved_range.iter().map(|r| format!("{name} reserves {} to {}", r.start(), r.end())));
    facts.extend(one.reserved_name.iter().map(|reserved| format!("{name} reserves {reserved}")));
    one.nested_type.iter().for_each(|nested| message(facts, &name, nested));
    one.enum_type.iter().for_each(|nested| enumeration(facts, &name, nested));
}

fn field(message: &str, f: &FieldDescriptorProto, oneof: &str) -> String {
    let packed = f.options.as_ref().and_then(|o| o.packed);
    format!(
        "{message} field {} {}: {:?} {:?} {} in {oneof}, JSON {}, optional {}, packed {packed:?}",
        f.number(),
        f.name(),
        f.label(),
        f.r#type(),
        f.type_name(),
        f.json_name(),
        f.proto3_optional(),
    )
}

fn enumeration(facts: &mut Facts, parent: &str, one: &EnumDescriptorProto) {
    let name = format!("{parent}.{}", one.name());
    facts.extend(one.value.iter().map(|value| format!("{name} value {} {}", value.number(), value.name())));
    facts.extend(one.reserved_range.iter().map(|r| format!("{name} reserves {} to {}", r.start(), r.end())));
    facts.extend(one.reserved_name.iter().map(|reserved| format!("{name} reserves {reserved}")));
}

fn method(service: &str, m: &MethodDescriptorProto) -> String {
    let streams = (m.client_streaming(), m.server_streaming());
    let idempotency = m.options.as_ref().map(|o| o.idempotency_level());
    format!("{service}/{} {} -> {}, streams {streams:?}, {idempotency:?}", m.name(), m.input_type(), m.output_type())
}

/// The recorded releases, oldest first.
const VERSIONS: &str = include_str!("../../tests/compat/versions");

fn contract(version: &str) -> FileDescriptorSet {
    let bytes = std::fs::read(tally_checkout::path(format!("tests/compat/{version}/tally.bin"))).unwrap();
    FileDescriptorSet::decode(&bytes[..]).unwrap()
}

fn newest() -> FileDescriptorSet {
    contract(VERSIONS.lines().next_back().unwrap())
}

#[test]
fn released_contract_has_no_breaking_changes() {
    let today = facts(&FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).unwrap());
    for version in VERSIONS.lines() {
        let released = facts(&contract(version));
        assert!(released.len() > 900, "{version}: {}", released.len());
        let broken: Vec<_> = released.difference(&today).collect();
        assert!(broken.is_empty(), "programs of {version} need these (docs/reference/compatibility.md): {broken:#?}");
    }
}

/// Fields of signed bodies that the newest release does not know, such as `"tally.v1.IntentBody field 19"`. A node
/// refuses a signed body with an unknown field, so a new field may be written only under an edition that every node
/// reads.
const NEW_IN_SIGNED_BODIES: &[&str] = &[];

#[test]
fn signed_bodies_have_the_fields_that_nodes_of_the_release_know() {
    let in_bodies = |facts: Facts| -> Facts {
        let is_body = |fact: &String| fact.split(' ').next().is_some_and(|name| name.ends_with("Body"));
        facts.into_iter().filter(|fact| is_body(fact) && fact.contains(" field ")).collect()
    };
    let today = in_bodies(facts(&FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).unwrap()));
    let released = in_bodies(facts(&newest()));
    assert!(released.len() > 50, "{}", released.len());
    let new: Vec<_> = today.difference(&released).collect();
    let named = |fact: &&&String| !NEW_IN_SIGNED_BODIES.iter().any(|known| fact.starts_with(known));
    let unnamed: Vec<_> = new.iter().filter(named).collect();
    assert!(unnamed.is_empty(), "nodes of the last release refuse bodies with these: {unnamed:#?}");
}

#[test]
fn each_kind_of_breaking_change_is_detected() {
    type Change = fn(&mut FileDescriptorSet);
    fn field_of(set: &mut FileDescriptorSet) -> &mut FieldDescriptorProto {
        let messages = set.file.iter_mut().flat_map(|file| &mut file.message_type);
        messages.flat_map(|message| &mut message.field).find(|f| f.name() == "rule").unwrap()
    }
    fn method_of(set: &mut FileDescriptorSet) -> &mut MethodDescriptorProto {
        set.file.iter_mut().flat_map(|file| &mut file.service).flat_map(|s| &mut s.method).next().unwrap()
    }
    let changes: [Change; 11] = [
        |set| field_of(set).name = Some("law".into()),
        |set| field_of(set).number = Some(99),
        |set| field_of(set).set_type(prost_types::field_descriptor_proto::Type::Bytes),
        |set| field_of(set).set_label(prost_types::field_descriptor_proto::Label::Repeated),
        |set| field_of(set).json_name = Some("law".into()),
        |set| field_of(set).proto3_optional = Some(true),
        |set| method_of(set).server_streaming = Some(!method_of(set).server_streaming()),
        |set| method_of(set).output_type = Some(".tally.v1.SignRequest2".into()),
        |set| set.file.iter_mut().flat_map(|file| &mut file.enum_type).next().unwrap().value[1].name = Some("X".into()),
        |set| set.file.iter_mut().for_each(|file| file.package = Some("tally.v2".into())),
        |set| set.file.iter_mut().for_each(|file| drop(file.message_type.pop())),
    ];
    let released = newest();
    let before = facts(&released);
    for (n, change) in changes.into_iter().enumerate() {
        let mut changed = released.clone();
        change(&mut changed);
        assert!(before.difference(&facts(&changed)).next().is_some(), "change {n}");
    }
}
