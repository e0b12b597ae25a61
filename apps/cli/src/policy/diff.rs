//! `tally policy diff`

use super::{nodes, read};
use crate::output::{Shown, Usage, field};
use crate::profile::ProfileArg;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use tally_domain::ClientId;
use tally_policy::{Bundle, Change, Direction, changes, node_change, span_words, tightens_only};

/// The argument that selects a node's active bundle instead of a file.
pub const ACTIVE: &str = "ACTIVE";

pub async fn with_active(profile: &ProfileArg, new: &Path) -> anyhow::Result<Shown> {
    let bytes = profile.client()?.signed_policy().await?;
    let bytes = bytes.ok_or_else(|| Usage("the node's policy is an unsigned directory; pass its path instead of ACTIVE".into()))?;
    let old = read::of_bytes(&bytes, "the node's bundle")?;
    let (lines, json) = between(&old.bundle, &read::any(new)?.bundle);
    Ok(Shown::done(lines.join("\n"), json))
}

pub fn run(old: &Path, new: &Path) -> anyhow::Result<Shown> {
    let (old, new) = (read::any(old)?, read::any(new)?);
    let (lines, json) = between(&old.bundle, &new.bundle);
    Ok(Shown::done(lines.join("\n"), json))
}

/// Describes the changes and when they take effect, as text lines and as JSON.
pub fn between(old: &Bundle, new: &Bundle) -> (Vec<String>, Value) {
    let changes = changes(old, new);
    let at_once = tightens_only(&changes);
    let delay = span_words(old.header().loosening_delay_ms);
    let meaning = match (changes.is_empty(), at_once) {
        (true, _) => "no change affects policy decisions: the bundle can take effect immediately".to_owned(),
        (false, true) => "all changes are restrictive: the bundle can take effect immediately".to_owned(),
        (false, false) => format!("at least one change is permissive: the bundle is time-locked for {delay}, and can be vetoed during that time"),
    };
    let (meaning, (plan, of_nodes)) = match node_change(old, new) {
        Ok(change) if change.is_empty() => (meaning, (Vec::new(), Value::Null)),
        Ok(change) => {
            let meaning = "the cluster's nodes change: the bundle takes effect without a time lock, once the voters' operators consent";
            (meaning.to_owned(), nodes::plan(old.roster(), new.roster(), &change))
        }
        Err(why) => (meaning, (vec![field("nodes refuse it", &why)], json!({ "refused": why.to_string() }))),
    };
    let mut lines = vec![meaning];
    lines.extend(changes.iter().flat_map(shown));
    lines.extend(plan);
    let split = Split::of(&changes);
    lines.extend(split.lines(&delay));
    let listed: Vec<_> = changes.iter().map(json_of).collect();
    let json = json!({
        "at_once": at_once, "loosening_delay_ms": old.header().loosening_delay_ms, "changes": listed,
        "split": split.json(), "nodes": of_nodes,
    });
    (lines, json)
}

fn shown(change: &Change) -> Vec<String> {
    let mut lines = vec![field(word(change.direction), format!("{}: {}", place(change), change.words))];
    let text = |sign: char, text: &Option<String>| {
        let lines = text.iter().flat_map(|text| text.lines());
        lines.map(|line| format!("      {sign} {}", printable(line))).collect::<Vec<_>>()
    };
    lines.extend(text('-', &change.before));
    lines.extend(text('+', &change.after));
    lines
}

/// Makes another admin's text safe to review, by replacing characters that move the cursor or hide text.
fn printable(line: &str) -> String {
    let hides = |c: char| {
        c.is_control()
            || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
    };
    line.chars().map(|c| if hides(c) { '\u{fffd}' } else { c }).collect()
}

fn json_of(change: &Change) -> Value {
    let takes: Vec<_> =
        change.takes.iter().map(|t| json!({ "client": t.client.as_str(), "action": t.action })).collect();
    json!({
        "direction": word(change.direction), "file": change.file, "item": change.item, "words": change.words,
        "before": change.before, "after": change.after, "takes": takes,
    })
}

/// Advice on splitting a time-locked draft, so that its restrictive changes can take effect immediately.
struct Split<'a> {
    /// The restrictive changes to propose in a separate bundle. Empty if all changes are restrictive, or none is.
    first: Vec<&'a Change>,
    /// The clients that keep the right to freeze or veto until the time lock elapses.
    armed: BTreeSet<&'a ClientId>,
}

impl<'a> Split<'a> {
    fn of(changes: &'a [Change]) -> Self {
        let disarming = changes.iter().filter(|change| change.only_disarms());
        let waiting: BTreeSet<_> = disarming.flat_map(|change| &change.takes).map(|taken| &taken.client).collect();
        // A rule that blocks a client must be removed together with that client. Otherwise the client regains its
        // rights.
        let alone = |change: &&Change| change.gone_with.as_ref().is_none_or(|client| !waiting.contains(client));
        let tighter = changes.iter().filter(|change| change.direction == Direction::Tighter);
        let first = if tighter.clone().count() < changes.len() { tighter.filter(alone).collect() } else { Vec::new() };
        let is_stopped = |client: &ClientId| {
            let squeezed = |text: &str| text.split_whitespace().collect::<String>();
            let rule = stop(client);
            let rule = rule.split_once('\n').map(|(_, rule)| squeezed(rule)).unwrap_or_default();
            changes.iter().filter_map(|change| change.before.as_deref()).any(|text| squeezed(text).contains(&rule))
        };
        Self { first, armed: waiting.into_iter().filter(|client| !is_stopped(client)).collect() }
    }

    fn lines(&self, delay: &str) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.first.is_empty() {
            lines.push(
                "To apply the restrictive changes immediately, propose them in a separate bundle first. That bundle supersedes\nany time-locked bundle, whose changes must then be proposed again with a new time lock."
                    .into(),
            );
            lines.extend(
                self.first.iter().map(|change| field("immediate", format!("{}: {}", place(change), change.words))),
            );
        }
        for client in &self.armed {
            lines.push(format!(
                "{client} can freeze or veto, and those rights cannot be revoked immediately. If its keys are stolen, block all\nits other actions now with a bundle that only adds the rule below. Revoking the remaining rights is time-locked\nfor {delay}, and {client} cannot veto that alone:"
            ));
            lines.extend(stop(client).lines().map(|line| format!("      + {line}")));
        }
        lines
    }

    fn json(&self) -> Value {
        let first: Vec<_> =
            self.first.iter().map(|change| json!({ "file": change.file, "item": change.item })).collect();
        let stop: Vec<_> = self.armed.iter().map(|c| json!({ "client": c.as_str(), "rule": stop(c) })).collect();
        json!({ "first": first, "stop": stop })
    }
}

/// Returns a rule that forbids a client everything except freeze and veto. This is a restrictive change for any client.
fn stop(client: &ClientId) -> String {
    format!(
        "@id(\"stop-{client}\")\nforbid (principal == Client::\"{client}\", action, resource)\nunless {{ action in \
         [Action::\"freeze\", Action::\"veto_policy\"] }};"
    )
}

fn word(direction: Direction) -> &'static str {
    match direction {
        Direction::Tighter => "tighter",
        Direction::Looser => "looser",
    }
}

fn place(change: &Change) -> String {
    if change.item.is_empty() { change.file.clone() } else { format!("{} {}", change.file, change.item) }
}
