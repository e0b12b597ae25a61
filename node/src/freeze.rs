//! Freezes keys for clients, and lifts freezes. One node freezes alone and at once. Lifting takes a majority of nodes,
//! each of which decides by itself.

pub mod gossip;

use crate::disk::commit;
use crate::freeze::gossip::{tell, tell_all};
use crate::node::freezes::{FreezeItem, stored};
use crate::node::{Node, fresh_rng, now};
use crate::request;
use crate::request::decisions;
use crate::request::tenants;
use crate::request::tenants::{may_take, owner};
use crate::wire;
use futures_util::future::join_all;
use prost::Message as _;
use rand::Rng as _;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::boot::Statement;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::{IN_FORCE_MAX, Unfreeze, UnfreezeCertificate, UnfreezeSpec};
use tally_domain::reason::Cause;
use tally_domain::{Action, ClientId, FreezeId, NodeName, Reason, Refusal, Scope, Tenant};
use tally_proto::v1;
use tally_signer::admit::Opened;
use tally_signer::freeze::{Frozen, UnfreezePermit, admit_freeze, admit_unfreeze, complete_write, lift_step};

/// Freezes a key, or everything, for a client. If this intent was already carried out here, gives the same freeze
/// again.
///
/// # Errors
/// A [`Refusal`].
pub async fn freeze(node: &Arc<Node>, caller: ClientId, envelope: Envelope) -> Result<v1::FreezeResponse, Refusal> {
    let (opened, origin) = decisions::open_intent_for(Action::Freeze, node, caller, envelope).await?;
    let intent = opened.intent();
    let guard = node.inflight.take(&intent.tenant, intent.request_id).await;
    let (frozen, rule) = match done(node, &opened, &origin).await? {
        Some(bytes) => (in_force(node, stored(node.name(), &bytes)?)?, String::new()),
        None => frozen(node, &opened, origin).await?,
    };
    drop(guard);
    let told = tell_all(node, &FreezeItem::Freeze(frozen.name())).await;
    Ok(v1::FreezeResponse { freeze: Some(wire::freeze_out(&frozen)), rule, told: Some(told) })
}

/// Refuses to repeat an intent whose freeze was lifted: an intent freezes only once.
fn in_force(node: &Node, frozen: Frozen) -> Result<Frozen, Refusal> {
    if node.freezes.known().is_lifted(&frozen.name()) {
        let detail = "this request's freeze has been lifted; draw a new request id to freeze again";
        return Err(Refusal::new(Reason::FreezeNotFound).with("detail", detail));
    }
    Ok(frozen)
}

async fn frozen(node: &Arc<Node>, opened: &Opened, origin: Origin) -> Result<(Frozen, String), Refusal> {
    let admitted = admit_freeze(opened.clone(), owner(node, &opened.intent().key).as_ref(), &node.bundle(), now())
        .and_then(|permit| check_room(node, &opened.intent().tenant, permit.scope()).map(|()| permit));
    let permit = match admitted {
        Ok(permit) => permit,
        Err(refusal) => return Err(decisions::log_refusal(node, opened, origin, refusal).await),
    };
    let (rule, summary) = (permit.rule().to_owned(), format!("freeze {}", permit.scope()));
    decisions::log_permit(node, opened, origin, &rule, &summary, Vec::new()).await?;
    let mut id = FreezeId([0; 16]);
    fresh_rng().fill_bytes(&mut id.0);
    let frozen = permit.freeze(id, &node.boot, now());
    let mut step = frozen.step(&node.boot, now());
    step.writes.push(complete_write(opened, frozen.statement.encode_to_vec(), now()));
    commit(node, step).await?;
    tracing::warn!(scope = %frozen.freeze.scope, freeze = %frozen.name(), "frozen for a client");
    node.freezes.note(frozen.clone());
    Ok((frozen, rule))
}

/// Refuses a freeze beyond this node's limit, and a freeze of a single key beyond the tenant's share of that limit.
fn check_room(node: &Node, tenant: &Tenant, scope: &Scope) -> Result<(), Refusal> {
    let known = node.freezes.known();
    known.check_room(node.name(), scope)?;
    let of_keys = known.in_force().filter(|frozen| frozen.by == *node.name());
    let owners: Vec<Tenant> = of_keys.filter_map(|frozen| owner(node, frozen.freeze.scope.key()?)).collect();
    if *scope == Scope::All || may_take(IN_FORCE_MAX, &owners, tenant, &tenants::of(node.bundle().roster())) {
        return Ok(());
    }
    let detail = "the rest of this node's freezes of keys is for other tenants; lift some, or ask another node";
    Err(Refusal::new(Reason::Overloaded).with("detail", detail))
}

/// Lifts freezes for a client. If this intent was already carried out here, gives the same certificate again.
///
/// # Errors
/// A [`Refusal`]; `PARTICIPANTS` when fewer than a majority of nodes permit it.
pub async fn unfreeze(node: &Arc<Node>, caller: ClientId, envelope: Envelope) -> Result<v1::UnfreezeResponse, Refusal> {
    let (opened, origin) = decisions::open_intent_for(Action::Unfreeze, node, caller, envelope).await?;
    let intent = opened.intent();
    let guard = node.inflight.take(&intent.tenant, intent.request_id).await;
    let (certificate, rule) = match done(node, &opened, &origin).await? {
        Some(bytes) => (UnfreezeCertificate::decode(bytes.as_slice()).map_err(|_| Reason::Tampered)?, String::new()),
        None => lifted(node, &opened, origin).await?,
    };
    drop(guard);
    let told = tell_all(node, &FreezeItem::Lift(opened.digest())).await;
    let lifts = UnfreezeSpec::from_bytes(&opened.intent().content)?.lifts;
    Ok(v1::UnfreezeResponse {
        lifted: lifts.iter().map(wire::freeze_name_out).collect(),
        rule,
        certificate: wire::unfreeze_out(&certificate),
        told: Some(told),
    })
}

async fn lifted(node: &Arc<Node>, opened: &Opened, origin: Origin) -> Result<(UnfreezeCertificate, String), Refusal> {
    let (permit, own) = own_word(node, opened, origin).await?;
    let certificate = UnfreezeCertificate { statements: majority(node, opened, &permit, own).await? };
    let unfreeze = certificate.open(node.bundle().roster()).map_err(|_| Reason::Bug)?;
    let _learning = node.freezes.learning().await;
    let mut step = lift_step(&unfreeze, &certificate, &node.boot, now());
    step.writes.push(complete_write(opened, certificate.encode_to_vec(), now()));
    commit(node, step).await?;
    tracing::warn!(scope = %permit.scope(), freezes = unfreeze.lifts.len(), "freezes are lifted for a client");
    node.freezes.note_lift(&unfreeze, certificate.clone());
    Ok((certificate, permit.rule().to_owned()))
}

/// Collects signed statements from a majority of nodes, this one included, that lift the freezes. Tells each peer of
/// all freezes first: it signs only for freezes that it knows.
async fn majority(
    node: &Arc<Node>,
    opened: &Opened,
    permit: &UnfreezePermit,
    own: Statement,
) -> Result<Vec<Statement>, Refusal> {
    let bundle = node.bundle();
    let roster = bundle.roster();
    let request = v1::ProposeUnfreezeRequest { intent: Some(wire::envelope_out(opened.envelope())) };
    let peers = node.peers.by_reachability();
    let answers = join_all(peers.iter().map(|peer| {
        let request = request.clone();
        async move {
            tell(node, peer).await;
            node.peers.ask(peer, |mut p| async move { p.propose_unfreeze(request).await }).await
        }
    }))
    .await;
    let (mut statements, mut refused) = (vec![own], None);
    for (peer, answer) in peers.iter().zip(answers) {
        let word = answer.and_then(|a| {
            let statement = wire::statement_in(a.statement.unwrap_or_default());
            let believed = Unfreeze::open(&statement, roster).is_ok_and(|(by, u)| by == *peer && permit.matches(&u));
            if believed { Ok(statement) } else { Err(Reason::ProtocolViolation.into()) }
        });
        match word {
            Ok(statement) => statements.push(statement),
            Err(refusal) => {
                tracing::warn!(peer = %peer, reason = refusal.reason.as_str(), "the peer does not want it");
                refused = refused.or((refusal.reason != Reason::Signers).then_some((peer, refusal.reason)));
            }
        }
    }
    let needed = roster.majority();
    if statements.len() >= needed {
        return Ok(statements);
    }
    let refusal = Refusal::new(Reason::Participants).because(Cause::TooFew { needed, available: statements.len() });
    Err(match refused {
        Some((peer, reason)) => refusal.with("refused_by", peer.as_str()).with("refused", reason.as_str()),
        None => refusal,
    })
}

/// Answers a node that leads the lifting of freezes: with this node's signed statement, if this node's policy permits
/// the lifting.
///
/// # Errors
/// A [`Refusal`].
pub async fn propose_unfreeze(
    node: &Arc<Node>,
    leader: NodeName,
    request: v1::ProposeUnfreezeRequest,
) -> Result<v1::ProposeUnfreezeResponse, Refusal> {
    let origin = Origin::Peer(leader);
    let opened = request::open(node, request.intent, &origin).await?;
    let intent = opened.intent();
    tracing::Span::current().record("request", intent.request_id.to_string());
    let _guard = node.inflight.try_take(&intent.tenant, intent.request_id).ok_or(Reason::Contention)?;
    let (_, statement) = own_word(node, &opened, origin).await?;
    Ok(v1::ProposeUnfreezeResponse { statement: Some(wire::statement_out(&statement)) })
}

/// Decides whether to lift freezes, and signs this node's statement. The decision is on the disk before the statement
/// is signed, and the statement before it is returned.
async fn own_word(node: &Arc<Node>, opened: &Opened, origin: Origin) -> Result<(UnfreezePermit, Statement), Refusal> {
    let known = node.freezes.known();
    let key = &opened.intent().key;
    if known.in_force().any(|frozen| frozen.freeze.scope == Scope::Key(key.clone())) {
        request::learn_key(node, key).await;
    }
    let owner = owner(node, key);
    let permit = match admit_unfreeze(opened.clone(), owner.as_ref(), &known, &node.bundle(), now()) {
        Ok(permit) => permit,
        Err(refusal) => return Err(decisions::log_refusal(node, opened, origin, refusal).await),
    };
    let summary = format!("lift {} freezes of {}", permit.lifts().len(), permit.scope());
    decisions::log_permit(node, opened, origin, permit.rule(), &summary, Vec::new()).await?;
    let (statement, step) = permit.sign_statement(&node.boot, now());
    commit(node, step).await?;
    Ok((permit, statement))
}

/// The stored result of this intent, if it was already carried out here.
async fn done(node: &Arc<Node>, opened: &Opened, origin: &Origin) -> Result<Option<Vec<u8>>, Refusal> {
    match request::stored_result(node, opened) {
        Ok(completed) => Ok(completed),
        Err(refusal) => Err(decisions::log_refusal(node, opened, origin.clone(), refusal).await),
    }
}
