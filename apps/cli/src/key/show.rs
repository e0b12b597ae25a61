//! Formats keys as text and as JSON.

use crate::freeze;
use crate::node::signers::SignerHealth;
use serde_json::{Value, json};
use tally_cli_support::output::{CommandOutput, field, merge};
use tally_client::{ExactBacking, ExactKeyDetails, ExactKeyInfo, FreezeInfo, KeyInfo};
use tally_domain::ExactNetwork;

/// The warning that is shown with an imported key.
pub const IMPORTED: &str = "yes; any copy from before the import can sign without the policy";

/// Lists keys, one per line.
pub fn list(details: &[ExactKeyDetails]) -> CommandOutput {
    let backing_text = |k: &ExactKeyInfo| match &k.backing {
        ExactBacking::Threshold { threshold, .. } => format!("{} of {}", threshold.t(), threshold.n()),
        ExactBacking::Hsm { home, .. } | ExactBacking::Kek { home, .. } => format!("HSM of {home}"),
        other => other.kind().as_str().into(),
    };
    let widest =
        |cell: &dyn Fn(&ExactKeyInfo) -> usize| details.iter().map(|one| cell(&one.key)).max().unwrap_or_default();
    let name_width = widest(&|k| k.name.as_str().len());
    let scheme_width = details.iter().map(|one| one.exact_scheme.len()).max().unwrap_or_default();
    let backing_width = widest(&|k| backing_text(k).len());
    let line =
        |ExactKeyDetails { key: k, imported, exact_scheme: scheme, exact_purpose: purpose, .. }: &ExactKeyDetails| {
            let imported = if *imported { "  imported" } else { "" };
            let public = match &k.backing {
                ExactBacking::Kek { check_value, .. } => format!("check value {check_value}"),
                _ if let Some(network) = k.network.as_deref().and_then(ExactNetwork::of_chain) => {
                    format!("on {network}")
                }
                _ => k.evm_address.clone().unwrap_or_else(|| abbreviate(&k.public_key)),
            };
            let backup =
                if k.not_backed_up_at.as_ref().is_some_and(|nodes| !nodes.is_empty()) { "  not backed up" } else { "" };
            format!(
                "{:<name_width$}  {scheme:<scheme_width$}  {:<backing_width$}  {purpose:<11}  {:<8}  {public}{imported}{backup}",
                k.name.as_str(),
                backing_text(k),
                k.state
            )
        };
    let lines: Vec<_> = details.iter().map(line).collect();
    let keys: Vec<_> = details.iter().map(details_json).collect();
    let text = if lines.is_empty() { "no keys".into() } else { lines.join("\n") };
    CommandOutput::success(text, json!({ "keys": keys }))
}

/// Shows one key, the freezes that cover it, and the nodes that can currently sign with it.
pub fn details(details: &ExactKeyDetails, freezes: &[FreezeInfo], signers: Option<&SignerHealth>) -> CommandOutput {
    let k = &details.key;
    let covering_freezes: Vec<_> = freezes.iter().filter(|f| f.scope.covers(&k.name)).collect();
    let mut lines = vec![exact_key_text(k, &details.exact_scheme, &details.exact_purpose)];
    lines.extend(details.imported.then(|| field("imported", IMPORTED)));
    lines.extend(
        signers.map(|signers| field(if signers.is_healthy() { "now" } else { "UNHEALTHY" }, signers.describe())),
    );
    lines.extend(covering_freezes.iter().map(|f| field("FROZEN", freeze::line(f))));
    let signers = signers.map(SignerHealth::to_json);
    let document = merge(details_json(details), json!({ "freezes": covering_freezes, "signers": signers }));
    CommandOutput::success(lines.join("\n"), document)
}

fn details_json(details: &ExactKeyDetails) -> Value {
    let key = exact_key_json(&details.key, &details.exact_scheme, &details.exact_purpose);
    merge(key, json!({ "imported": details.imported }))
}

/// Formats one key as JSON, with its exact scheme and purpose.
pub fn exact_key_json(k: &ExactKeyInfo, scheme: &str, purpose: &str) -> Value {
    merge(json!(k), json!({ "scheme": scheme, "purpose": purpose }))
}

/// Formats a threshold key as text.
pub fn key_text(k: &KeyInfo) -> String {
    exact_key_text(&k.clone().into(), k.backing.scheme(), k.purpose.as_str())
}

/// Formats one key as text, with its exact scheme and purpose.
pub fn exact_key_text(k: &ExactKeyInfo, scheme: &str, purpose: &str) -> String {
    let mut lines = vec![format!("key {}", k.name), field("scheme", scheme)];
    match &k.backing {
        ExactBacking::Threshold { threshold, epoch, participants, xpub, chain_code, .. } => {
            let participants: Vec<_> = participants.iter().map(ToString::to_string).collect();
            lines.extend([
                field("threshold", format!("{} of {}", threshold.t(), threshold.n())),
                field("purpose", purpose),
                field("state", &k.state),
                field("epoch", epoch.0),
                field("participants", participants.join(", ")),
                field("public key", hex::encode(&k.public_key)),
            ]);
            lines.extend(xpub.as_ref().map(|xpub| field("xpub", xpub)));
            lines.extend(chain_code.map(|code| field("chain code", code)));
        }
        ExactBacking::Hsm { home, .. } => lines.extend([
            field("backing", format!("HSM of {home}")),
            field("purpose", purpose),
            field("state", &k.state),
            field("public key", hex::encode(&k.public_key)),
        ]),
        ExactBacking::Kek { home, check_value } => lines.extend([
            field("backing", format!("HSM of {home}")),
            field("purpose", purpose),
            field("state", &k.state),
            field("check value", check_value),
        ]),
        _ => {}
    }
    lines.extend(k.not_backed_up_at.as_deref().map(|nodes| match nodes {
        [] => field("backup", "backed up"),
        nodes => field("backup", format!("not backed up at {}; see `tally recovery status`", nodes.join(", "))),
    }));
    let network = k.network.as_deref().map(|chain| (chain, ExactNetwork::of_chain(chain)));
    lines.extend(network.map(|(chain, parsed_network)| {
        field("network", parsed_network.map_or(chain, |parsed_network| parsed_network.name()))
    }));
    // A Bitcoin key signs for no EVM chain, so funds sent to its EVM address would be stuck.
    let is_for_evm = network.is_none_or(|(_, parsed_network)| parsed_network.is_none());
    lines.extend(k.evm_address.as_ref().filter(|_| is_for_evm).map(|address| field("address", address)));
    lines.join("\n")
}

/// The maximum number of characters of a public key in a list.
const ABBREVIATED_KEY_MAX_CHARS: usize = 66;

/// Truncates a long public key, because an RSA key does not fit on one line.
fn abbreviate(public_key: &[u8]) -> String {
    let text = hex::encode(public_key);
    match text.char_indices().nth(ABBREVIATED_KEY_MAX_CHARS) {
        Some(_) => text.chars().take(ABBREVIATED_KEY_MAX_CHARS - 3).chain("...".chars()).collect(),
        None => text,
    }
}
