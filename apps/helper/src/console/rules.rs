//! The console's view of the active bundle and its proposed successors.

pub(super) mod changes;

use super::drafts;
use super::response::{ApiError, ApiResult, to_base64};
use super::sessions::ConsoleUser;
use crate::blocking;
use crate::features::bundle;
use crate::node::Node;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tally_domain::{KeyName, Reason};
use tally_policy::{Bundle, Effect, LimitSummary, ListMatches, Rule, Screen, SignedBundle};

/// The most entries of one list in a reply. A search finds the others.
const PAYEES_SHOWN: usize = 50;

/// The longest search text, which is longer than any address or payee name.
const SEARCH_MAX_BYTES: usize = 512;

/// Bundle files as the browser handles them: text by path.
pub type FileTexts = BTreeMap<String, String>;

/// The files of a bundle as text. Fails if one is not UTF-8.
pub fn file_texts(signed: &SignedBundle) -> Result<FileTexts, ApiError> {
    let text = |(path, content): (String, Vec<u8>)| match String::from_utf8(content) {
        Ok(text) => Ok((path, text)),
        Err(_) => Err(ApiError::invalid_parameter(format!("{path} is not UTF-8, so the console cannot show it"))),
    };
    signed.files().map_err(ApiError::invalid_parameter)?.into_iter().map(text).collect()
}

/// Describes the active bundle. Its files are left out, because long lists make them many megabytes.
pub fn active_bundle(node: &Node, user: &ConsoleUser) -> ApiResult {
    user.check_access(Screen::Rules)?;
    let bundle = &user.bundle;
    blocking::run(|| {
        Ok(json!({
            "version": bundle.version(), "digest": bundle.digest().to_string(),
            "until": bundle.header().validity.map(|valid| valid.not_after.0), "time_lock": bundle.header().time_lock_ms,
            "words": readable_summary(bundle), "vocabulary": vocabulary(bundle),
            "proposals": describe_proposals(node, user)?, "drafts": drafts::list(node, bundle),
        }))
    })
}

/// The files of the active bundle, from which a draft starts.
pub fn active_files(node: &Node, user: &ConsoleUser) -> ApiResult {
    user.check_access(Screen::Rules)?;
    blocking::run(|| {
        let signed = SignedBundle::from_bytes(&bundle::bytes(&node.bundles, &user.bundle.digest())?);
        Ok(json!({ "files": file_texts(&signed.map_err(|_| Reason::Tampered)?)? }))
    })
}

/// A search of the lists.
#[derive(serde::Deserialize)]
pub struct PayeeSearch {
    text: String,
}

/// Finds list entries by a part of their address or name.
pub fn search_payees(user: &ConsoleUser, PayeeSearch { text }: PayeeSearch) -> ApiResult {
    user.check_access(Screen::Rules)?;
    if text.len() > SEARCH_MAX_BYTES {
        return Err(ApiError::invalid_parameter(format!("the search text is longer than {SEARCH_MAX_BYTES} bytes")));
    }
    Ok(json!({ "lists": blocking::run(|| lists_json(&user.bundle, text.trim())) }))
}

/// The proposals alone, for a user who may veto but may not read the policy.
pub fn vetoable(node: &Node, user: &ConsoleUser) -> ApiResult {
    if user.access.clients.is_empty() {
        return Err(Reason::Acl.into());
    }
    Ok(json!({ "proposals": proposals(node, user)? }))
}

/// The bundles that can still be vetoed, with the changes that the user may read.
pub fn proposals(node: &Node, user: &ConsoleUser) -> Result<Vec<Value>, ApiError> {
    blocking::run(|| describe_proposals(node, user))
}

fn describe_proposals(node: &Node, user: &ConsoleUser) -> Result<Vec<Value>, ApiError> {
    let to_json = |known: &bundle::KnownBundle| -> ApiResult {
        let row = &known.row;
        let (changes, hidden) = changes::of_proposal(node, row.bundle.digest, user)?;
        Ok(json!({
            "version": row.bundle.version, "digest": row.bundle.digest.to_string(), "due": row.vote_due_at.0,
            "state": known.state.as_str(), "vetoes": known.vetoes.len(), "changes": changes, "hidden": hidden,
        }))
    };
    bundle::all(&node.bundles)?.iter().filter(|known| known.state.is_open()).map(to_json).collect()
}

/// What the page needs to give the amounts in rules their units.
pub fn vocabulary(bundle: &Bundle) -> Value {
    json!({ "assets": bundle.asset_summaries() })
}

/// The rule with this name, with Cedar's JSON form of it.
pub fn rule_json(bundle: &Bundle, id: &str) -> Option<Value> {
    bundle.full_rules().iter().find(|rule| rule.id == id).map(|rule| describe_rule(bundle, rule))
}

fn describe_rule(bundle: &Bundle, rule: &Rule) -> Value {
    let approvals: Vec<_> = rule.approvals.iter().map(|q| json!({ "group": q.group, "persons": q.needed })).collect();
    let key = rule.names_in("resource").first().and_then(|name| KeyName::parse(name).ok());
    let mut ast = rule.ast.clone();
    quote_numbers(&mut ast);
    json!({
        "id": rule.id, "forbids": rule.effect == Effect::Forbid, "description": rule.description, "source": rule.text,
        "ast": ast, "conditions": bundle.condition_texts(rule), "key_chain": key.and_then(|key| bundle.key_chain(&key)),
        "approvals": approvals, "approval_window": rule.approval_window_ms,
    })
}

/// Replaces each number with `{"long": DIGITS}`, because JavaScript rounds numbers above 2^53.
fn quote_numbers(value: &mut Value) {
    match value {
        Value::Number(number) => *value = json!({ "long": number.to_string() }),
        Value::Array(items) => items.iter_mut().for_each(quote_numbers),
        Value::Object(members) => members.values_mut().for_each(quote_numbers),
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}

fn limit_json(limit: &LimitSummary) -> Value {
    json!({
        "id": limit.id.as_str(), "max": limit.max.to_string(), "decimals": limit.decimals, "window": limit.window_ms,
        "scope": limit.scope, "by": limit.by,
    })
}

fn lists_json(bundle: &Bundle, text: &str) -> Vec<Value> {
    let to_json = |list: ListMatches| {
        let payees: Vec<_> =
            list.payees.iter().map(|one| json!({ "address": one.address, "name": one.name })).collect();
        json!({ "name": list.name, "denies": list.is_deny_list, "count": list.len, "payees": payees, "more": list.more })
    };
    bundle.search_lists(text, PAYEES_SHOWN).into_iter().map(to_json).collect()
}

fn readable_summary(bundle: &Bundle) -> Value {
    let rules = bundle.full_rules().iter().map(|rule| describe_rule(bundle, rule));
    let limits: Vec<_> = bundle.limit_summaries().iter().map(limit_json).collect();
    let approvers = bundle.approver_summaries().into_iter().map(|approver| {
        let user_passkeys =
            bundle.console().into_iter().flat_map(|console| &console.passkeys).filter(|one| one.user == approver.name);
        let passkeys: Vec<_> = user_passkeys
            .map(
                |one| json!({ "id": to_base64(&one.passkey.id), "label": one.label, "words": one.fingerprint_words() }),
            )
            .collect();
        json!({ "name": approver.name, "groups": approver.groups, "clients": approver.clients, "passkeys": passkeys })
    });
    let summary = bundle.summary();
    json!({
        "rules": rules.collect::<Vec<_>>(), "limits": limits, "lists": lists_json(bundle, ""),
        "persons": approvers.collect::<Vec<_>>(), "groups": summary.groups.keys().collect::<Vec<_>>(), "admins": summary.admins,
        "admins_needed": bundle.admins().needed(),
    })
}
