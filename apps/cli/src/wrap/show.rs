//! Formats KEKs and the results of their operations, as text and as JSON.
//!
//! A check value is a short fingerprint of a KEK version's key.

use super::text;
use serde_json::{Value, json};
use std::path::Path;
use tally_cli_support::formatting::utc;
use tally_cli_support::output::{CommandOutput, field};
use tally_client::{ChangedKek, CreatedKek, KekInfo, KekVersionInfo, SignedIntent, Unwrapped, Wrapped, WrappedBy};
use tally_domain::{KeyName, UnixMillis};

/// Reports a wrap. If `out` is a file, the report names it. If `out` is `-`, only the wrapped data is printed. Without
/// `out`, the report includes the wrapped data.
pub fn wrap_result(
    kek: &KeyName,
    intent: &SignedIntent,
    wrapped: &Wrapped,
    out: Option<&Path>,
    plaintext: Option<&Path>,
) -> CommandOutput {
    let blob = text::encode_blob(&wrapped.blob);
    let mut document = verdict_json(kek, intent, &wrapped.by);
    let mut lines = verdict_lines(kek, intent, &wrapped.by);
    match out {
        Some(path) if !text::is_stdout(path) => lines.push(field("wrapped", path.display())),
        _ => lines.push(field("wrapped", &blob)),
    }
    lines.extend(plaintext.map(|path| field("plaintext", path.display())));
    if let Value::Object(members) = &mut document {
        members.insert("wrapped".into(), blob.clone().into());
        members.insert("out".into(), json!(out));
        members.insert("plaintext_out".into(), json!(plaintext));
    }
    let text = match (out, plaintext) {
        (Some(path), _) if text::is_stdout(path) => blob,
        // Standard output is reserved for the plaintext key.
        (_, Some(path)) if text::is_stdout(path) => String::new(),
        _ => lines.join("\n"),
    };
    CommandOutput::success(text, document)
}

/// Reports an unwrap. The plaintext has already been written, and is not shown.
pub fn unwrap_result(kek: &KeyName, intent: &SignedIntent, unwrapped: &Unwrapped, out: &Path) -> CommandOutput {
    let mut document = verdict_json(kek, intent, &unwrapped.by);
    if let Value::Object(members) = &mut document {
        members.insert("bytes".into(), unwrapped.plaintext.len().into());
        members.insert("plaintext_out".into(), json!(out));
    }
    if text::is_stdout(out) {
        return CommandOutput::success("", document);
    }
    let mut lines = verdict_lines(kek, intent, &unwrapped.by);
    lines.push(field("plaintext", format!("{} bytes in {}", unwrapped.plaintext.len(), out.display())));
    CommandOutput::success(lines.join("\n"), document)
}

pub fn render_created(intent: &SignedIntent, created: &CreatedKek) -> CommandOutput {
    let text = format!("PERMITTED by rule {}\n{}", created.rule, kek_text(&created.kek));
    let document = with_verdict(json!(created.kek), intent, &created.rule);
    CommandOutput::success(text, document)
}

/// Reports a KEK version that was created or whose state changed.
pub fn render_changed(kek: &KeyName, intent: &SignedIntent, changed: &ChangedKek) -> CommandOutput {
    let lines = [
        format!("PERMITTED by rule {}", changed.rule),
        field("request", intent.request_id()),
        field("KEK", kek),
        field("version", state(&changed.version)),
    ];
    let mut document = json!({ "kek": kek.as_str(), "version": changed.version });
    // The response to a change does not include the wrap count.
    if let Some(Value::Object(members)) = document.get_mut("version") {
        members.remove("wraps");
    }
    CommandOutput::success(lines.join("\n"), with_verdict(document, intent, &changed.rule))
}

/// Reports which version would be destroyed, and when.
pub fn destruction_plan(kek: &KeyName, v: &KekVersionInfo, destroy_time: UnixMillis) -> CommandOutput {
    let lines = [
        format!("would destroy version {} of {kek}", v.number),
        field("now", line(v)),
        field(
            "destroyed",
            format!("{}, unless the node requires a longer delay (24 hours by default)", utc(destroy_time)),
        ),
        field("wrapped", format!("{} items, which could not be unwrapped afterwards", v.wraps)),
    ];
    let document = json!({ "dry_run": true, "kek": kek.as_str(), "version": v, "destroy_at": utc(destroy_time) });
    CommandOutput::success(lines.join("\n"), document)
}

pub fn kek(k: &KekInfo) -> CommandOutput {
    CommandOutput::success(kek_text(k), json!(k))
}

/// Lists KEKs, one per line.
pub fn list(keks: &[KekInfo]) -> CommandOutput {
    let line = |k: &KekInfo| {
        let newest = k.versions.last().map(|v| format!("version {} {}", v.number, v.state));
        let name = k.name.as_str();
        let home = k.home.as_str();
        format!("{name:<16} HSM of {home:<12} {:<8} {}", k.state, newest.unwrap_or_default()).trim_end().to_owned()
    };
    let lines: Vec<_> = keks.iter().map(line).collect();
    let text = if lines.is_empty() { "no KEKs".into() } else { lines.join("\n") };
    CommandOutput::success(text, json!({ "keks": keks }))
}

fn kek_text(k: &KekInfo) -> String {
    let mut lines =
        vec![format!("KEK {}", k.name), field("home", format!("HSM of {}", k.home)), field("state", &k.state)];
    lines.extend(k.versions.iter().map(|v| field("version", line(v))));
    lines.join("\n")
}

fn line(v: &KekVersionInfo) -> String {
    format!("{}, {} wrapped", state(v), v.wraps)
}

fn state(v: &KekVersionInfo) -> String {
    let destroy_time = v.destroy_at.map(|destroy_time| format!(" at {}", utc(destroy_time))).unwrap_or_default();
    format!("{} {}{destroy_time}, check value {}, created {}", v.number, v.state, v.check_value, utc(v.made_at))
}

fn verdict_lines(kek: &KeyName, intent: &SignedIntent, wrapped_by: &WrappedBy) -> Vec<String> {
    vec![
        format!("PERMITTED by rule {}", wrapped_by.rule),
        field("request", intent.request_id()),
        field("KEK", format!("{kek} version {} in the HSM of {}", wrapped_by.version, wrapped_by.home)),
    ]
}

fn verdict_json(kek: &KeyName, intent: &SignedIntent, wrapped_by: &WrappedBy) -> Value {
    let document = json!({ "kek": kek.as_str(), "version": wrapped_by.version.0, "home": wrapped_by.home.as_str() });
    with_verdict(document, intent, &wrapped_by.rule)
}

fn with_verdict(mut document: Value, intent: &SignedIntent, rule: &str) -> Value {
    if let Value::Object(members) = &mut document {
        members.insert("verdict".into(), "permitted".into());
        members.insert("rule".into(), rule.into());
        members.insert("request_id".into(), intent.request_id().to_string().into());
    }
    document
}
