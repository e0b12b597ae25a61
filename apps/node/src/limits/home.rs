//! Velocity limits on work that a key's home node does alone with its HSM. If a limit applies, the home node must have
//! a quorum certificate on disk before it calls the HSM. Every other node decides on its vote independently.

use crate::approval;
use crate::disk::commit;
use crate::limits;
use crate::limits::usage;
use crate::node::sessions::Inbound;
use crate::node::{Node, fresh_rng, now};
use crate::request::decisions;
use crate::wire;
use rand::RngExt as _;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::Origin;
use tally_domain::boot::Statement;
use tally_domain::dsse::Envelope;
use tally_domain::reason::Cause;
use tally_domain::token::DomainState;
use tally_domain::vote::VoteBody;
use tally_domain::wrap::WrapKind;
use tally_domain::{Action, Attempt, KekNumber, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::admit::Opened;
use tally_signer::approval::unless_rejected;
use tally_signer::claims::{ClaimConflict, Cleared, HomeBallot, HomeClaim, HomeWork, LinePart, RoomSearch};
use tally_signer::freeze::unless_frozen;
use tally_signer::hsm_sign::admit_hsm_sign;
use tally_signer::tokens::{self, DomainView, admit_token};
use tally_signer::veto::while_active;
use tally_signer::wrap::{FactsFromHome, admit_wrap_as_voter, describe};
use tokio::sync::mpsc;

/// Attempts in one call: one for each time that a request may reserve different ranges, and one more with the last
/// ranges.
const TRIES_MAX: u32 = 4;

/// Pause after a collision, in which the other requests can finish.
const PAUSE_MS: std::ops::Range<u64> = 20..160;

/// Obtains clearance from every limit that applies to this node's next operation. Returns immediately if none applies.
/// The clearance is for immediate use, so do any slow work first. Before voters are asked, the request ID must be
/// reserved for the intent and the permit must be logged.
///
/// # Errors
/// `VELOCITY_LIMIT`, naming the limit, when the budget is exhausted; `VOTERS` when too few nodes are reachable;
/// `CONTENTION` when other requests won every attempt; or a voter's reason for refusing.
pub async fn certify(
    node: &Arc<Node>,
    opened: &Opened,
    work: &HomeWork,
    told: Option<FactsFromHome>,
) -> Result<Cleared, Refusal> {
    if let Some(leave) = work.uncharged() {
        return Ok(leave);
    }
    let mut room_search = room_search(node, work);
    let mut last = Refusal::from(Reason::Contention);
    for _ in 0..TRIES_MAX {
        let outcome = match claimed(node, opened, work, &room_search).await {
            Ok((claim, own)) => collect_votes(node, opened, claim, own, work.approvals(), told).await?,
            // A session that this node leads was faster.
            Err(refusal) if refusal.reason == Reason::Contention => VoteRound::Later(refusal),
            Err(refusal) => return Err(refusal),
        };
        match outcome {
            VoteRound::Cleared(leave) => return Ok(*leave),
            VoteRound::Met(found) => room_search.note_conflicts(&found),
            VoteRound::Later(why) => last = why,
        }
        let pause = fresh_rng().random_range(PAUSE_MS);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
    Err(last)
}

/// Starts the search for budget in this node's own part of each limit bucket. Two home nodes that started at the same
/// end would each vote for the same ranges, and neither would get them.
fn room_search(node: &Node, work: &HomeWork) -> RoomSearch {
    let bundle = node.bundle();
    let nodes = &bundle.roster().nodes;
    let number = nodes.iter().position(|n| n.name == *node.name()).unwrap_or(0);
    let [number, of] = [number, nodes.len()].map(|n| u8::try_from(n).unwrap_or(u8::MAX));
    RoomSearch::new(work.charges()).beginning_with(LinePart { number, of })
}

/// Logs the denial if a limit is exhausted or the key is frozen or retired. Other reasons for missing votes are
/// transient and do not count as decisions.
pub async fn log_refusal(
    node: &Arc<Node>,
    opened: &Opened,
    origin: Origin,
    refusal: Refusal,
    work: &HomeWork,
) -> Refusal {
    match refusal.reason {
        Reason::VelocityLimit => {
            let lines = usage::after_own_refusal(node, &work.claimant(), work.charges(), &refusal);
            decisions::log_refusal_with_usage(node, opened, origin, refusal, lines).await
        }
        Reason::Frozen | Reason::KeyRetired => decisions::log_refusal(node, opened, origin, refusal).await,
        _ => refusal,
    }
}

/// Logs that the request is permitted and how much of its limits is used, before voters are asked.
///
/// # Errors
/// As [`decisions::log_permit_with_usage`].
pub async fn log_permit(
    node: &Arc<Node>,
    opened: &Opened,
    origin: Origin,
    work: &HomeWork,
    summary: &str,
) -> Result<(), Refusal> {
    let usage = || usage::taken(node, &work.claimant(), work.charges());
    decisions::log_permit_with_usage(node, opened, origin, &work.task().rule, summary, Vec::new(), usage).await
}

/// Logs that the limits have budget again, if the request's last audit log entry says that they had none.
///
/// # Errors
/// `STORAGE`.
pub async fn log_room_found(
    node: &Arc<Node>,
    opened: &Opened,
    origin: &Origin,
    work: &HomeWork,
    summary: &str,
) -> Result<(), Refusal> {
    let usage = || usage::taken(node, &work.claimant(), work.charges());
    decisions::log_room_found(node, opened, origin, &work.task().rule, || summary.to_owned(), usage).await
}

/// How a round of votes ended.
enum VoteRound {
    /// A quorum certificate was formed and is on disk.
    Cleared(Box<Cleared>),
    /// Other requests have conflicting reservations. Another range of the bucket may be free.
    Met(Vec<ClaimConflict>),
    /// A voter could not vote just now.
    Later(Refusal),
}

/// Finds free budget and votes to reserve it. A node runs one search at a time, so that its own requests do not
/// collide.
async fn claimed(
    node: &Arc<Node>,
    opened: &Opened,
    work: &HomeWork,
    room_search: &RoomSearch,
) -> Result<(HomeClaim, Statement), Refusal> {
    let _turn = node.room_search.lock().await;
    let by = work.claimant();
    let claims = match limits::find_room(node, &by, room_search)? {
        Ok(claims) => claims.ok_or(Reason::Bug)?,
        Err(full) => return Err(limits::refuse_full(node, &by, work.charges(), full)?),
    };
    limits::in_the_way_of(node, &by, &claims)?;
    let attempts = node.store.attempts(&work.task().tenant, &by.request)?;
    let attempt = Attempt(attempts.iter().map(|row| row.attempt.0).max().unwrap_or(0).saturating_add(1));
    let claim = work.claim(attempt, claims, now())?;
    let (vote, mut step) = claim.vote(&node.boot, now());
    step.writes.extend(limits::names_of(node, work));
    let step = while_active(step, claim.body().bundle);
    commit(node, unless_frozen(step, &opened.intent().key)).await?;
    Ok((claim, vote))
}

/// Asks all other nodes for their votes, until there are enough or too many have refused.
async fn collect_votes(
    node: &Arc<Node>,
    opened: &Opened,
    claim: HomeClaim,
    own: Statement,
    approvals: &[Envelope],
    told: Option<FactsFromHome>,
) -> Result<VoteRound, Refusal> {
    let request = v1::VoteRequest {
        told: told.map(told_out),
        ..limits::vote_request(node, opened.envelope(), approvals, claim.body().to_bytes())
    };
    let bundle = node.bundle();
    let roster = bundle.roster();
    let mut ballot = claim.ballot(own, roster.into());
    let voters = ballot.missing_voters();
    let (fenced, asked): (Vec<_>, Vec<_>) = voters.into_iter().partition(|v| node.peers.status(v).fenced);
    let (sender, mut inbox) = mpsc::channel(asked.len().max(1));
    limits::ask(node, &sender, asked, &request);
    // From here on only the asking tasks hold the channel: it closes when all voters have answered.
    drop(sender);
    let mut refused = Refusals::default();
    for voter in fenced {
        let why = Refusal::new(Reason::Voters).with("node", voter.as_str()).because(Cause::Voter(Reason::RolledBack));
        refused.add(&mut ballot, voter, why, Vec::new());
    }
    while !ballot.is_complete() && refused.possible {
        match inbox.recv().await {
            // An invalid vote counts as none.
            Some(Inbound::Vote(vote)) => drop(ballot.add(vote, roster)),
            Some(Inbound::NoVote(voter, why, found)) => refused.add(&mut ballot, voter, why, found),
            Some(Inbound::Message(..) | Inbound::Unreachable(_)) => {}
            None => break,
        }
    }
    if !ballot.is_complete() {
        return refused.outcome();
    }
    let Ok(certified) = ballot.close(now()) else { return Ok(VoteRound::Later(Reason::Contention.into())) };
    commit(node, unless_frozen(certified.step(&node.boot, now()), &opened.intent().key)).await?;
    Ok(VoteRound::Cleared(Box::new(certified.cleared())))
}

/// The voters that have refused, and why.
struct Refusals {
    possible: bool,
    away: Vec<NodeName>,
    why: Option<Refusal>,
    unready: bool,
    found: Vec<ClaimConflict>,
}

impl Default for Refusals {
    fn default() -> Self {
        Self { possible: true, away: Vec::new(), why: None, unready: false, found: Vec::new() }
    }
}

impl Refusals {
    fn add(&mut self, ballot: &mut HomeBallot, voter: NodeName, why: Refusal, found: Vec<ClaimConflict>) {
        self.possible = ballot.refuse(voter.clone());
        self.found.extend(found);
        match why.reason {
            Reason::Voters => {
                // The voter may not yet know a key that was just created.
                self.unready |= matches!(
                    why.voter_reason(),
                    Some(Reason::KeyNotFound | Reason::DomainNotFound | Reason::KeyNotActive)
                );
                self.away.push(voter);
            }
            // Prefer a reason about the request to "another node is busy with it".
            _ if self.why.as_ref().is_none_or(|known| known.reason == Reason::Contention) => self.why = Some(why),
            _ => {}
        }
    }

    fn outcome(self) -> Result<VoteRound, Refusal> {
        if !self.found.is_empty() {
            return Ok(VoteRound::Met(self.found));
        }
        let away = || {
            let names: Vec<_> = self.away.iter().map(NodeName::as_str).collect();
            Refusal::new(Reason::Voters).with("node", names.join(","))
        };
        match self.why {
            Some(why) if why.reason == Reason::Contention => Ok(VoteRound::Later(why)),
            Some(why) => Err(why),
            None if self.unready => Ok(VoteRound::Later(away())),
            None => Err(away()),
        }
    }
}

/// Handles a home node's request for this node's vote on work that the home node does alone.
///
/// # Errors
/// A [`Refusal`].
pub async fn vote(
    node: &Arc<Node>,
    home: &NodeName,
    opened: &Opened,
    asked: &VoteBody,
    told: Option<v1::ToldByHome>,
) -> Result<v1::VoteResponse, Refusal> {
    let origin = Origin::Peer(home.clone());
    let admitted =
        admitted(node, opened, told).and_then(|(work, summary)| Ok((work.concur(asked, home, now())?, work, summary)));
    let (claim, work, summary) = match admitted {
        Ok(admitted) => admitted,
        Err(refusal) => return Err(decisions::log_refusal(node, opened, origin, refusal).await),
    };
    let claims = claim.body().claims.as_ref().ok_or(Reason::Bug)?;
    let found = limits::in_the_way_of(node, &work.claimant(), claims)?;
    if !found.is_empty() {
        return Ok(v1::VoteResponse { vote: None, in_the_way: limits::in_the_way_out(&found), leaf: None });
    }
    log_permit(node, opened, origin, &work, &summary).await?;
    approval::store_approvals(node, opened, work.approvals()).await?;
    let (vote, mut step) = claim.vote(&node.boot, now());
    step.writes.extend(limits::names_of(node, &work));
    let step = while_active(step, claim.body().bundle);
    commit(node, unless_rejected(unless_frozen(step, &opened.intent().key), opened.intent())).await?;
    let vote = Some(wire::statement_out(&vote));
    Ok(v1::VoteResponse { vote, in_the_way: Vec::new(), leaf: node.last_leaf() })
}

/// Returns this node's own decision on the home node's work, with a summary for the audit log. Each kind of work that a
/// home node does for a client has a match arm here.
fn admitted(node: &Node, opened: &Opened, told: Option<v1::ToldByHome>) -> Result<(HomeWork, String), Refusal> {
    match opened.intent().action {
        Action::Sign => signature(node, opened),
        action if WrapKind::of(action).is_some() => wrapping(node, opened, told),
        Action::Tokenize | Action::TokenizeMany | Action::Reveal | Action::RevealMany | Action::SearchToken => {
            cards(node, opened)
        }
        _ => Err(Refusal::new(Reason::Malformed).with("field", "action")),
    }
}

fn signature(node: &Node, opened: &Opened) -> Result<(HomeWork, String), Refusal> {
    let held = node.hsm_keys.get(&opened.intent().key).ok_or(Reason::KeyNotFound)?;
    let (key, known) = ((&*held.record, held.state()), node.freezes.known());
    let permit = admit_hsm_sign(opened.clone(), key, &held.record.home, &known, &node.bundle(), now())?;
    let summary = permit.summary(&node.bundle());
    Ok((permit.into_work(), summary))
}

fn wrapping(node: &Node, opened: &Opened, told: Option<v1::ToldByHome>) -> Result<(HomeWork, String), Refusal> {
    let held = node.hsm_keys.get(&opened.intent().key).ok_or(Reason::KeyNotFound)?;
    let (key, known) = ((&*held.record, held.state()), node.freezes.known());
    let work = admit_wrap_as_voter(opened, key, &known, told_in(told)?, &node.bundle(), now())?;
    Ok((work, describe(opened.intent()).unwrap_or_default()))
}

fn cards(node: &Node, opened: &Opened) -> Result<(HomeWork, String), Refusal> {
    let held = node.hsm_keys.get(&opened.intent().key).ok_or(Reason::DomainNotFound)?;
    let known = node.freezes.known();
    // Only the home node knows whether the domain is suspended, and it asks for votes only if it is not.
    let doing = Some(DomainState::Active);
    let domain = DomainView { record: &held.record, state: held.state(), doing, freezes: &known };
    let permit = admit_token(opened.clone(), domain, false, &held.record.home, &node.bundle(), now())?;
    Ok((permit.into_work(), tokens::describe(opened.intent()).unwrap_or_default()))
}

fn told_out(told: FactsFromHome) -> v1::ToldByHome {
    // At most 4,096 bytes are wrapped.
    v1::ToldByHome { bytes: u32::try_from(told.bytes).unwrap_or(u32::MAX), kek_version: told.version.0 }
}

fn told_in(told: Option<v1::ToldByHome>) -> Result<FactsFromHome, Refusal> {
    let told = told.filter(|t| t.kek_version != 0).ok_or(Refusal::new(Reason::Malformed).with("field", "told"))?;
    let bytes = usize::try_from(told.bytes).unwrap_or(usize::MAX);
    Ok(FactsFromHome { bytes, version: KekNumber(told.kek_version) })
}
