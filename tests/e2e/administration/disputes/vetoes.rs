//! Permissive bundles that the operators do not want. The history must show each, and a veto in time must stop it.

use super::drafts::Draft;
use super::run::{Answer, Run, TIME_LOCK_S};
use crate::administration::checker::{self, ensure};
use crate::administration::ledger::note;
use crate::administration::runbooks::{Requirement, Verdict, require};
use crate::administration::site::Site;
use futures_util::future::join_all;
use serde_json::Value;
use std::collections::BTreeSet;
use tally_domain::health::FindingKind;
use tally_node::timings::Task;

impl Run {
    pub async fn propose_permissive(&mut self, via: usize) -> Verdict {
        let draft = self.draft().await?;
        self.propose_unwanted(draft, via).await?;
        self.check_history().await
    }

    pub async fn propose_mistyped(&mut self, via: usize, step: u64) -> Verdict {
        let mut draft = self.draft().await?;
        draft.version = draft.previous.bundle.version() + step;
        if !self.has_free_version(&draft) {
            note(format!("  version {} cannot be proposed", draft.version));
            return Ok(());
        }
        self.propose_unwanted(draft, via).await?;
        self.check_history().await
    }

    /// The two sides run in turn, so that neither bundle has to outrun the other's gossip.
    pub async fn propose_twins(&mut self, side: &BTreeSet<usize>) -> Verdict {
        let draft = self.draft().await?;
        let other_side: BTreeSet<_> = self.site.running().into_iter().filter(|node| !side.contains(node)).collect();
        for down in [&other_side, side] {
            self.site.run_all_but(down).await;
            let via = self.site.running()[0];
            self.propose_unwanted(draft.clone(), via).await?;
        }
        self.end_outage().await;

        self.check_history().await?;
        self.check_finding(FindingKind::BundleForked, true).await
    }

    /// The run ends early if it has used up the version numbers.
    pub async fn veto_run(&mut self, count: usize) -> Verdict {
        for via in self.site.running().into_iter().cycle().take(count) {
            let draft = self.fetch().await?;
            if !self.has_free_version(&draft) {
                break;
            }
            self.propose_unwanted(draft, via).await?;
            self.veto_unwanted().await?;
        }
        Ok(())
    }

    async fn propose_unwanted(&mut self, mut draft: Draft, via: usize) -> Verdict {
        let id = format!("unwanted-{}", self.site.ledger.unique_number());
        let scope = format!(r#"principal in Group::"payouts", action == Action::"sign_raw", resource == Key::"{id}""#);
        draft.append("policy.cedar", &format!("@id(\"{id}\") permit ({scope});\n"));
        let name = self.propose(&draft, via).await?;
        self.unwanted.push(name);
        Ok(())
    }

    async fn check_history(&mut self) -> Verdict {
        // The history need not show the bundles of a node that it names as silent.
        let history = require(&mut self.site, Requirement::HistoryIsComplete, async |site: &Site| {
            let answer = Answer::of(site, "policy history");
            ensure(answer.code == 0 && has_heard_all(&answer.json), answer.text.as_str())?;
            Ok(answer.json)
        })
        .await?;

        let shown = history["bundles"].as_array().unwrap();
        let is_complete = self.unwanted.iter().try_for_each(|name| {
            let digest = name.digest.to_string();
            let is_shown = shown.iter().any(|bundle| bundle["digest"] == digest && bundle["state"] == "waiting");
            ensure(is_shown, format!("the history does not show that {name} is pending"))
        });
        let verdict = self.judge(Requirement::HistoryIsComplete, is_complete);
        self.continue_after(verdict);
        Ok(())
    }

    /// All nodes run and no time lock has ended, so each veto must succeed.
    pub async fn veto_unwanted(&mut self) -> Verdict {
        let unwanted = std::mem::take(&mut self.unwanted);
        let versions: BTreeSet<_> = unwanted.iter().map(|name| name.version).collect();
        for version in &versions {
            let report = self.command(Requirement::VetoesHold, &format!("policy veto {version}")).await?;
            self.has_veto_missed_node |= !has_heard_all(&report);
            self.vetoed_versions.insert(*version);
        }

        let had_twins = versions.len() < unwanted.len();
        if had_twins && !self.has_veto_missed_node {
            self.check_finding(FindingKind::BundleForked, false).await?;
        }
        Ok(())
    }

    /// Vetoes the unwanted bundles first. Afterwards, each node has had its turn to collect votes.
    pub async fn end_time_locks(&mut self) -> Verdict {
        self.veto_unwanted().await?;
        self.site.skip_time(TIME_LOCK_S).await;

        let cluster = &self.site.cluster;
        join_all(self.site.running().into_iter().map(|node| cluster.wait_rounds(node, Task::Housekeeping, 1))).await;
        self.check_vetoes().await
    }

    pub async fn check_vetoes(&mut self) -> Verdict {
        let activated = require(&mut self.site, Requirement::OneChain, checker::activated_bundles).await?;
        self.judge(Requirement::OneChain, checker::have_one_chain(&activated))?;

        let vetoes_hold = activated.iter().map(|bundle| bundle.name).try_for_each(|name| {
            ensure(!self.vetoed_versions.contains(&name.version), format!("{name} became active despite its veto"))
        });
        self.judge(Requirement::VetoesHold, vetoes_hold)
    }
}

fn has_heard_all(report: &Value) -> bool {
    report["unanswered"].as_array().is_none_or(Vec::is_empty)
}
