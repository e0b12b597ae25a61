//! Finds events that a log leaves out. A node signs its own checkpoints, so it can sign one over a shortened log too.
//! However, its peers' logs record the votes and signatures that it took part in, and its own log must record them too
//! (S-5.1).
//!
//! A `Walk` holds the results of verifying one log by itself. Its facts are the votes, signatures and releases (sent
//! partial signatures) that the log proves.

use super::FINDINGS_MAX;
use super::finding::{EntryRef, Finding, Problem};
use super::ledger::{Fact, LogCoverage, RequestKey};
use super::machines::Machine;
use super::walk::{LoggedFact, Walk};
use super::warning::{Warning, WarningKind};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::vote::VoteBody;
use tally_domain::{Attempt, NodeName, UnixMillis};

/// A log that continues this long past an event is certain to cover it. The value is five times the allowed clock skew
/// ([`tally_domain::time::CLOCK_TOLERANCE_MS`]), and longer than an entry waits for its disk write.
pub const CLOCK_SLACK_MS: u64 = 5_000;

/// Maximum time between the ends of the logs in one export of running nodes. All checkpoints are taken before any log
/// is read.
pub const EXPORT_SLACK_MS: u64 = 60_000;

/// One attempt of one request.
type AttemptKey = (RequestKey, Attempt);

/// A node's actions according to its own log.
struct OwnLog<'a> {
    walk: &'a Walk<'a>,
    /// Time of its last entry, or `None` if the log is empty.
    ends_at: Option<UnixMillis>,
    votes: BTreeSet<AttemptKey>,
    releases: BTreeSet<AttemptKey>,
}

/// The time and log position of the evidence for an event.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Evidence<'a> {
    time: UnixMillis,
    node: &'a NodeName,
    entry_index: u64,
}

impl Evidence<'_> {
    fn entry_ref(&self) -> EntryRef {
        EntryRef { node: self.node.clone(), entry_index: self.entry_index }
    }
}

/// An event that is missing from a log.
enum OmittedEvent {
    Vote,
    Release,
}

/// The attempts of a request by number, each with its signers.
type Attempts = BTreeMap<Attempt, Vec<Machine>>;

/// The log of each machine, and the findings and warnings collected so far.
struct OmissionCheck<'a> {
    own_logs: BTreeMap<&'a Machine, OwnLog<'a>>,
    /// The latest end time of any log.
    latest_log_end: UnixMillis,
    findings: Vec<Finding>,
    warnings: Vec<Warning>,
}

/// Checks every given log against all the others.
pub(super) fn check(walks: &[Walk<'_>], scope: LogCoverage) -> (Vec<Finding>, Vec<Warning>) {
    let mut checker = OmissionCheck {
        own_logs: walks.iter().map(|walk| (&walk.machine, own_log(walk))).collect(),
        latest_log_end: walks.iter().map(|walk| walk.time).max().unwrap_or(UnixMillis(0)),
        findings: Vec::new(),
        warnings: Vec::new(),
    };
    checker.votes(walks);
    // With fewer logs, the attempt that led to a signature may be in none of them.
    if scope == LogCoverage::AllSigners {
        checker.releases(walks);
    }
    (checker.findings, checker.warnings)
}

fn own_log<'a>(walk: &'a Walk<'_>) -> OwnLog<'a> {
    let ends_at = (walk.report.entries > 0).then_some(walk.time);
    let mut own_log = OwnLog { walk, ends_at, votes: BTreeSet::new(), releases: BTreeSet::new() };
    for logged_fact in &walk.facts {
        match &logged_fact.fact {
            Fact::Vote { voter, body } if *voter == walk.machine => drop(own_log.votes.insert(attempt_key(body))),
            Fact::Release { body, .. } => drop(own_log.releases.insert(attempt_key(body))),
            _ => {}
        }
    }
    own_log
}

fn attempt_key(body: &VoteBody) -> AttemptKey {
    ((body.tenant.clone(), body.request_id), body.attempt)
}

fn signers(walk: &Walk<'_>, body: &VoteBody) -> Vec<Machine> {
    body.signers.iter().map(|signer| walk.machine_at_vote(body, signer)).collect()
}

/// Every fact with its log and its place.
fn facts<'a>(walks: &'a [Walk<'a>]) -> impl Iterator<Item = (&'a Walk<'a>, Evidence<'a>, &'a Fact)> {
    walks.iter().flat_map(|walk| {
        let evidence = |logged_fact: &'a LoggedFact| Evidence {
            time: logged_fact.time,
            node: &walk.report.node,
            entry_index: logged_fact.entry_index,
        };
        walk.facts.iter().map(move |logged_fact| (walk, evidence(logged_fact), &logged_fact.fact))
    })
}

/// Stores `evidence` under `key`, unless earlier evidence is already stored.
fn record_earliest<'a, K: Ord>(earliest_evidence: &mut BTreeMap<K, Evidence<'a>>, key: K, evidence: Evidence<'a>) {
    let earliest = earliest_evidence.entry(key).or_insert_with(|| evidence.clone());
    if evidence < *earliest {
        *earliest = evidence;
    }
}

impl<'a> OmissionCheck<'a> {
    /// Checks that each vote in a certificate is in its voter's own log. A node logs a vote before sending it (S-3.3).
    fn votes(&mut self, walks: &'a [Walk<'_>]) {
        let mut earliest_evidence = BTreeMap::new();
        for (walk, evidence, fact) in facts(walks) {
            let (body, voters) = match fact {
                Fact::Release { body, .. } => (body, signers(walk, body)),
                // A vote from a certificate in the home node's log, where all voters are known.
                Fact::Vote { voter, body }
                    if body.home().is_some_and(|home| home == evidence.node && *home != voter.node) =>
                {
                    (body, vec![voter.clone()])
                }
                _ => continue,
            };
            for voter in voters {
                if self.own_logs.get(&voter).is_some_and(|own_log| !own_log.votes.contains(&attempt_key(body))) {
                    record_earliest(&mut earliest_evidence, (voter, attempt_key(body)), evidence.clone());
                }
            }
        }
        for ((voter, key), evidence) in earliest_evidence {
            self.classify(&voter, key, &evidence, OmittedEvent::Vote);
        }
    }

    /// Checks that each signature has an attempt for which all signers logged a release. A certificate alone does not
    /// imply releases: a signer may have crashed first, and the request continued with another attempt.
    fn releases(&mut self, walks: &'a [Walk<'_>]) {
        let (mut signed, mut attempts) = (BTreeMap::new(), BTreeMap::<RequestKey, Attempts>::new());
        for (walk, evidence, fact) in facts(walks) {
            match fact {
                Fact::Completion { request, .. } => record_earliest(&mut signed, request.clone(), evidence),
                Fact::Release { body, .. } => {
                    let (request, attempt) = attempt_key(body);
                    attempts.entry(request).or_default().insert(attempt, signers(walk, body));
                }
                _ => {}
            }
        }
        for (request, evidence) in signed {
            let request_attempts = attempts.remove(&request).unwrap_or_default();
            let missing_by_attempt = request_attempts.into_iter().map(|(attempt, signers)| {
                let key = (request.clone(), attempt);
                let lacks_release = |own_log: &OwnLog| !own_log.releases.contains(&key);
                let missing_signers: Vec<_> =
                    signers.into_iter().filter(|s| self.own_logs.get(s).is_none_or(lacks_release)).collect();
                (missing_signers, key)
            });
            // If no attempt is complete, assume that the one with the fewest missing releases produced the signature.
            let Some((missing_signers, key)) =
                missing_by_attempt.min_by_key(|(missing_signers, _)| missing_signers.len())
            else {
                continue;
            };
            for signer in &missing_signers {
                // If the log also lacks the vote, that omission has already been reported.
                if self.own_logs.get(signer).is_some_and(|own_log| own_log.votes.contains(&key)) {
                    self.classify(signer, key.clone(), &evidence, OmittedEvent::Release);
                }
            }
        }
    }

    /// Distinguishes a shortened log from one whose export ended just before the event.
    fn classify(
        &mut self,
        machine: &Machine,
        ((_, request), attempt): AttemptKey,
        evidence: &Evidence<'_>,
        omitted: OmittedEvent,
    ) {
        let (node, own_log) = (&machine.node, self.own_logs.get(machine));
        if own_log.is_some_and(|own_log| own_log.walk.restores.is_in_lost_period(evidence.time)) {
            let kind = WarningKind::LostInRestore { node: node.clone(), request, attempt };
            self.warnings.push(Warning { node: evidence.node.clone(), entry_index: evidence.entry_index, kind });
            return;
        }
        let ends_at = own_log.and_then(|own_log| own_log.ends_at);
        // A node logs its start before it votes, so a log without entries must have been emptied.
        let log_continues = ends_at.is_none_or(|ends_at| ends_at > evidence.time.plus(CLOCK_SLACK_MS));
        let evidence_at = evidence.entry_ref();
        let problem = match omitted {
            OmittedEvent::Vote if log_continues => {
                Problem::VoteRemoved { voter: node.clone(), request, attempt, evidence_at }
            }
            OmittedEvent::Release if log_continues => {
                Problem::ReleaseRemoved { signer: node.clone(), request, attempt, evidence_at }
            }
            // No later export can exist for a former machine.
            _ if own_log.is_some_and(|own_log| own_log.walk.report.is_former_machine) => return,
            _ if self.latest_log_end > evidence.time.plus(EXPORT_SLACK_MS) => {
                Problem::EndsEarly { node: node.clone(), request, attempt, evidence_at }
            }
            _ => {
                let kind = WarningKind::NotYetInOwnLog { node: node.clone(), request, attempt };
                self.warnings.push(Warning { node: evidence.node.clone(), entry_index: evidence.entry_index, kind });
                return;
            }
        };
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(Finding { node: node.clone(), entry_index: None, problem });
        }
    }
}
