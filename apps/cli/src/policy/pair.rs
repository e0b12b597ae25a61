//! Describes and proposes the two bundles of a split draft. The first has the draft's restrictive changes, and takes
//! effect immediately. The second is the whole draft, and is time-locked.

use super::nodes::operator;
use super::{diff, live};
use serde_json::{Value, json};
use std::path::Path;
use tally_cli_support::bundle::read;
use tally_cli_support::clock;
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::{CommandOutput, UsageError, field, merge};
use tally_cli_support::profile::ProfileArg;
use tally_client::Exit;
use tally_domain::next_step::{Actor, NextStep};
use tally_policy::{Change, Trust, changes};
use tally_policy_tools::{BundleSource, Split, interruptions, split};

/// How a draft can be split, and the consequences.
pub(super) struct Plan {
    pub(super) split: Split,
    /// The changes of the first bundle.
    pub(super) immediate: Vec<Change>,
    interruptions: Vec<String>,
}

impl Plan {
    pub(super) fn new(active: BundleSource<'_>, draft: BundleSource<'_>) -> Self {
        let split = operator::split(active, draft).unwrap_or_else(|| split(active, draft));
        let first = split.pair.as_ref().map(|pair| &pair.first);
        Self {
            immediate: first.map(|first| changes(active.bundle, first)).unwrap_or_default(),
            interruptions: first
                .into_iter()
                .flat_map(|first| interruptions(active.bundle, first, draft))
                .map(String::from)
                .collect(),
            split,
        }
    }

    /// Offers the split to an admin who has not asked for it.
    pub(super) fn offer(&self) -> Vec<String> {
        if self.split.pair.is_none() {
            return self.consequences();
        }
        let mut lines =
            vec!["If you split the draft into two bundles, these changes need not wait for the time lock:".to_owned()];
        lines.extend(self.immediate.iter().map(|change| field("immediate", change)));
        lines.extend(self.consequences());
        lines
            .push("To sign both bundles, use `tally policy sign ... --split first.bundle --out second.bundle`.".into());
        lines
    }

    /// What stops working between the two bundles, and which restrictions wait for the second.
    pub(super) fn consequences(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.interruptions.is_empty() {
            lines.push("Between the two bundles, and permanently if the second is vetoed:".to_owned());
            lines.extend(self.interruptions.iter().map(|text| field("not working", diff::printable(text))));
        } else if self.split.pair.is_some() {
            lines.push(
                "Between the two bundles, only the immediate changes apply; no other interruption was found.".into(),
            );
        }
        if !self.split.deferred.is_empty() {
            lines.push("These changes may take a right away, but cannot take effect before the time lock ends:".into());
            lines.extend(
                self.split.deferred.iter().map(|change| field("delayed", diff::printable(&change.to_string()))),
            );
        }
        lines
    }

    pub(super) fn json(&self) -> Value {
        let immediate: Vec<_> = self.immediate.iter().map(diff::change_json).collect();
        let pair =
            self.split.pair.as_ref().map(|_| json!({ "immediate": immediate, "interruptions": self.interruptions }));
        let deferred = self.split.deferred.iter();
        let deferred =
            deferred.map(|one| merge(diff::change_json(&one.change), json!({ "reason": one.reason.as_str() })));
        json!({ "two_bundles": pair, "delayed": deferred.collect::<Vec<_>>() })
    }
}

/// The command that proposes both bundles.
pub(super) fn propose_command(first: &Path, second: &Path) -> String {
    format!("tally policy propose {} {}", shell_quote(first), shell_quote(second))
}

/// `tally policy propose FIRST SECOND`. It is safe to repeat.
pub async fn propose(profile: &ProfileArg, first: &Path, second: &Path) -> anyhow::Result<CommandOutput> {
    let predecessor = read::load(first)?.bundle;
    let successor = read::signed(second)?.verify(Trust::SuccessorOf(&predecessor), clock::now()).map_err(|error| {
        let first = shell_quote(first);
        let second = shell_quote(second);
        UsageError(format!(
            "nothing was proposed, because nodes would refuse {second} after {first}: {error}. Name the restrictive \
             bundle first. You can also propose it alone now, and the other one later"
        ))
    })?;
    successor
        .check_admins_can_sign(Some(&predecessor))
        .map_err(|error| UsageError(format!("nothing was proposed: {}: {error}", shell_quote(second))))?;
    let output = live::propose(profile, first).await?;
    // Proposing also succeeds if the first bundle is time-locked.
    let is_pending = profile.client()?.policy().await.is_ok_and(|active| active.version < predecessor.version());
    Ok(match output.exit() {
        Exit::Done if !is_pending => {
            let second = live::propose(profile, second).await;
            output.with_part("second", second.unwrap_or_else(|error| CommandOutput::failure(&error)))
        }
        Exit::Done | Exit::Unavailable => {
            let step = NextStep::new(Actor::You, "propose the second bundle once the first is active");
            output.exit_with(Exit::Unavailable).next_steps([step.command(propose_command(first, second))])
        }
        _ => output,
    })
}
