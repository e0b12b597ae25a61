//! `tally policy check`: loads a bundle's directory as a node would, summarizes it, and warns about likely mistakes.

use super::{lockout, review};
use serde_json::json;
use std::path::Path;
use tally_cli_support::bundle;
use tally_cli_support::output::{CommandOutput, field};
use tally_domain::{EcdsaEngine, Edition};
use tally_policy::{Bundle, signed_bundle_max_bytes};
use tally_policy_tools::Review;

pub fn run(dir: &Path) -> anyhow::Result<CommandOutput> {
    let files = bundle::files(dir)?;
    let bundle = bundle::load(dir, &files)?;
    lockout::check_draft(dir, &bundle).map_err(|e| anyhow::anyhow!("{}: {e}", dir.display()))?;
    let size = bundle.check_size(&files, None).map_err(|e| anyhow::anyhow!("{}: {e}", dir.display()))?;
    let size_max = signed_bundle_max_bytes(bundle.edition());
    let review = Review::new(&bundle, &files);
    let cases = review.cases.as_ref().map_err(|e| anyhow::anyhow!("{}/{e}", dir.display()))?;
    let summary = bundle.summary();
    let mut lines = vec![format!("bundle {} is valid", summary.digest)];
    lines.extend(summary_lines(&bundle));
    if size > size_max / 4 {
        lines.push(field("size", format!("{} of {} KiB", size.div_ceil(1024), size_max / 1024)));
    }
    let routes: Vec<_> = bundle.routes().map(|route| json!({ "name": route.name(), "url": route.url() })).collect();
    let recipients = bundle.recipients().map(|to| json!({ "name": to.name, "fingerprint": to.fingerprint_hex() }));
    let ceremonies =
        bundle.ceremonies().map(|(key, one)| json!({ "key": key.as_str(), "closed": one.closed.is_some() }));
    let json = json!({
        "digest": summary.digest.to_string(), "version": summary.version, "edition": bundle.edition().number(), "nodes": summary.nodes,
        "clients": summary.clients, "assets": summary.assets, "contracts": summary.contracts, "permits": summary.permits, "forbids": summary.forbids,
        "sources": summary.risk_providers, "lists": summary.lists, "limits": summary.limits, "groups": summary.groups, "admins": summary.admins,
        "admins_needed": bundle.admins().needed(), "cases": cases.len(), "warnings": review::warnings(&review),
        "bytes": size, "bytes_max": size_max, "routes": routes, "recipients": recipients.collect::<Vec<_>>(),
        "ceremonies": ceremonies.collect::<Vec<_>>(), "ecdsa_engine": bundle.ecdsa_engine().as_str(),
    });
    Ok(review::append(CommandOutput::success(lines.join("\n"), json), &review))
}

/// Describes an edition and its requirements.
fn edition(edition: Edition) -> String {
    let newest = Edition::NEWEST;
    if edition < newest {
        return format!("{edition}; to upgrade, set `edition = {newest}` in bundle.toml once every node supports it");
    }
    format!("{edition}; accepted only if every node supports it; see `tally node status --verbose`")
}

/// Names the threshold ECDSA engine, and says how to leave the legacy one.
fn ecdsa_engine(engine: EcdsaEngine) -> &'static str {
    match engine {
        EcdsaEngine::Legacy => {
            "legacy; to switch permanently, set `ecdsa_engine = \"native\"` in bundle.toml, which requires edition 3"
        }
        EcdsaEngine::Native => "native",
    }
}

/// Summarizes the contents of a bundle as text lines.
pub fn summary_lines(bundle: &Bundle) -> Vec<String> {
    let summary = bundle.summary();
    let mut lines = vec![
        field("version", summary.version),
        field("bundle edition", edition(bundle.edition())),
        field("ECDSA engine", ecdsa_engine(bundle.ecdsa_engine())),
        field("nodes", summary.nodes),
        field("clients", summary.clients),
        field("assets", summary.assets.join(", ")),
    ];
    if let Some(needed) = bundle.admins().needed() {
        lines.push(field("admins", format!("{needed} of {}", summary.admins.join(", "))));
    }
    lines.extend(
        summary.contracts.iter().map(|(name, functions)| field("contract", format!("{name}, {functions} functions"))),
    );
    lines.extend(summary.permits.iter().map(|id| field("permit", id)));
    lines.extend(summary.forbids.iter().map(|id| field("forbid", id)));
    lines.extend(summary.limits.iter().map(|id| field("limit", id)));
    lines.extend(bundle.routes().map(|route| {
        let note = if route.ignores_idempotency_key() { ", which ignores idempotency keys" } else { "" };
        field("route", format!("{}, to {}{note}", route.name(), route.url()))
    }));
    lines.extend(bundle.recipients().map(|recipient| field("recipient", format!("{}, {recipient}", recipient.name))));
    lines.extend(bundle.ceremonies().map(|(key, ceremony)| field("ceremony", format!("key {key}, {ceremony}"))));
    lines.extend(summary.risk_providers.iter().map(|name| field("risk provider", name)));
    lines.extend(
        summary.groups.iter().map(|(name, approvers)| field("group", format!("{name}, {approvers} approvers"))),
    );
    lines.extend(summary.lists.iter().map(|(name, entries)| field("list", format!("{name}, {entries} addresses"))));
    lines
}
