//! `tally policy sign --split`: signs the two bundles of a split draft together. Each admin computes the split again
//! from the directory, and so signs nothing that another admin's machine has chosen.

use super::{Sign, add_signature, write};
use crate::policy::pair::{Plan, propose_command};
use crate::policy::{diff, show};
use serde_json::{Value, json};
use std::path::{Path, absolute};
use tally_cli_support::bundle::read;
use tally_cli_support::clock;
use tally_cli_support::output::{CommandOutput, UsageError, field, merge};
use tally_domain::next_step::{Actor, NextStep};
use tally_policy::{Admins, SignedBundle, Trust, format_duration};
use tally_policy_tools::Review;

const FIRST_CANNOT_UNFREEZE: &str = "nobody can unfreeze between the two bundles";

impl Sign {
    pub(super) fn run_split(&self, previous: &Path, first_out: &Path) -> anyhow::Result<CommandOutput> {
        if self.out.as_ref().is_some_and(|out| absolute(out).ok() == absolute(first_out).ok()) {
            return Err(UsageError("--split and --out must name different files".into()).into());
        }
        let active = read::load(previous)?;
        let draft = read::load(&self.dir)?;
        let plan = Plan::new(active.source(), draft.source());
        let Some(pair) = &plan.split.pair else {
            let why = "nothing was signed: no change would take effect sooner in a separate bundle, so omit --split";
            return Err(UsageError([vec![why.to_owned()], plan.consequences()].concat().join("\n")).into());
        };
        // Test cases describe a whole policy, so they need not pass under the first bundle.
        let first_review = Review::new(&pair.first, &pair.first_files);
        if first_review.nobody_can_unfreeze {
            self.refuse_unless_ignored(FIRST_CANNOT_UNFREEZE, &first_review)?;
        }
        // `--days` may rely on a maximum validity that only the second bundle raises.
        let days = self.days.filter(|days| days.saturating_mul(super::DAY_MS) <= pair.first.max_validity_ms());
        let for_first = Self { out: Some(first_out.into()), days, ..self.clone() };
        let mut first = for_first.load_or_pack(&pair.first_files, Some(&active.bundle))?;
        let between = first.verify(Trust::PreviouslyVerified(first.digest()), clock::now())?;
        let mut second = self.load_or_pack(&pair.second_files, Some(&between))?;
        let out = self.out.as_deref().filter(|_| !self.dry_run);
        if let Some(out) = out {
            second.signers(between.admins())?;
            for path in &self.keys {
                let key = tally_client::signing_key(path).map_err(|e| UsageError(e.to_string()))?;
                add_signature(&mut first, &key, active.bundle.admins(), path)?;
                // A key that the first bundle removes cannot sign the second.
                let mut signed = second.clone();
                if add_signature(&mut signed, &key, between.admins(), path).is_ok() {
                    second = signed;
                }
            }
            write(first_out, &first.to_bytes())?;
            write(out, &second.to_bytes())?;
        }
        // Nodes refuse a change of nodes together with any other, so such a draft has no description as a whole.
        let changes_nodes = between.roster().nodes != active.bundle.roster().nodes;
        let (mut changes, changes_json) =
            diff::describe(&active.bundle, if changes_nodes { &between } else { &draft.bundle });
        if changes_nodes {
            changes.extend(diff::describe(&between, &draft.bundle).0);
        }
        let mut lines = vec!["the draft is split into two bundles, which together make these changes:".to_owned()];
        lines.extend(changes.into_iter().skip(1));
        lines.push("the first bundle takes effect immediately, and supersedes any pending bundle".into());
        let first = Part::new(&first, active.bundle.admins())?;
        lines.extend(first.lines.into_iter().chain(plan.immediate.iter().flat_map(diff::change_lines)));
        lines.extend(first_review.nobody_can_unfreeze.then(|| field("warning", FIRST_CANNOT_UNFREEZE)));
        let delay = format_duration(between.header().time_lock_ms);
        lines.push(format!("the second bundle is the whole draft; its permissive changes are time-locked for {delay}"));
        let second = Part::new(&second, between.admins())?;
        lines.extend(second.lines.into_iter().chain(plan.consequences()));
        let missing = first.missing.max(second.missing);
        let step = out.map(|out| match missing {
            0 => NextStep::new(Actor::Admin, "propose both bundles").command(propose_command(first_out, out)),
            _ => NextStep::new(
                Actor::AnotherAdmin,
                "run this command with your own key, the same directory and both files",
            ),
        });
        let changes_json = merge(changes_json, plan.json());
        let json = json!({ "first": first.json, "second": second.json, "missing": missing, "diff": changes_json });
        Ok(CommandOutput::success(lines.join("\n"), json).next_steps(step))
    }
}

/// The description of one of the two bundles.
struct Part {
    lines: Vec<String>,
    json: Value,
    /// The number of signatures that it still needs.
    missing: usize,
}

impl Part {
    fn new(signed: &SignedBundle, admins: &Admins) -> anyhow::Result<Self> {
        let header = signed.header();
        let digest = signed.digest().to_string();
        let names = Vec::from_iter(signed.signers(admins)?);
        let needed = admins.needed().unwrap_or(1);
        let signers = if names.is_empty() { "nobody".into() } else { names.join(", ") };
        let mut lines = vec![field("bundle", &digest), field("version", header.version)];
        lines.extend(show::header_lines(header));
        lines.push(field("signed by", format!("{signers}; {} of {needed} needed", names.len())));
        let missing = needed.saturating_sub(names.len());
        let json = json!({ "bundle": show::header_json(header, &digest), "signed_by": names, "missing": missing });
        Ok(Self { lines, json, missing })
    }
}
