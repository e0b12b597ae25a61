//! The console's view of the active bundle and its proposed successors.

use super::drafts;
use super::response::{ApiError, ApiResult, to_base64};
use super::sessions::ConsoleUser;
use crate::features::bundle;
use crate::node::Node;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tally_domain::Reason;
use tally_policy::{Bundle, Effect, Screen, SignedBundle};

/// Maximum list entries in the readable summary. The list's file has all of them.
const PAYEES_SHOWN: usize = 500;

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

pub fn active_bundle(node: &Node, user: &ConsoleUser) -> ApiResult {
    user.check_access(Screen::Rules)?;
    crate::blocking::run(|| describe(node, &user.bundle))
}

fn describe(node: &Node, bundle: &Bundle) -> ApiResult {
    let validity = bundle.header().validity;
    // A development bundle loaded from a directory cannot have a successor.
    let bytes = validity.map(|_| bundle::bytes(&node.bundles, &bundle.digest())).transpose()?;
    let signed = bytes.map(|bytes| SignedBundle::from_bytes(&bytes).map_err(|_| Reason::Tampered)).transpose()?;
    Ok(json!({
        "version": bundle.version(), "digest": bundle.digest().to_string(), "until": validity.map(|valid| valid.not_after.0),
        "files": signed.map(|signed| file_texts(&signed)).transpose()?, "words": readable_summary(bundle),
        "proposals": proposals(node)?, "drafts": drafts::list(node, bundle),
    }))
}

/// The bundles that can still be vetoed.
pub fn proposals(node: &Node) -> Result<Vec<Value>, ApiError> {
    let to_json = |known: &bundle::KnownBundle| {
        let proposal = bundle::encode::proposal_to_proto(&node.bundles, known);
        let changes = proposal
            .changes
            .iter()
            .map(|c| json!({ "looser": c.direction == "looser", "file": c.file, "item": c.item, "words": c.words }));
        json!({ "version": proposal.version, "digest": hex::encode(&proposal.digest), "due": proposal.due_ms, "changes": changes.collect::<Vec<_>>() })
    };
    Ok(bundle::all(&node.bundles)?.iter().filter(|known| known.state.is_open()).map(to_json).collect())
}

fn readable_summary(bundle: &Bundle) -> Value {
    let rules = bundle.full_rules().iter().map(|rule| {
        let approvals: Vec<_> = rule.approvals.iter().map(|q| json!({ "group": q.group, "persons": q.needed })).collect();
        json!({
            "id": rule.id, "forbids": rule.effect == Effect::Forbid, "description": rule.description, "who": rule.names_in("principal"),
            "actions": rule.names_in("action"), "keys": rule.names_in("resource"), "conditions": bundle.condition_texts(rule),
            "approvals": approvals, "approval_window": rule.approval_window_ms,
        })
    });
    let limits = bundle.limit_summaries().into_iter().map(|limit| {
        json!({
            "id": limit.id.as_str(), "max": limit.max.to_string(), "decimals": limit.decimals, "window": limit.window_ms,
            "scope": limit.scope, "by": limit.by,
        })
    });
    let lists = bundle.payee_lists().map(|(name, payees)| {
        let count = payees.len();
        let payees: Vec<_> =
            payees.take(PAYEES_SHOWN).map(|one| json!({ "address": one.address, "name": one.name })).collect();
        json!({ "name": name, "count": count, "payees": payees })
    });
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
        "rules": rules.collect::<Vec<_>>(), "limits": limits.collect::<Vec<_>>(), "lists": lists.collect::<Vec<_>>(),
        "persons": approvers.collect::<Vec<_>>(), "groups": summary.groups.keys().collect::<Vec<_>>(), "admins": summary.admins,
        "admins_needed": bundle.admins().needed(),
    })
}
