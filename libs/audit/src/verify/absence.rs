//! Finds events that a log leaves out. A node signs its own checkpoints, so it can sign one over a shortened log too.
//! Its work with other nodes is in their logs, and must be in its own (S-5.1).

use super::FINDINGS_MAX;
use super::finding::{Finding, Problem, Witness};
use super::ledger::{Fact, Request, Scope};
use super::machines::Machine;
use super::walk::{Seen, Walk};
use super::warning::{Oddity, Warning};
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
type Try = (Request, Attempt);

/// A node's actions according to its own log.
struct Own<'a> {
    walk: &'a Walk<'a>,
    /// Time of its last entry, or `None` if the log is empty.
    ends: Option<UnixMillis>,
    votes: BTreeSet<Try>,
    releases: BTreeSet<Try>,
}

/// The time and log position of the evidence for an event.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Shown<'a> {
    time: UnixMillis,
    node: &'a NodeName,
    leaf: u64,
}

impl Shown<'_> {
    fn witness(&self) -> Witness {
        Witness { node: self.node.clone(), leaf: self.leaf }
    }
}

/// An event that is missing from a log.
enum Absent {
    Vote,
    Release,
}

/// The attempts of a request by number, each with its signers.
type Tries = BTreeMap<Attempt, Vec<Machine>>;

/// All logs by their machines, and the outcome.
struct Absence<'a> {
    own: BTreeMap<&'a Machine, Own<'a>>,
    /// The latest end time of any log.
    latest: UnixMillis,
    findings: Vec<Finding>,
    warnings: Vec<Warning>,
}

/// Checks every given log against all the others.
pub(super) fn check(walks: &[Walk<'_>], scope: Scope) -> (Vec<Finding>, Vec<Warning>) {
    let mut absence = Absence {
        own: walks.iter().map(|walk| (&walk.machine, own(walk))).collect(),
        latest: walks.iter().map(|walk| walk.time).max().unwrap_or(UnixMillis(0)),
        findings: Vec::new(),
        warnings: Vec::new(),
    };
    absence.votes(walks);
    // With fewer logs, the attempt that led to a signature may be in none of them.
    if scope == Scope::AllSigners {
        absence.releases(walks);
    }
    (absence.findings, absence.warnings)
}

fn own<'a>(walk: &'a Walk<'_>) -> Own<'a> {
    let ends = (walk.report.entries > 0).then_some(walk.time);
    let mut own = Own { walk, ends, votes: BTreeSet::new(), releases: BTreeSet::new() };
    for seen in &walk.facts {
        match &seen.fact {
            Fact::Vote { voter, body } if *voter == walk.machine => drop(own.votes.insert(named(body))),
            Fact::Release { body, .. } => drop(own.releases.insert(named(body))),
            _ => {}
        }
    }
    own
}

fn named(body: &VoteBody) -> Try {
    ((body.tenant.clone(), body.request_id), body.attempt)
}

fn signers(walk: &Walk<'_>, body: &VoteBody) -> Vec<Machine> {
    body.signers.iter().map(|signer| walk.machine_of(body, signer)).collect()
}

/// Every fact with its log and its place.
fn facts<'a>(walks: &'a [Walk<'a>]) -> impl Iterator<Item = (&'a Walk<'a>, Shown<'a>, &'a Fact)> {
    walks.iter().flat_map(|walk| {
        let shown = |seen: &'a Seen| Shown { time: seen.time, node: &walk.report.node, leaf: seen.leaf };
        walk.facts.iter().map(move |seen| (walk, shown(seen), &seen.fact))
    })
}

/// Keeps the earliest place of each.
fn note<'a, K: Ord>(first: &mut BTreeMap<K, Shown<'a>>, what: K, shown: Shown<'a>) {
    let earliest = first.entry(what).or_insert_with(|| shown.clone());
    if shown < *earliest {
        *earliest = shown;
    }
}

impl<'a> Absence<'a> {
    /// Checks that each vote in a certificate is in its voter's own log. A node logs a vote before sending it (S-3.3).
    fn votes(&mut self, walks: &'a [Walk<'_>]) {
        let mut first = BTreeMap::new();
        for (walk, shown, fact) in facts(walks) {
            let (body, voters) = match fact {
                Fact::Release { body, .. } => (body, signers(walk, body)),
                // A vote from a certificate in the home node's log, where all voters are known.
                Fact::Vote { voter, body }
                    if body.home().is_some_and(|home| home == shown.node && *home != voter.node) =>
                {
                    (body, vec![voter.clone()])
                }
                _ => continue,
            };
            for voter in voters {
                if self.own.get(&voter).is_some_and(|own| !own.votes.contains(&named(body))) {
                    note(&mut first, (voter, named(body)), shown.clone());
                }
            }
        }
        for ((voter, what), shown) in first {
            self.judge(&voter, what, &shown, Absent::Vote);
        }
    }

    /// Checks that each signature has an attempt for which all signers logged a release. A certificate alone does not
    /// imply releases: a signer may have crashed first, and the request continued with another attempt.
    fn releases(&mut self, walks: &'a [Walk<'_>]) {
        let (mut signed, mut tries) = (BTreeMap::new(), BTreeMap::<Request, Tries>::new());
        for (walk, shown, fact) in facts(walks) {
            match fact {
                Fact::Completion { request, .. } => note(&mut signed, request.clone(), shown),
                Fact::Release { body, .. } => {
                    let (request, attempt) = named(body);
                    tries.entry(request).or_default().insert(attempt, signers(walk, body));
                }
                _ => {}
            }
        }
        for (request, shown) in signed {
            let of_request = tries.remove(&request).unwrap_or_default();
            let lacking = of_request.into_iter().map(|(attempt, signers)| {
                let what = (request.clone(), attempt);
                let lacks = |own: &Own| !own.releases.contains(&what);
                let without: Vec<_> = signers.into_iter().filter(|s| self.own.get(s).is_none_or(lacks)).collect();
                (without, what)
            });
            // If no attempt is complete, assume that the one with the fewest missing releases produced the signature.
            let Some((without, what)) = lacking.min_by_key(|(without, _)| without.len()) else { continue };
            for signer in &without {
                // A log that lacks the vote too has its finding already.
                if self.own.get(signer).is_some_and(|own| own.votes.contains(&what)) {
                    self.judge(signer, what.clone(), &shown, Absent::Release);
                }
            }
        }
    }

    /// Distinguishes a shortened log from one whose export ended just before the event.
    fn judge(&mut self, machine: &Machine, ((_, request), attempt): Try, shown: &Shown<'_>, absent: Absent) {
        let (node, own) = (&machine.node, self.own.get(machine));
        if own.is_some_and(|own| own.walk.restores.has_forgotten(shown.time)) {
            let what = Oddity::Forgotten { node: node.clone(), request, attempt };
            self.warnings.push(Warning { node: shown.node.clone(), leaf: shown.leaf, what });
            return;
        }
        let ends = own.and_then(|own| own.ends);
        // A node logs its start before it votes, so a log without entries must have been emptied.
        let goes_on = ends.is_none_or(|ends| ends > shown.time.plus(CLOCK_SLACK_MS));
        let shown_by = shown.witness();
        let problem = match absent {
            Absent::Vote if goes_on => Problem::VoteRemoved { voter: node.clone(), request, attempt, shown_by },
            Absent::Release if goes_on => Problem::ReleaseRemoved { signer: node.clone(), request, attempt, shown_by },
            // No later export can exist for a former machine.
            _ if own.is_some_and(|own| own.walk.report.former) => return,
            _ if self.latest > shown.time.plus(EXPORT_SLACK_MS) => {
                Problem::EndsEarly { node: node.clone(), request, attempt, shown_by }
            }
            _ => {
                let what = Oddity::NotYetInOwnLog { node: node.clone(), request, attempt };
                self.warnings.push(Warning { node: shown.node.clone(), leaf: shown.leaf, what });
                return;
            }
        };
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(Finding { node: node.clone(), leaf: None, problem });
        }
    }
}
