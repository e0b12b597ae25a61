//! Compares the outcomes of the steps with each node's log.

use super::{Check, Report, Status};
use crate::Run;
use crate::evidence::{Evidence, KeyChange};
use crate::record::{HexDigest, Outcome};
use crate::script::StepType;
use std::collections::BTreeSet;
use tally_audit::event::BootMachine;
use tally_domain::key::KeyRecord;
use tally_domain::key::end::KeyRetirement;

struct Checker<'a> {
    run: &'a Run,
    key: &'a KeyRecord,
    report: &'a mut Report,
}

pub(super) fn check(run: &Run, logs: &[&Evidence<'_>], report: &mut Report) {
    let Some(key) = run.key() else { return report.add("key", Status::Failed, "the run has no key") };
    let mut checker = Checker { run, key, report };
    for check in
        [Checker::certificate, Checker::program, Checker::hsm, Checker::one_time_keys, Checker::backup, Checker::drill]
    {
        logs.iter().for_each(|log| check(&mut checker, log));
    }
    checker.changes(logs);
    checker.trial(logs);
    checker.history(logs);
}

fn describe_change(change: &KeyChange) -> String {
    match change {
        KeyChange::NewShares(record) => {
            let holders: Vec<_> = record.participants.iter().map(|node| node.as_str()).collect();
            format!(
                "the key got new shares (epoch {}, {} of {}), which this run has not checked or drilled",
                record.epoch.0,
                record.threshold.t(),
                holders.join(", ")
            )
        }
        KeyChange::Retirement(KeyRetirement::Retire) => "the key was retired".into(),
        KeyChange::Retirement(KeyRetirement::Destroy) => "the key's destruction was ordered".into(),
    }
}

impl<'a> Checker<'a> {
    /// Adds a check, for the script's step of this type if it has one.
    fn add(&mut self, kind: StepType, subject: &'static str, status: Status, text: String) {
        let is_wanted = |other: StepType| other == kind || other.is_key_step() && kind.is_key_step();
        let step = self.run.script.steps.iter().find(|step| is_wanted(step.kind)).map(|step| step.id.clone());
        self.report.checks.push(Check { step, subject, status, text });
    }

    fn outcomes(&self, log: &Evidence<'_>) -> Vec<&'a Outcome> {
        let own = self.run.outcomes().filter(|(node, _)| *node == Some(&log.head.node));
        own.map(|(_, outcome)| outcome).collect()
    }

    /// The start that covers the key step, or the last one before the closing if the key is older than the run.
    fn machine<'e>(&self, log: &'e Evidence<'_>) -> Option<&'e BootMachine> {
        if self.run.script.adds_key() { log.certified.as_ref()?.machine.as_ref() } else { log.machine.as_ref() }
    }

    fn certificate(&mut self, log: &Evidence<'_>) {
        let node = &log.head.node;
        let name = &self.key.name;
        let n = self.key.threshold.n();
        let (status, text) = match &log.certified {
            Some(found) => (
                Status::Verified,
                format!("entry {} is the certificate of {name}, signed by all {n} holders", found.entry),
            ),
            None => {
                (Status::Failed, format!("the log has no certificate of the key {name} that the transcript describes"))
            }
        };
        self.add(StepType::CreateKey, "key", status, format!("{node}: {text}"));
    }

    fn program(&mut self, log: &Evidence<'_>) {
        let stated = self.outcomes(log).into_iter().filter_map(|outcome| match outcome {
            Outcome::Program { sha256 } => Some(*sha256),
            _ => None,
        });
        let stated: Vec<_> = stated.collect();
        let pinned = &self.run.script.tallyd;
        let (status, text) = match self.machine(log).map(|machine| HexDigest(machine.program)) {
            _ if stated.is_empty() && pinned.is_empty() => return,
            None if pinned.is_empty() => (Status::Statement, "the log does not say which program ran".into()),
            None => (
                Status::Failed,
                "the log does not say which program ran, so the script's digest cannot be checked".into(),
            ),
            Some(ran) if stated.iter().any(|one| *one != ran) => (
                Status::Failed,
                format!("the log says that tallyd {ran} ran, which is not the file that the operator hashed"),
            ),
            Some(ran) if pinned.is_empty() => (
                Status::Verified,
                format!("the log says that tallyd {ran} ran, as the operator recorded; the script lists no digest"),
            ),
            Some(ran) if pinned.contains(&ran) => {
                (Status::Verified, format!("the log says that tallyd {ran} ran, which the script lists"))
            }
            Some(ran) => {
                (Status::Failed, format!("the log says that tallyd {ran} ran, which the script does not list"))
            }
        };
        self.add(StepType::Program, "program", status, format!("{}: {text}", log.head.node));
    }

    fn hsm(&mut self, log: &Evidence<'_>) {
        for outcome in self.outcomes(log) {
            let Outcome::Hsm { serial, .. } = outcome else { continue };
            let (status, text) = match self.machine(log).map(|machine| &machine.hsm_serial) {
                None => (
                    Status::Statement,
                    format!("the operator tested HSM {serial}, but the log does not say which HSM the node used"),
                ),
                Some(used) if used == serial => (
                    Status::Verified,
                    format!("the log says that the node used HSM {serial}, which the operator tested"),
                ),
                Some(used) => (
                    Status::Failed,
                    format!("the operator tested HSM {serial}, but the log says that the node used {used:?}"),
                ),
            };
            self.add(StepType::Hsm, "HSM", status, format!("{}: {text}", log.head.node));
        }
    }

    fn one_time_keys(&mut self, log: &Evidence<'_>) {
        if !self.run.script.has(StepType::ImportKey) {
            return;
        }
        let signed = self.run.one_time_keys();
        let expected: Option<Vec<_>> = self.key.participants.iter().map(|node| Some(signed.get(node)?.0)).collect();
        let (status, text) = if expected.is_some() && log.one_time_keys == expected {
            (Status::Verified, "the import used the one-time keys that the operators signed")
        } else {
            (Status::Failed, "the log shows no import with the one-time keys that the operators signed")
        };
        self.add(StepType::OneTimeKey, "import", status, format!("{}: {text}", log.head.node));
    }

    fn backup(&mut self, log: &Evidence<'_>) {
        let stated: Vec<_> = self.outcomes(log).into_iter().filter_map(Outcome::recovery_key).collect();
        let (status, text) = match log.backup {
            None => (Status::Failed, "the log has no backup of the node's share".into()),
            Some((_, key)) if stated.iter().all(|id| id.0 == key) => {
                (Status::Verified, format!("the share is backed up to recovery key {key}"))
            }
            Some((_, key)) => (
                Status::Failed,
                format!("the share is backed up to recovery key {key}, which is not the one in the transcript"),
            ),
        };
        self.add(StepType::Backup, "backup", status, format!("{}: {text}", log.head.node));
    }

    fn drill(&mut self, log: &Evidence<'_>) {
        for outcome in self.outcomes(log) {
            let Outcome::Drill { files, .. } = outcome else { continue };
            let (status, text) = match log.backup.filter(|(file, _)| files.contains(&HexDigest(*file))) {
                Some((file, _)) => {
                    (Status::Verified, format!("the drill's report lists the backup file in the log, {file}"))
                }
                None => (Status::Failed, "the drill's report does not list the backup file in the log".into()),
            };
            self.add(StepType::Drill, "drill", status, format!("{}: {text}", log.head.node));
        }
    }

    /// Reports each change once. It precedes the closing if any holder says so, because the others may have lagged.
    fn changes(&mut self, logs: &[&Evidence<'_>]) {
        let mut changes: Vec<_> = logs.iter().flat_map(|log| &log.changes).collect();
        changes.sort_by_key(|logged| !logged.is_before_closing);
        let mut reported = Vec::new();
        for logged in changes {
            if reported.contains(&&logged.change) {
                continue;
            }
            reported.push(&logged.change);
            let (status, when) =
                if logged.is_before_closing { (Status::Failed, "before") } else { (Status::Note, "after") };
            let text = format!("{when} the closing, {}", describe_change(&logged.change));
            self.add(StepType::CreateKey, "key", status, text);
        }
    }

    fn trial(&mut self, logs: &[&Evidence<'_>]) {
        let nodes: Vec<_> = logs.iter().filter(|log| log.has_trial).map(|log| log.head.node.as_str()).collect();
        let (status, text) = if !self.run.outcomes().any(|(_, outcome)| matches!(outcome, Outcome::Trial { .. })) {
            (Status::Note, "the run has no trial signature".into())
        } else if nodes.is_empty() {
            (Status::Failed, "no log has the trial signature".into())
        } else {
            (
                Status::Verified,
                format!(
                    "the signature over the run's ID verifies under the key, and is in the logs of {}",
                    nodes.join(", ")
                ),
            )
        };
        self.add(StepType::Trial, "trial", status, text);
    }

    fn history(&mut self, logs: &[&Evidence<'_>]) {
        let text = "each drill took place and decrypted its files; a drill is offline, so no log records it";
        self.add(StepType::Drill, "drill", Status::Statement, text.into());
        if self.key.imported {
            let text = "the key is imported: it once existed in one piece, and any old copy can still sign";
            self.add(StepType::CreateKey, "key", Status::Note, text.into());
        }
        if self.run.script.adopts_key() {
            let text = "the key is adopted from a run that was never closed; this run did not witness how it was made";
            self.add(StepType::AdoptKey, "key", Status::Note, text.into());
        }
        if !self.run.script.releases_key() {
            return;
        }
        let approvers: BTreeSet<_> = logs.iter().flat_map(|log| &log.approvers).map(|name| name.as_str()).collect();
        let (status, text) = match Vec::from_iter(approvers).join(", ") {
            names if names.is_empty() => {
                (Status::Note, "the policy let one client add the key without approvals".into())
            }
            names => (Status::Verified, format!("the request for the key was approved by {names}")),
        };
        self.add(StepType::CreateKey, "approvals", status, text);
        if let Some(count @ 1..) = logs.iter().map(|log| log.other_signatures).max() {
            self.add(
                StepType::CreateKey,
                "key",
                Status::Note,
                format!("the key made {count} or more other signatures before the closing"),
            );
        }
    }
}
