//! Velocity limits on work that a key's home node does alone with its HSM. If a limit applies, the home node must have
//! a quorum certificate on disk before it calls the HSM. Every other node decides on its vote independently.
//!
//! A bucket's budget is a range of units, and each reservation takes parts of it. Two requests collide if they try to
//! reserve the same units. `home_facts` are the size of the wrapped data and the KEK version, which voters cannot read
//! from the intent.

use crate::clock::now;
use crate::net::wire;
use crate::pipeline::approval;
use crate::pipeline::limits::{self, usage, voters};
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
use tally_domain::{Attempt, KekNumber, NodeName, Reason, Refusal, UnixMillis};
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::approval::unless_rejected;
use tally_signer::card_actions::admit_as_voter;
use tally_signer::freeze::unless_frozen;
use tally_signer::hsm_sign::admit_hsm_sign;
use tally_signer::reservations::{
    BucketConflict, BudgetSearch, Clearance, HomeBallot, HomeReservation, HomeWork, Partition,
};
use tally_signer::size;
use tally_signer::tokens::{self, DomainView, admit_token};
use tally_signer::veto::while_bundle_active;
use tally_signer::wrap::{FactsFromHome, admit_wrap_as_voter, describe};
use tally_tokenization::actions::CardAction;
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
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    work: &HomeWork,
    home_facts: Option<FactsFromHome>,
) -> Result<Clearance, Refusal> {
    if let Some(clearance) = work.uncharged() {
        return Ok(clearance);
    }
    voters::probe_missing(ctx).await;
    let mut budget_search = budget_search(ctx, work);
    let mut last_error = Refusal::from(Reason::Contention);
    for _ in 0..TRIES_MAX {
        let outcome = match reserve(ctx, verified, work, &budget_search).await {
            Ok((reservation, own_vote)) => {
                collect_votes(ctx, verified, reservation, own_vote, work.approvals(), home_facts).await?
            }
            // Another request on this node has reserved the same ranges first, or a heartbeat is on its way.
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

/// Logs the denial if a limit is exhausted or the key is frozen or retired. Other reasons for missing votes are
/// transient and do not count as decisions.
pub async fn log_refusal(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    origin: IntentSender,
    refusal: Refusal,
    work: &HomeWork,
) -> Refusal {
    match refusal.reason {
        Reason::VelocityLimit => {
            let buckets = usage::after_own_refusal(ctx, &work.claimant(), work.charges(), &refusal);
            decisions::log_refusal_with_usage(ctx, verified, origin, refusal, buckets).await
        }
        Reason::Frozen | Reason::KeyRetired => decisions::log_refusal(ctx, verified, origin, refusal).await,
        _ => refusal,
    }
}

/// Logs that the request is permitted and how much of its limits is used, before voters are asked.
///
/// # Errors
/// As [`decisions::log_permit_with_usage`].
pub async fn log_permit(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    origin: IntentSender,
    work: &HomeWork,
    summary: &str,
) -> Result<(), Refusal> {
    let usage = || usage::current(ctx, &work.claimant(), work.charges());
    decisions::log_permit_with_usage(ctx, verified, origin, &work.task().rule, summary, Vec::new(), usage).await
}

/// Logs that the limits have budget again, if the request's last audit log entry says that they had none.
///
/// # Errors
/// `STORAGE`.
pub async fn log_budget_available(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    origin: &IntentSender,
    work: &HomeWork,
    summary: &str,
) -> Result<(), Refusal> {
    let usage = || usage::current(ctx, &work.claimant(), work.charges());
    decisions::log_budget_available(ctx, verified, origin, &work.task().rule, || summary.to_owned(), usage).await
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

/// Finds free budget and votes to reserve it. A node runs one search at a time, so that its own requests do not
/// collide.
async fn reserve(
    ctx: &Arc<Pipeline>,
    verified: &VerifiedIntent,
    work: &HomeWork,
    budget_search: &BudgetSearch,
) -> Result<(HomeReservation, SignedMessage), Refusal> {
    let _search_guard = ctx.budget_search.lock().await;
    let claimant = work.claimant();
    let ranges = match limits::find_budget(ctx, &claimant, budget_search)? {
        Ok(ranges) => ranges.ok_or(Reason::Bug)?,
        Err(exhausted) => return Err(limits::refuse_exhausted(ctx, &claimant, work.charges(), exhausted)?),
    };
    limits::find_conflicts(ctx, work, &ranges)?;
    voters::check_quorum_reachable(ctx)?;
    check_peer_clock_known(ctx)?;
    let attempts = ctx.store.attempts(&work.task().tenant, &claimant.request)?;
    let attempt = Attempt(attempts.iter().map(|row| row.attempt.0).max().unwrap_or(0).saturating_add(1));
    let reservation = work.reserve(attempt, ranges, now())?;
    let (vote, mut batch) = reservation.vote(&ctx.boot, now());
    batch.writes.extend(limits::home_bucket_name_writes(ctx, work));
    let batch = while_bundle_active(batch, reservation.body().bundle);
    commit(ctx, unless_frozen(batch, &verified.intent().key)).await?;
    Ok((reservation, vote))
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
    log_permit(ctx, verified, origin, &work, &summary).await?;
    approval::store_approvals(ctx, verified, work.approvals()).await?;
    let (vote, mut batch) = reservation.vote(&ctx.boot, now());
    batch.writes.extend(limits::home_bucket_name_writes(ctx, &work));
    let batch = while_bundle_active(batch, reservation.body().bundle);
    commit(ctx, unless_rejected(unless_frozen(batch, &verified.intent().key), verified.intent())).await?;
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
