//! Decides what the evidence shows about one log.
//!
//! A log witness cosigns only one history under an origin. Operators who have rewritten a log can therefore present no
//! cosignature, one from before the fork, a renewed one for the unchanged beginning, or one under a new origin. Each of
//! these is a finding.

use super::evidence::{self, Claim, Item, Source};
use super::scan::{self, Query, Scan};
use super::{Restore, VerifiedLog, WitnessCheck};
use crate::formatting::utc;
use std::collections::{BTreeMap, BTreeSet};
use tally_audit::origin::PublicOrigin;
use tally_audit::witness::VerifierKey;
use tally_audit_verify::witness::{Cosignature, Quorum};
use tally_domain::UnixMillis;

/// How far a quorum's clocks may be ahead of the auditor's. A later cosignature would stay recent for too long.
const CLOCK_AHEAD_MAX_MS: u64 = 10 * 60 * 1_000;

/// The most findings about the files of one log. After a fork, every later checkpoint is one.
const FILE_FINDINGS_MAX: usize = 10;

pub(super) struct Verdict<'a> {
    pub(super) log: &'a VerifiedLog,
    pub(super) findings: Vec<String>,
    /// The largest checkpoint that has a quorum under the origin that the policy lists.
    pub(super) witnessed: Option<WitnessedPrefix>,
    pub(super) origins: BTreeMap<String, OriginUse>,
    /// The number of the auditor's own checkpoints that match the log.
    pub(super) supplied: u64,
    /// The number of time stamps that match the log.
    pub(super) timestamps: u64,
    /// The size and the stated time of the one that covers most.
    pub(super) last_timestamp: Option<(u64, UnixMillis)>,
}

pub(super) struct WitnessedPrefix {
    pub(super) size: u64,
    pub(super) as_of: UnixMillis,
    pub(super) cosignatures: Vec<Cosignature>,
}

/// An origin under which the log's machine has signed.
pub(super) struct OriginUse {
    pub(super) cause: Cause,
    /// The size of its largest checkpoint that matches the log.
    matching_size: Option<u64>,
    /// The size of its largest checkpoint whose end an accepted restore has discarded.
    pub(super) discarded_size: Option<u64>,
}

/// Why a log has an origin.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Roster,
    Restore(Restore),
    /// The origin names a restore that the log does not have.
    Unknown,
}

impl Cause {
    /// The index from which on the log has had the origin.
    fn start(self) -> u64 {
        if let Self::Restore(restore) = self { restore.entry_index } else { 0 }
    }
}

struct Judge<'a> {
    check: &'a WitnessCheck,
    log: &'a VerifiedLog,
    /// The origin that the policy lists for the log's key.
    listed: Option<PublicOrigin>,
    scan: Scan,
}

/// Judges one log. The evidence is read twice, so that only one root for each file stays in memory.
pub(super) fn log<'a>(check: &WitnessCheck, log: &'a VerifiedLog) -> anyhow::Result<Verdict<'a>> {
    let listed = check.policy.logs().iter().find(|key| *key.public_key() == log.identity);
    let listed = listed.and_then(|key| PublicOrigin::parse(key.name()));
    let mut judge = Judge { check, log, listed, scan: Scan::default() };
    let mut query = Query { sizes: BTreeSet::new(), tail_from: None, since: check.since() };
    let mut expected = 0;
    evidence::for_each(check, log, |item| match item {
        Item::Claim(claim) => {
            query.sizes.insert(claim.size);
            query.tail_from = query.tail_from.max(judge.quorum_time(&claim).map(|_| claim.size));
        }
        Item::Expected(size) => expected = size.max(expected),
        Item::Invalid(_) => {}
    })?;
    judge.scan = scan::run(log, &query)?;

    let findings = Vec::new();
    let origins = BTreeMap::new();
    let mut verdict =
        Verdict { log, findings, witnessed: None, origins, supplied: 0, timestamps: 0, last_timestamp: None };
    let mut about_files = BTreeSet::new();
    evidence::for_each(check, log, |item| {
        about_files.extend(match item {
            Item::Claim(claim) => judge.compare(*claim, &mut verdict).err(),
            Item::Invalid(finding) => Some(finding),
            Item::Expected(_) => None,
        });
        if about_files.len() > FILE_FINDINGS_MAX {
            about_files.pop_last();
        }
    })?;
    verdict.findings.extend(about_files);
    // A former machine cannot obtain cosignatures any more, and may have left before there were log witnesses.
    if check.policy.requires_cosignatures() && (judge.listed.is_some() || !log.is_former_machine) {
        let outcome = judge.check_origin(&verdict).and_then(|()| judge.check_coverage(&verdict, expected));
        verdict.findings.extend(outcome.err());
    }
    Ok(verdict)
}

impl Judge<'_> {
    fn quorum_time(&self, claim: &Claim) -> Option<UnixMillis> {
        let Quorum::Met { as_of } = claim.witnessed.quorum else { return None };
        let is_listed = self.listed.as_ref() == Some(&claim.origin);
        (is_listed && as_of <= self.check.now.plus(CLOCK_AHEAD_MAX_MS)).then_some(as_of)
    }

    fn cause(&self, origin: &PublicOrigin) -> Cause {
        let Some(mark) = origin.restore else { return Cause::Roster };
        let found = self.scan.restores.iter().find(|(_, leaf_hash)| mark.is_of_entry(leaf_hash));
        found.map_or(Cause::Unknown, |(restore, _)| Cause::Restore(*restore))
    }

    /// Compares a checkpoint with the log, and adds it to the verdict.
    fn compare(&self, claim: Claim, verdict: &mut Verdict<'_>) -> Result<(), String> {
        let size = claim.size;
        let cause = self.cause(&claim.origin);
        let path = claim.path.display();
        let matches = self.scan.roots.get(&size) == Some(&claim.root);
        if !matches && !self.is_discarded(&claim) {
            let names: Vec<_> = claim.witnessed.cosignatures.iter().map(|one| one.witness.as_str()).collect();
            let cosigned = if names.is_empty() { String::new() } else { format!(", cosigned by {}", names.join(", ")) };
            let problem = if size > self.log.size {
                format!("the log has only {} entries; it was cut short, or the export is older", self.log.size)
            } else {
                "the log has other entries; its history was rewritten".into()
            };
            return Err(format!("{path} is this node's checkpoint of {size} entries{cosigned}, but {problem}"));
        }
        if matches && cause == Cause::Unknown {
            return Err(format!("{path} has the origin {}, {cause}", claim.origin));
        }
        let unused = OriginUse { cause, matching_size: None, discarded_size: None };
        let origin = verdict.origins.entry(claim.origin.to_string()).or_insert(unused);
        if !matches {
            origin.discarded_size = origin.discarded_size.max(Some(size));
            return Ok(());
        }
        origin.matching_size = origin.matching_size.max(Some(size));
        match claim.source {
            Source::Cosigned => {}
            Source::Supplied => verdict.supplied += 1,
            Source::Timestamp(time) => {
                verdict.timestamps += 1;
                verdict.last_timestamp = verdict.last_timestamp.max(Some((size, time)));
            }
        }
        if let Some(as_of) = self.quorum_time(&claim)
            && verdict.witnessed.as_ref().is_none_or(|best| (best.size, best.as_of) < (size, as_of))
        {
            verdict.witnessed = Some(WitnessedPrefix { size, as_of, cosignatures: claim.witnessed.cosignatures });
        }
        Ok(())
    }

    /// Whether a restore explains why the log differs from a checkpoint. Operators can stage a restore, so it counts
    /// only if the auditor has accepted it, by listing its origin or a later one.
    fn is_discarded(&self, claim: &Claim) -> bool {
        let Some(listed) = &self.listed else { return false };
        let count = |origin: &PublicOrigin| origin.restore.map_or(0, |mark| mark.count);
        let accepted_since = self.cause(&claim.origin).start() + 1..=self.cause(listed).start();
        let discards = |r: &Restore| accepted_since.contains(&r.entry_index) && r.resumes_at < claim.size;
        count(&claim.origin) <= count(listed) && self.log.restores.iter().any(discards)
    }

    /// Checks that the policy lists the origin that the log has now.
    fn check_origin(&self, verdict: &Verdict<'_>) -> Result<(), String> {
        let listed = self.listed.as_ref().map(|listed| (listed.to_string(), self.cause(listed)));
        let is_listed = |origin: &str| listed.as_ref().is_some_and(|(listed, _)| listed == origin);
        let start = listed.as_ref().map_or(0, |(_, cause)| cause.start());
        let in_use = verdict.origins.iter().filter(|(_, o)| o.matching_size.is_some() && o.cause.start() >= start);
        let newest = in_use.max_by_key(|(origin, o)| (o.matching_size, is_listed(origin)));
        match (&listed, newest) {
            (Some((origin, cause @ Cause::Unknown)), _) => Err(format!("the witness policy lists {origin}, {cause}")),
            (_, Some((origin, OriginUse { cause, .. }))) if !is_listed(origin) => Err(format!(
                "the witness policy does not list its origin {origin}, {cause}. Log witnesses accept any history under \
                 a new origin. If you know why it is new, list this node as: log {}",
                VerifierKey::for_log(origin, &self.log.identity)
            )),
            (None, _) => Err("the witness policy does not list it, and it has no cosigned checkpoint".into()),
            (Some(_), _) => Ok(()),
        }
    }

    /// Checks that a quorum has cosigned enough of the log, recently enough.
    fn check_coverage(&self, verdict: &Verdict<'_>, expected: u64) -> Result<(), String> {
        let advice = "`tally node status` shows whether a log witness is unreachable or refuses the log";
        let Some(WitnessedPrefix { size, as_of, .. }) = verdict.witnessed else {
            return Err(format!("no checkpoint has the cosignatures that the witness policy requires; {advice}"));
        };
        let since = self.check.since();
        let problem = if self.log.is_former_machine {
            return Ok(());
        } else if as_of < since {
            format!("the audit requires {} or later (for an older export, pass --witnessed-since)", utc(since))
        } else if let Some((index, time)) = self.scan.old_entry_in_tail {
            format!("entry {index} has been in the log since {}", utc(time))
        } else if size < expected && self.check.since.is_none() {
            format!("the export asked for cosignatures over {expected} entries")
        } else {
            return Ok(());
        };
        Err(format!(
            "{size} of {} entries are witnessed as of {}, but {problem}. Later history may have been rewritten; {advice}",
            self.log.size,
            utc(as_of)
        ))
    }
}
