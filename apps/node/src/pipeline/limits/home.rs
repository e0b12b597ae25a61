//! Velocity limits on work that a key's home node does alone with its HSM. If a limit applies, the home node must have
//! a quorum certificate on disk before it calls the HSM. Every other node decides on its vote independently.
//!
//! A bucket's budget is a range of units, and each reservation takes parts of it. Two requests collide if they try to
//! reserve the same units. `home_facts` are the size of the wrapped data and the KEK version, which voters cannot read
//! from the intent.

mod decided;

pub use decided::Decided;

use crate::clock::now;
use crate::net::wire;
use crate::pipeline::approval;
use crate::pipeline::limits::{self, voters};
use crate::pipeline::request::decisions;
use crate::pipeline::state::Pipeline;
use crate::randomness::fresh_rng;
use crate::state::disk::commit;
use crate::state::inbox::Inbound;
use rand::RngExt as _;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::IntentSender;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::Envelope;
use tally_domain::intent::Effect;
use tally_domain::reason::Cause;
use tally_domain::token::DomainState;
use tally_domain::vote::VoteBody;
use tally_domain::{Attempt, KekNumber, NodeName, Reason, Refusal, Reservations, UnixMillis};
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::card_actions::admit_as_voter;
use tally_signer::freeze::unless_frozen;
use tally_signer::hsm_sign::admit_hsm_sign;
use tally_signer::reservations::buckets::{self, ReserveOutcome};
use tally_signer::reservations::holds::Hold;
use tally_signer::reservations::{
    BucketConflict, BudgetSearch, Clearance, HomeBallot, HomeReservation, HomeWork, Partition,
};
use tally_signer::size;
use tally_signer::tokens::{self, DomainView, admit_token};
use tally_signer::wrap::{FactsFromHome, admit_wrap_as_voter, describe};
use tally_tokenization::actions::CardAction;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Attempts in one call: one for each time that a request may reserve different ranges, and one more with the last
/// ranges.
const TRIES_MAX: u32 = 4;

/// Pause after a collision, in which the other requests can finish.
const PAUSE_MS: std::ops::Range<u64> = 20..160;

/// How long a call waits while others hold the last units of a limit. They do so for about two commits.
const HOLDS_WAIT_MAX: Duration = Duration::from_secs(2);

/// How often such a call looks again. The search reads only memory.
const HOLDS_POLL: Duration = Duration::from_millis(10);

/// Logs the permit, and obtains clearance from every limit that applies to this node's next operation. The clearance is
/// for immediate use, so do any slow work first.
///
/// # Errors
/// `VELOCITY_LIMIT`, naming the limit, when the budget is exhausted; `VOTERS` when too few nodes are reachable;
/// `CONTENTION` when other requests won every attempt; a voter's reason for refusing; or as [`Decided::log_permit`].
pub async fn certify(decided: &Decided<'_>, home_facts: Option<FactsFromHome>) -> Result<Clearance, Refusal> {
    let clearance = match decided.work.uncharged() {
        Some(clearance) => decided.log_permit().await.map(|()| clearance)?,
        None => match run_rounds(decided, home_facts).await {
            Ok(clearance) => clearance,
            Err(refusal) => return Err(decided.log_failure(refusal).await),
        },
    };
    decided.log_budget_available().await?;
    Ok(clearance)
}

/// Asks for votes until a quorum certificate is on disk, with other ranges after each collision.
async fn run_rounds(decided: &Decided<'_>, home_facts: Option<FactsFromHome>) -> Result<Clearance, Refusal> {
    let Decided { ctx, verified, work, .. } = *decided;
    voters::probe_missing(ctx).await;

    let mut budget_search = budget_search(ctx, work);
    let mut last_error = Refusal::from(Reason::Contention);
    for _ in 0..TRIES_MAX {
        let outcome = match reserve(decided, &budget_search).await {
            Ok((reservation, own_vote)) => {
                collect_votes(ctx, verified, reservation, own_vote, work.approvals(), home_facts).await?
            }
            // This node has just voted for another's reservation of the same ranges, or a heartbeat is on its way.
            Err(refusal) if matches!(refusal.reason, Reason::Contention | Reason::Voters) => VoteRound::Retry(refusal),
            Err(refusal) => return Err(refusal),
        };
        match outcome {
            VoteRound::Cleared(clearance) => return Ok(*clearance),
            VoteRound::Conflict(conflicts) => budget_search.note_conflicts(&conflicts),
            VoteRound::Retry(refusal) => last_error = refusal,
        }

        let pause = fresh_rng().random_range(PAUSE_MS);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
    Err(last_error)
}

/// Starts the search for budget in this node's own part of each limit bucket. Two home nodes that started at the same
/// end would each vote for the same ranges, and neither would get them.
fn budget_search(ctx: &Pipeline, work: &HomeWork) -> BudgetSearch {
    let bundle = ctx.bundle();
    let nodes = &bundle.roster().nodes;
    let number = nodes.iter().position(|n| n.name == *ctx.name()).unwrap_or(0);
    let [number, node_count] = [number, nodes.len()].map(|n| u8::try_from(n).unwrap_or(u8::MAX));
    BudgetSearch::new(work.charges()).starting_in(Partition { index: number, count: node_count })
}

/// How a round of votes ended.
enum VoteRound {
    /// A quorum certificate was formed and is on disk.
    Cleared(Box<Clearance>),
    /// Other requests have conflicting reservations. Another range of the bucket may be free.
    Conflict(Vec<BucketConflict>),
    /// A voter could not vote just now.
    Retry(Refusal),
}

/// Finds free budget and votes to reserve it.
async fn reserve(
    decided: &Decided<'_>,
    budget_search: &BudgetSearch,
) -> Result<(HomeReservation, SignedMessage), Refusal> {
    let Decided { ctx, work, .. } = *decided;

    // The hold keeps this node's other calls off these ranges until the vote is in the ledger that they search. The
    // limit does not depend on it: the store refuses a vote for ranges that are taken (invariant 19).
    let (ranges, _hold) = hold_budget(ctx, work, budget_search).await?;
    limits::find_conflicts(ctx, work, &ranges)?;

    // A vote uses up budget, so cast none that cannot become a certificate.
    voters::check_quorum_reachable(ctx)?;
    check_peer_clock_known(ctx)?;

    let attempts = ctx.store.attempts(&work.task().tenant, &work.task().request_id)?;
    let attempt = Attempt(attempts.iter().map(|row| row.attempt.0).max().unwrap_or(0).saturating_add(1));
    let reservation = work.reserve(attempt, ranges, now())?;
    let vote = decided.vote(&reservation).await?;
    Ok((reservation, vote))
}

/// Finds free ranges and holds them. If other calls hold the rest of a budget, waits to see whether they use it.
async fn hold_budget(ctx: &Pipeline, work: &HomeWork, search: &BudgetSearch) -> Result<(Reservations, Hold), Refusal> {
    let claimant = work.claimant();
    let give_up_at = Instant::now() + HOLDS_WAIT_MAX;
    loop {
        let outcome = buckets::reserve(ctx, ctx.budget_holds(), &claimant, search, now, &mut fresh_rng())?;
        match outcome {
            ReserveOutcome::Reserved(ranges, hold) => return Ok((ranges.ok_or(Reason::Bug)?, hold)),
            ReserveOutcome::Exhausted(exhausted) => {
                return Err(limits::refuse_exhausted(ctx, &claimant, work.charges(), exhausted)?);
            }
            ReserveOutcome::HeldByOthers if Instant::now() >= give_up_at => return Err(Reason::Contention.into()),
            ReserveOutcome::HeldByOthers => tokio::time::sleep(HOLDS_POLL).await,
        }
    }
}

/// A home node votes before it asks any peer, so only a heartbeat can show that its clock is not ahead.
fn check_peer_clock_known(ctx: &Pipeline) -> Result<(), Refusal> {
    let bundle = ctx.bundle();
    let nodes = &bundle.roster().nodes;
    if nodes.len() == 1 || ctx.peers.latest_time().is_some() {
        return Ok(());
    }
    let peers: Vec<_> = nodes.iter().filter(|node| node.name != *ctx.name()).map(|node| node.name.as_str()).collect();
    Err(Refusal::new(Reason::Voters).with("node", peers.join(",")))
}

/// Asks all other nodes for their votes, until there are enough or too many have refused.
async fn collect_votes(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    reservation: HomeReservation,
    own_vote: SignedMessage,
    approvals: &[Envelope],
    home_facts: Option<FactsFromHome>,
) -> Result<VoteRound, Refusal> {
    let request = v1::VoteRequest {
        told: home_facts.map(home_facts_to_proto),
        ..limits::vote_request(ctx, verified.envelope(), approvals, reservation.body().to_bytes())
    };
    let bundle = ctx.bundle();
    let roster = bundle.roster();
    let mut ballot = reservation.ballot(own_vote, roster.into());
    let voters = ballot.missing_voters();
    let (fenced, eligible): (Vec<_>, Vec<_>) = voters.into_iter().partition(|v| ctx.peers.status(v).fenced);
    let (sender, mut inbox) = mpsc::channel(eligible.len().max(1));
    limits::request_votes(ctx, &sender, eligible, &request, size::extra_step_time(verified.intent()));
    // From here on only the asking tasks hold the channel: it closes when all voters have answered.
    drop(sender);
    let mut refused = Refusals::default();
    for voter in fenced {
        let refusal =
            Refusal::new(Reason::Voters).with("node", voter.as_str()).with_cause(Cause::Voter(Reason::RolledBack));
        refused.add(&mut ballot, voter, refusal, Vec::new());
    }
    while !ballot.is_complete() && refused.quorum_possible {
        match inbox.recv().await {
            // An invalid vote counts as none.
            Some(Inbound::Vote(vote)) => drop(ballot.add(vote, roster)),
            Some(Inbound::NoVote(voter, refusal, conflicts)) => refused.add(&mut ballot, voter, refusal, conflicts),
            Some(Inbound::Message(..) | Inbound::Unreachable(_)) => {}
            None => break,
        }
    }
    if !ballot.is_complete() {
        return refused.outcome();
    }
    let Ok(certified) = ballot.close(now()) else { return Ok(VoteRound::Retry(Reason::Contention.into())) };
    commit(ctx, unless_frozen(certified.batch(&ctx.boot, now()), &verified.intent().key)).await?;
    Ok(VoteRound::Cleared(Box::new(certified.into_clearance())))
}

/// The voters that have refused, and why.
struct Refusals {
    quorum_possible: bool,
    unreachable: Vec<NodeName>,
    refusal: Option<Refusal>,
    voter_lacks_key: bool,
    conflicts: Vec<BucketConflict>,
}

impl Default for Refusals {
    fn default() -> Self {
        Self {
            quorum_possible: true,
            unreachable: Vec::new(),
            refusal: None,
            voter_lacks_key: false,
            conflicts: Vec::new(),
        }
    }
}

impl Refusals {
    fn add(&mut self, ballot: &mut HomeBallot, voter: NodeName, refusal: Refusal, conflicts: Vec<BucketConflict>) {
        self.quorum_possible = ballot.record_refusal(voter.clone());
        self.conflicts.extend(conflicts);
        match refusal.reason {
            Reason::Voters => {
                // The voter may not yet know a key that was just created.
                self.voter_lacks_key |= matches!(
                    refusal.voter_reason(),
                    Some(Reason::KeyNotFound | Reason::DomainNotFound | Reason::KeyNotActive)
                );
                self.unreachable.push(voter);
            }
            // Prefer a reason about the request to "another node is busy with it".
            _ if self.refusal.as_ref().is_none_or(|earlier| earlier.reason == Reason::Contention) => {
                self.refusal = Some(refusal)
            }
            _ => {}
        }
    }

    fn outcome(self) -> Result<VoteRound, Refusal> {
        if !self.conflicts.is_empty() {
            return Ok(VoteRound::Conflict(self.conflicts));
        }
        let unreachable = || {
            let names: Vec<_> = self.unreachable.iter().map(NodeName::as_str).collect();
            Refusal::new(Reason::Voters).with("node", names.join(","))
        };
        match self.refusal {
            Some(refusal) if refusal.reason == Reason::Contention => Ok(VoteRound::Retry(refusal)),
            Some(refusal) => Err(refusal),
            None if self.voter_lacks_key => Ok(VoteRound::Retry(unreachable())),
            None => Err(unreachable()),
        }
    }
}

/// Handles a home node's request for this node's vote on work that the home node does alone.
///
/// # Errors
/// A [`Refusal`].
pub async fn vote(
    ctx: &Arc<Pipeline>,
    home: &NodeName,
    verified: &VerifiedIntent,
    proposed: &VoteBody,
    home_facts: Option<v1::ToldByHome>,
    received_at: UnixMillis,
) -> Result<v1::VoteResponse, Refusal> {
    let origin = IntentSender::Peer(home.clone());
    let admitted = admitted(ctx, verified, home_facts)
        .and_then(|(work, summary)| Ok((work.check_vote_request(proposed, home, received_at)?, work, summary)));
    let (reservation, work, summary) = match admitted {
        Ok(admitted) => admitted,
        Err(refusal) => return Err(decisions::log_refusal(ctx, verified, origin, refusal).await),
    };

    let ranges = reservation.body().reservations.as_ref().ok_or(Reason::Bug)?;
    let conflicts = limits::find_conflicts(ctx, &work, ranges)?;
    if !conflicts.is_empty() {
        return Ok(v1::VoteResponse { vote: None, in_the_way: limits::conflicts_to_proto(&conflicts), leaf: None });
    }

    let decided = Decided { ctx, verified, origin: &origin, work: &work, summary: &summary };
    if !work.approvals().is_empty() {
        // The store accepts approvals only for a known request, and this one may be new to this node.
        decided.log_permit().await?;
        approval::store_approvals(ctx, verified, work.approvals()).await?;
    }
    let vote = match decided.vote(&reservation).await {
        Ok(vote) => vote,
        // The log has every decision, even if the store refuses the vote.
        Err(refusal) => return decided.log_permit().await.and(Err(refusal)),
    };
    let vote = Some(wire::signed_message_to_proto(&vote));
    Ok(v1::VoteResponse { vote, in_the_way: Vec::new(), leaf: None })
}

/// Returns this node's own decision on the home node's work, with a summary for the audit log. Each kind of work that a
/// home node does for a client has a match arm here.
fn admitted(
    ctx: &Pipeline,
    verified: &VerifiedIntent,
    home_facts: Option<v1::ToldByHome>,
) -> Result<(HomeWork, String), Refusal> {
    match verified.intent().action_kind().effect() {
        Effect::Signs => admit_signature(ctx, verified),
        Effect::Wraps => admit_wrapping(ctx, verified, home_facts),
        Effect::UsesCards => admit_cards(ctx, verified),
        Effect::HandlesTokens | Effect::Manages => Err(Refusal::malformed("action")),
    }
}

fn admit_signature(ctx: &Pipeline, verified: &VerifiedIntent) -> Result<(HomeWork, String), Refusal> {
    let entry = ctx.hsm_keys.get(&verified.intent().key).ok_or(Reason::KeyNotFound)?;
    let key = (&*entry.record, entry.state());
    let freezes = ctx.freezes.ledger();
    let permit = admit_hsm_sign(verified.clone(), key, &entry.record.home, &freezes, &ctx.bundle(), now())?;
    let summary = permit.summary(&ctx.bundle());
    Ok((permit.into_work(), summary))
}

fn admit_wrapping(
    ctx: &Pipeline,
    verified: &VerifiedIntent,
    home_facts: Option<v1::ToldByHome>,
) -> Result<(HomeWork, String), Refusal> {
    let entry = ctx.hsm_keys.get(&verified.intent().key).ok_or(Reason::KeyNotFound)?;
    let key = (&*entry.record, entry.state());
    let freezes = ctx.freezes.ledger();
    let work = admit_wrap_as_voter(verified, key, &freezes, home_facts_from_proto(home_facts)?, &ctx.bundle(), now())?;
    Ok((work, describe(verified.intent()).unwrap_or_default()))
}

fn admit_cards(ctx: &Pipeline, verified: &VerifiedIntent) -> Result<(HomeWork, String), Refusal> {
    let entry = ctx.hsm_keys.get(&verified.intent().key).ok_or(Reason::DomainNotFound)?;
    let freezes = ctx.freezes.ledger();
    // Only the home node knows whether the domain is suspended, and it asks for votes only if it is not.
    let domain_state = Some(DomainState::Active);
    let domain = DomainView { record: &entry.record, state: entry.state(), domain_state, freezes: &freezes };
    let home = &entry.record.home;
    let bundle = ctx.bundle();
    let work = match CardAction::of(verified.intent()).transpose()? {
        Some(action) => admit_as_voter(&action, verified.clone(), domain, home, &bundle, now())?,
        None => admit_token(verified.clone(), domain, false, home, &bundle, now())?.into_work(),
    };
    Ok((work, tokens::describe(verified.intent()).unwrap_or_default()))
}

fn home_facts_to_proto(home_facts: FactsFromHome) -> v1::ToldByHome {
    // At most 4,096 bytes are wrapped.
    v1::ToldByHome { bytes: u32::try_from(home_facts.bytes).unwrap_or(u32::MAX), kek_version: home_facts.version.0 }
}

fn home_facts_from_proto(home_facts: Option<v1::ToldByHome>) -> Result<FactsFromHome, Refusal> {
    let home_facts =
        home_facts.filter(|t| t.kek_version != 0).ok_or(Refusal::new(Reason::Malformed).with("field", "told"))?;
    let bytes = usize::try_from(home_facts.bytes).unwrap_or(usize::MAX);
    Ok(FactsFromHome { bytes, version: KekNumber(home_facts.kek_version) })
}
