//! Spending limits at this node: the charges of a request, the search for room, and votes for leaders whose sessions
//! this node does not sign in. Each limit counts on lines (`LineId`): one for each value that it counts separately by.
//! Work that one node does alone is in `home`, reports of the usage are in `usage`.

pub mod home;
pub mod usage;

use crate::approval;
use crate::disk::commit;
use crate::node::holds::Hold;
use crate::request;
use crate::request::decisions;
use crate::wire;

use crate::node::sessions::Inbound;
use crate::node::{Node, fresh_rng, now};
use crate::wire::reply;

use rand::rngs::StdRng;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::claim::{Claimant, LineMemory};
use tally_domain::dsse::Envelope;
use tally_domain::ports::store::Write;
use tally_domain::reason::Cause;
use tally_domain::vote::VoteBody;
use tally_domain::{Charge, Claims, Digest, Interval, LineId, NodeName, Reason, Refusal};
use tally_policy::{Bundle, DecisionRequest, PolicyAction};
use tally_proto::v1;
use tally_signer::admit::{Permit, Subject, admit_sign};
use tally_signer::approval::unless_rejected;
use tally_signer::claims::{self, ClaimConflict, HomeWork, LinePart, LineSearch, NoRoom, Room, RoomSearch};
use tally_signer::freeze::unless_frozen;
use tokio::sync::mpsc;

/// The charges of a signature on the bundle's limits.
///
/// # Errors
/// `VELOCITY_LIMIT` when a limit would never allow it, however much of it is left.
pub fn charges(bundle: &Bundle, subject: &Subject) -> Result<Vec<Charge>, Refusal> {
    let intent = subject.intent();
    let action = PolicyAction::Sign(subject.facts());
    let request = DecisionRequest { client: &intent.client, key: &intent.key, action };
    tally_policy::charges(bundle, &request)
        .map_err(|over| Refusal::over_limit(over.limit().clone(), None).with("detail", over.to_string()))
}

/// Writes that store the names of the lines that a request is charged on, except those stored since this start.
pub fn names(node: &Node, permit: &Permit) -> Vec<Write> {
    if permit.charges().iter().all(|charge| node.named_lines.has(&charge.line)) {
        return Vec::new();
    }
    let subject = permit.subject();
    let intent = subject.intent();
    let action = PolicyAction::Sign(subject.facts());
    let request = DecisionRequest { client: &intent.client, key: &intent.key, action };
    let mut named = tally_policy::lines(&node.bundle(), &request);
    named.retain(|named| node.named_lines.note(named.line));
    named.into_iter().map(Write::NameLine).collect()
}

/// As [`names`], for work that one node does alone, this one or another.
pub fn names_of(node: &Node, work: &HomeWork) -> Vec<Write> {
    let new = work.lines().iter().filter(|named| node.named_lines.note(named.line));
    new.cloned().map(Write::NameLine).collect()
}

/// Reads the claims in a proposal.
///
/// # Errors
/// `MALFORMED`.
pub fn claims_in(bytes: &[u8]) -> Result<Option<Claims>, Refusal> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let malformed = |_| Refusal::new(Reason::Malformed).with("field", "claims");
    Claims::from_bytes(bytes).map(Some).map_err(malformed)
}

/// Begins a search for room. Each node begins in its own part of a line, to keep out of other leaders' way.
pub fn room_search(node: &Node, permit: &Permit) -> RoomSearch {
    let record = permit.subject().record();
    let number = record.party(node.name()).map_or(0, |party| party.get().saturating_sub(1));
    RoomSearch::new(permit.charges()).beginning_with(LinePart { number, of: record.threshold.n() })
}

/// Why a request cannot claim its charges now.
pub enum NotReserved {
    /// A line is full, as far as this node knows.
    Full(NoRoom),
    /// Running sessions hold the room that is left, and may yet give it back.
    Held,
}

/// Claims room on every line that a request is charged on, and holds it until the session is over. The search goes by
/// this node's memory and by the claims that voters have reported to `room_search`.
///
/// # Errors
/// [`NotReserved`]; `STORAGE`.
pub fn reserve(
    node: &Node,
    permit: &Permit,
    room_search: &RoomSearch,
) -> Result<Result<(Option<Claims>, Hold), NotReserved>, Refusal> {
    let by = permit.claimant();
    // Read lines that are not in memory yet first: the search below keeps all other requests from the holds.
    room_search.charges().try_for_each(|charge| look(node, charge.line, |_| ()))?;
    let mut refused = None;
    let placed = node.holds.reserve(&by, |others| {
        let placed = search(node, &by, room_search, |line| others.of(line).collect());
        placed.map_err(|refusal| refused = Some(refusal)).ok()?.ok()
    });
    match (placed, refused) {
        (Some(placed), _) => Ok(Ok(placed)),
        (None, Some(refusal)) => Err(refusal),
        (None, None) => Ok(Err(match find_room(node, &by, room_search)? {
            Ok(_) => NotReserved::Held,
            Err(full) => NotReserved::Full(full),
        })),
    }
}

/// Claims room for this node's own work, by its memory and the claims that voters have reported to `room_search`.
/// Nothing is held: `home` makes one such search at a time.
///
/// # Errors
/// [`NoRoom`]; `STORAGE`.
pub fn find_room(
    node: &Node,
    by: &Claimant,
    room_search: &RoomSearch,
) -> Result<Result<Option<Claims>, NoRoom>, Refusal> {
    search(node, by, room_search, |_| Vec::new())
}

fn search(
    node: &Node,
    by: &Claimant,
    room_search: &RoomSearch,
    held: impl Fn(LineId) -> Vec<Interval>,
) -> Result<Result<Option<Claims>, NoRoom>, Refusal> {
    let at = now();
    let see = |search: &LineSearch<'_>, rng: &mut StdRng| {
        let held = held(search.charge.line).into_iter();
        let see = |memory: &LineMemory, room: &mut Room| room.see(memory, by, search, held, rng);
        node.lines.room(&*node.store, search.charge, at, see).map_err(|e| reply::of_store(&e))
    };
    room_search.find_room(see, at, &mut fresh_rng())
}

/// Holds a leader's claims until the session is over, unless another request holds a part of them.
///
/// # Errors
/// `CONTENTION`.
pub fn hold(node: &Node, permit: &Permit, claims: Option<&Claims>) -> Result<Hold, Refusal> {
    node.holds.take(&permit.claimant(), claims).ok_or_else(|| Reason::Contention.into())
}

/// The refusal for a full line: which limit, and in how many seconds there is room for the request (`room_in_s`), if
/// nothing else takes it and as far as this node remembers. If very much has to come free, that is the least time.
///
/// # Errors
/// `STORAGE`.
pub fn refuse_full(node: &Node, by: &Claimant, charges: &[Charge], full: NoRoom) -> Result<Refusal, Refusal> {
    let at = now();
    let mut room_at = at;
    for charge in charges {
        let when = |memory: &LineMemory, room: &mut Room| room.room_at(memory, by, charge);
        let when = node.lines.room(&*node.store, charge, at, when).map_err(|e| reply::of_store(&e))?;
        room_at = room_at.max(when);
    }
    let seconds = room_at.0.saturating_sub(at.0).div_ceil(1_000);
    // If there is room by this node's memory, others know of more claims, and this node cannot tell when those end.
    Ok(Refusal::over_limit(full.limit, (seconds > 0).then_some(seconds)))
}

/// The claims in this node's memory that conflict with the given ones.
///
/// # Errors
/// `STORAGE`; `CLOCK_SKEW` or `VELOCITY_LIMIT` when no other place would do either.
pub fn in_the_way(node: &Node, permit: &Permit, claims: Option<&Claims>) -> Result<Vec<ClaimConflict>, Refusal> {
    claims.map_or(Ok(Vec::new()), |claims| in_the_way_of(node, &permit.claimant(), claims))
}

/// As [`in_the_way`], for any claimant.
///
/// # Errors
/// As [`in_the_way`].
pub fn in_the_way_of(node: &Node, by: &Claimant, claims: &Claims) -> Result<Vec<ClaimConflict>, Refusal> {
    let mut found = Vec::new();
    for claim in claims.lines() {
        let found_here = |memory: &LineMemory| claims::find_conflict(by, claim, claims.issued_at(), memory);
        found.extend(look(node, claim.line(), found_here)??);
    }
    Ok(found)
}

/// Builds the request for the vote of a node outside S.
pub fn vote_request(node: &Node, envelope: &Envelope, approvals: &[Envelope], vote: Vec<u8>) -> v1::VoteRequest {
    v1::VoteRequest {
        intent: Some(wire::envelope_out(envelope)),
        vote,
        bundle_digest: node.bundle().digest().0.to_vec(),
        approvals: approvals.iter().map(wire::envelope_out).collect(),
        told: None,
    }
}

/// Asks voters, each in a task of its own; their answers arrive in `inbox`.
pub fn ask(node: &Arc<Node>, inbox: &mpsc::Sender<Inbound>, voters: Vec<NodeName>, request: &v1::VoteRequest) {
    for voter in voters {
        let (node, inbox, request) = (node.clone(), inbox.clone(), request.clone());
        tokio::spawn(async move {
            let mut answer = node.peers.call(&voter, |mut p| async move { p.vote(request).await }).await;
            if let Ok(answer) = &mut answer {
                node.fences.keep_leaf(&voter, answer.leaf.take().map(wire::statement_in));
            }
            // The session may have ended meanwhile, and then needs no answer.
            let _ = inbox.send(answered(voter, answer)).await;
        });
    }
}

fn answered(voter: NodeName, answer: Result<v1::VoteResponse, Refusal>) -> Inbound {
    match answer {
        Ok(v1::VoteResponse { vote: Some(vote), .. }) => Inbound::Vote(wire::statement_in(vote)),
        Ok(v1::VoteResponse { vote: None, in_the_way, .. }) => {
            Inbound::NoVote(voter, Reason::Contention.into(), in_the_way_in(&in_the_way))
        }
        Err(refusal) if refusal.reason.is_of_the_node() => {
            let why = Refusal::new(Reason::Voters).with("node", voter.as_str()).because(Cause::Voter(refusal.reason));
            Inbound::NoVote(voter, why, Vec::new())
        }
        Err(refusal) => Inbound::NoVote(voter, refusal, Vec::new()),
    }
}

/// Answers a leader that asks for this node's vote without its signature: admits the request again, by itself.
///
/// # Errors
/// A [`Refusal`].
pub async fn vote(node: &Arc<Node>, leader: NodeName, request: v1::VoteRequest) -> Result<v1::VoteResponse, Refusal> {
    node.check_same_bundle(&leader, &request.bundle_digest)?;
    let origin = Origin::Peer(leader.clone());
    let said = wire::envelopes_in(request.approvals);
    let opened = request::open(node, request.intent, &origin).await?.with_approvals(said);
    let asked =
        VoteBody::from_bytes(&request.vote).map_err(|_| Refusal::new(Reason::Malformed).with("field", "vote"))?;
    request::check_possible(asked.attempt)?;
    let intent = opened.intent();
    tracing::Span::current().record("request", intent.request_id.to_string());
    let _guard = node.inflight.try_take(&intent.tenant, intent.request_id).ok_or(Reason::Contention)?;
    if request::stored_result(node, &opened)?.is_some() {
        return Err(Reason::Contention.into());
    }
    if asked.home().is_some() {
        return home::vote(node, &leader, &opened, &asked, request.told).await;
    }
    let held = request::known_key(node, &leader, &intent.key).await;
    let key = held.as_ref().map(|(record, state)| (&**record, *state));
    let bundle = node.bundle();
    let charges = |subject: &Subject| charges(&bundle, subject);
    let admitted = admit_sign(opened.clone(), key, &node.freezes.known(), &bundle, now(), charges);
    let admitted = admitted.and_then(|permit| claims::concur(permit, asked, node.name(), now()));
    let concurring = match admitted {
        Ok(concurring) => concurring,
        Err(refusal) => return Err(decisions::log_refusal(node, &opened, origin, refusal).await),
    };
    let subject = concurring.permit().subject();
    let found = in_the_way(node, concurring.permit(), concurring.body().claims.as_ref())?;
    if !found.is_empty() {
        return Ok(v1::VoteResponse { vote: None, in_the_way: in_the_way_out(&found), leaf: None });
    }
    approval::store_approvals(node, &opened, concurring.permit().approvals()).await?;
    let summary = tally_policy::summary(&bundle, subject.facts());
    let (rule, also) = (concurring.permit().rule(), names(node, concurring.permit()));
    let (vote, step) = concurring.vote(&node.boot, now());
    // The decision and the vote are written in one step: a voter waits for the disk once.
    let usage = || usage::taken(node, &concurring.permit().claimant(), concurring.permit().charges());
    let mut whole = decisions::permit_step(node, &opened, origin.clone(), rule, &summary, also, usage);
    let rule = rule.to_owned();
    whole.writes.extend(step.writes);
    whole.leaves.extend(step.leaves);
    if let Err(conflict) = commit(node, unless_rejected(unless_frozen(whole, &intent.key), intent)).await {
        return Err(match conflict.reason {
            Reason::BundleMismatch => conflict,
            _ => decisions::log_conflict(node, &opened, origin, conflict).await,
        });
    }
    decisions::note_permit(node, &opened, &rule);
    let vote = Some(wire::statement_out(&vote));
    Ok(v1::VoteResponse { vote, in_the_way: Vec::new(), leaf: node.last_leaf() })
}

/// Conflicting claims, on the wire.
pub fn in_the_way_out(found: &[ClaimConflict]) -> Vec<v1::InTheWay> {
    let piece = |i: &Interval| [i.from().to_be_bytes(), i.to().to_be_bytes()].concat();
    let one =
        |f: &ClaimConflict| v1::InTheWay { line: f.line.0.0.to_vec(), taken: f.taken.iter().map(piece).collect() };
    found.iter().map(one).collect()
}

/// Conflicting claims that a voter reports. They are only a hint, so malformed ones are left out.
pub fn in_the_way_in(found: &[v1::InTheWay]) -> Vec<ClaimConflict> {
    let number = |bytes: &[u8]| bytes.try_into().ok().map(u128::from_be_bytes);
    let piece = |bytes: &Vec<u8>| {
        let (from, to) = bytes.split_at_checked(16)?;
        Interval::new(number(from)?, number(to)?)
    };
    let one = |f: &v1::InTheWay| {
        let taken: Vec<_> = f.taken.iter().filter_map(piece).collect();
        Some(ClaimConflict { line: LineId(Digest::from_slice(&f.line)?), taken })
    };
    found.iter().filter_map(one).collect()
}

/// Looks at what this node remembers of a line.
///
/// # Errors
/// `STORAGE`.
pub fn look<T>(node: &Node, line: LineId, look: impl FnOnce(&LineMemory) -> T) -> Result<T, Refusal> {
    node.lines.look(&*node.store, line, look).map_err(|e| reply::of_store(&e))
}
