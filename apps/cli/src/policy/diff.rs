//! `tally policy diff`: lists the changes between two bundles, and classifies each as restrictive or permissive.
//!
//! Removing a client's right to freeze or veto counts as permissive, because those rights protect the cluster.

use super::pair::Plan;
use super::{nodes, review};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use tally_cli_support::bundle::read;
use tally_cli_support::output::{CommandOutput, UsageError, field, merge};
use tally_cli_support::profile::ProfileArg;
use tally_domain::ClientId;
use tally_policy::{AddressChange, Bundle, Change, Direction, changes, format_duration, is_restrictive, node_change};
use tally_policy_tools::{BundleSource, Review};

/// The argument that selects a node's active bundle instead of a file.
pub const ACTIVE: &str = "ACTIVE";

pub async fn with_active(profile: &ProfileArg, new: &Path) -> anyhow::Result<CommandOutput> {
    let bytes = profile.client()?.signed_policy().await?;
    let bytes = bytes.ok_or_else(|| {
        UsageError("the node's policy is an unsigned directory; pass its path instead of ACTIVE".into())
    })?;
    let old = read::from_bytes(&bytes, "the node's bundle")?;
    Ok(output(old.source(), read::load(new)?.source()))
}

pub fn run(old: &Path, new: &Path) -> anyhow::Result<CommandOutput> {
    Ok(output(read::load(old)?.source(), read::load(new)?.source()))
}

fn output(old: BundleSource<'_>, new: BundleSource<'_>) -> CommandOutput {
    let (lines, json) = describe_draft(old, new);
    review::append(
        CommandOutput::success(lines.join("\n"), json),
        &Review::of_draft(Some(old.bundle), new.bundle, new.files),
    )
}

/// As [`describe`], and offers two bundles if some changes need not wait for the time lock.
pub fn describe_draft(old: BundleSource<'_>, new: BundleSource<'_>) -> (Vec<String>, Value) {
    let (mut lines, json) = describe(old.bundle, new.bundle);
    let plan = Plan::new(old, new);
    lines.extend(plan.offer());
    (lines, merge(json, plan.json()))
}

/// Describes the changes and when they take effect, as text lines and as JSON.
pub fn describe(old: &Bundle, new: &Bundle) -> (Vec<String>, Value) {
    let changes = changes(old, new);
    let immediate = is_restrictive(&changes);
    let delay = format_duration(old.header().time_lock_ms);
    let headline = match (changes.is_empty(), immediate) {
        (true, _) => "no change affects policy decisions: the bundle can take effect immediately".to_owned(),
        (false, true) => "all changes are restrictive: the bundle can take effect immediately".to_owned(),
        (false, false) => format!(
            "at least one change is permissive: the bundle is time-locked for {delay}, and can be vetoed during that \
             time"
        ),
    };
    let follows = new.check_engine_follows(old).and_then(|()| new.check_admins_can_sign(Some(old)));
    let (headline, (plan, nodes_json)) = match follows.and_then(|()| node_change(old, new)) {
        Ok(change) if change.is_empty() => (headline, (Vec::new(), Value::Null)),
        Ok(change) => {
            let headline = "the cluster's nodes change: the bundle takes effect without a time lock, once the \
                 voters' operators consent";
            (headline.to_owned(), nodes::plan(old.roster(), new.roster(), &change))
        }
        Err(why) => {
            let details = (vec![field("refused", &why)], json!({ "refused": why.to_string() }));
            ("the bundle cannot take effect".to_owned(), details)
        }
    };
    let mut lines = vec![headline];
    lines.extend(changes.iter().flat_map(change_lines));
    lines.extend(plan);
    lines.extend(changes.iter().filter_map(spare_protection_advice));
    let split = SplitAdvice::from_changes(&changes);
    lines.extend(split.lines(&delay));
    let listed: Vec<_> = changes.iter().map(change_json).collect();
    let json = json!({
        "at_once": immediate, "loosening_delay_ms": old.header().time_lock_ms, "changes": listed,
        "split": split.json(), "nodes": nodes_json,
    });
    (lines, json)
}

/// An urgent forbid often covers every action, and then waits only because of the freezes and vetoes among them.
fn spare_protection_advice(change: &Change) -> Option<String> {
    let is_new_rule = change.file == "policy.cedar" && change.before.is_none() && change.after.is_some();
    (is_new_rule && change.only_revokes_protection()).then(|| {
        format!(
            "Rule {} can take effect immediately if it spares freezes and vetoes. Add this as its first condition:\n      + \
             unless {{ action in [Action::\"freeze\", Action::\"unfreeze\", Action::\"veto_policy\"] }}",
            change.item
        )
    })
}

fn address_warning(payee: &AddressChange) -> String {
    let advice = "through a contact that you already know; a forged notice of a new address is a common fraud";
    field("WARNING", format!("confirm the new address with {} {advice}", payee.name))
}

/// Describes one change, with the old and the new text.
pub(super) fn change_lines(change: &Change) -> Vec<String> {
    let mut lines = vec![field(direction_label(direction_name(change.direction)), change)];
    lines.extend(change.payee.iter().map(address_warning));
    let text = |sign: char, text: &Option<String>| {
        let lines = text.iter().flat_map(|text| text.lines());
        lines.map(|line| format!("      {sign} {}", printable(line))).collect::<Vec<_>>()
    };
    lines.extend(text('-', &change.before));
    lines.extend(text('+', &change.after));
    lines
}

/// Makes another admin's text safe to review, by replacing characters that move the cursor or hide text.
pub fn printable(line: &str) -> String {
    let is_hiding_char = |c: char| {
        c.is_control()
            || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
    };
    line.chars().map(|c| if is_hiding_char(c) { '\u{fffd}' } else { c }).collect()
}

pub(super) fn change_json(change: &Change) -> Value {
    let revoked_rights: Vec<_> =
        change.revokes.iter().map(|t| json!({ "client": t.client.as_str(), "action": t.action })).collect();
    json!({
        "direction": direction_name(change.direction), "file": change.file, "item": change.item,
        "words": change.description.as_str(),
        "before": change.before, "after": change.after, "takes": revoked_rights, "payee": change.payee,
    })
}

/// Advice on splitting a time-locked draft, so that its restrictive changes can take effect immediately.
struct SplitAdvice<'a> {
    /// The restrictive changes to propose in a separate bundle. Empty if all changes are restrictive, or none is.
    to_propose_first: Vec<&'a Change>,
    /// The clients that keep the right to freeze or veto until the time lock elapses.
    can_freeze_or_veto: BTreeSet<&'a ClientId>,
}

impl<'a> SplitAdvice<'a> {
    fn from_changes(changes: &'a [Change]) -> Self {
        let revoking = changes.iter().filter(|change| change.only_revokes_protection());
        let clients_losing_rights: BTreeSet<_> =
            revoking.flat_map(|change| &change.revokes).map(|revoked_right| &revoked_right.client).collect();
        // A rule that blocks a client must be removed together with that client. Otherwise the client regains its
        // rights.
        let can_propose_separately = |change: &&Change| {
            change.removed_with.as_ref().is_none_or(|client| !clients_losing_rights.contains(client))
        };
        let restrictive = changes.iter().filter(|change| change.direction == Direction::Restrictive);
        let first = if restrictive.clone().count() < changes.len() {
            restrictive.filter(can_propose_separately).collect()
        } else {
            Vec::new()
        };
        let is_blocked = |client: &ClientId| {
            let without_whitespace = |text: &str| text.split_whitespace().collect::<String>();
            let rule = block_rule(client);
            let rule = rule.split_once('\n').map(|(_, rule)| without_whitespace(rule)).unwrap_or_default();
            changes
                .iter()
                .filter_map(|change| change.before.as_deref())
                .any(|text| without_whitespace(text).contains(&rule))
        };
        Self {
            to_propose_first: first,
            can_freeze_or_veto: clients_losing_rights.into_iter().filter(|client| !is_blocked(client)).collect(),
        }
    }

    fn lines(&self, delay: &str) -> Vec<String> {
        let mut lines = Vec::new();
        for client in &self.can_freeze_or_veto {
            lines.push(format!(
                "{client} can freeze or veto, and those rights cannot be revoked immediately. If its keys are stolen, block all\nits other actions now with a bundle that only adds the rule below. Revoking the remaining rights is time-locked\nfor {delay}, and {client} cannot veto that alone:"
            ));
            lines.extend(block_rule(client).lines().map(|line| format!("      + {line}")));
        }
        lines
    }

    fn json(&self) -> Value {
        let first: Vec<_> =
            self.to_propose_first.iter().map(|change| json!({ "file": change.file, "item": change.item })).collect();
        let block_rule: Vec<_> =
            self.can_freeze_or_veto.iter().map(|c| json!({ "client": c.as_str(), "rule": block_rule(c) })).collect();
        json!({ "first": first, "stop": block_rule })
    }
}

/// Returns a rule that forbids a client everything except freeze and veto. This is a restrictive change for any client.
fn block_rule(client: &ClientId) -> String {
    format!(
        "@id(\"stop-{client}\")\nforbid (principal == Client::\"{client}\", action, resource)\nunless {{ action in \
         [Action::\"freeze\", Action::\"veto_policy\"] }};"
    )
}

/// Returns the word that text output uses for a direction. A name that only a newer node knows is shown unchanged.
pub(super) fn direction_label(name: &str) -> &str {
    match name {
        "tighter" => "restrictive",
        "looser" => "permissive",
        other => other,
    }
}

/// Returns the name of a direction in JSON output and in the gRPC API.
fn direction_name(direction: Direction) -> &'static str {
    match direction {
        Direction::Restrictive => "tighter",
        Direction::Permissive => "looser",
    }
}
