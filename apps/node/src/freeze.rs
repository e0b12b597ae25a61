//! Freezes and unfreezes keys for clients. A single node can freeze immediately. Unfreezing requires a majority of
//! nodes, each of which decides independently.

pub mod gossip;

use crate::disk::commit;
use crate::freeze::gossip::{tell, tell_all};
use crate::life::{self, Admitted, Call, Request, Running, Turn, Work, majority};
use crate::node::freezes::{FreezeItem, stored};
use crate::node::{Node, now};
use crate::request;
use crate::request::tenants;
use crate::request::tenants::{may_take, owner};
use crate::wire;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::boot::Statement;
use tally_domain::freeze::{FreezeSpec, IN_FORCE_MAX, Unfreeze, UnfreezeCertificate, UnfreezeSpec};
use tally_domain::{Action, FreezeId, Intent, NodeName, Reason, Refusal, Scope, Tenant};
use tally_proto::v1;
use tally_signer::admit::Opened;
use tally_signer::freeze::{Frozen, admit_freeze, admit_unfreeze, lift_step};
use tally_signer::request::Started;

/// Freezes a key or the whole cluster for a client. If this intent was already executed here, returns the same freeze.
///
/// # Errors
/// A [`Refusal`].
pub async fn freeze(call: Call) -> Result<v1::FreezeResponse, Refusal> {
    let node = call.node.clone();
    let (frozen, rule) = life::run(call.open(Action::Freeze).await?, admit).await?;
    let told = tell_all(&node, &FreezeItem::Freeze(frozen.name())).await;
    Ok(v1::FreezeResponse { freeze: Some(wire::freeze_out(&frozen)), rule, told: Some(told) })
}

fn check_not_lifted(node: &Node, frozen: &Frozen) -> Result<(), Refusal> {
    if node.freezes.known().is_lifted(&frozen.name()) {
        let detail = "this request's freeze has been lifted; use a new request ID to freeze again";
        return Err(Refusal::new(Reason::FreezeNotFound).with("detail", detail));
    }
    Ok(())
}

fn admit(node: &Node, opened: Opened, _: Option<&[u8]>) -> Admitted<Freeze> {
    let owner = owner(node, &opened.intent().key);
    let permit = admit_freeze(opened, owner.as_ref(), node.name(), &node.bundle(), now())?;
    check_room(node, &permit.intent().tenant, &permit.ask().scope)?;
    Ok((permit, Freeze))
}

struct Freeze;

impl Work for Freeze {
    type Ask = FreezeSpec;
    type Answer = (Frozen, String);

    const TIME_MAX: Duration = life::UNLIMITED;

    fn repeat(node: &Node, _: &Intent, result: &[u8]) -> Result<Option<Self::Answer>, Refusal> {
        let frozen = stored(node.name(), result)?;
        check_not_lifted(node, &frozen)?;
        Ok(Some((frozen, String::new())))
    }

    async fn work(
        self,
        node: &Arc<Node>,
        started: Started<Self::Ask>,
        running: &Running,
    ) -> Result<Self::Answer, Refusal> {
        // After a failover, two nodes execute the same request, and the shared ID shows that. A node never returns
        // another node's freeze instead, because a malicious node could have sent its peers different freezes under one
        // name.
        let (rule, id) = (started.rule().to_owned(), FreezeId::of_intent(&started.opened().digest()));
        let frozen = started.freeze(id, &node.boot, now());
        // A restored node may have forgotten the request, and must not report a lifted freeze as being in force.
        check_not_lifted(node, &frozen)?;
        running.complete(frozen.step(&node.boot, now()), frozen.statement.encode_to_vec()).await?;
        tracing::warn!(scope = %frozen.freeze.scope, freeze = %frozen.name(), "frozen at a client's request");
        node.freezes.note(frozen.clone());
        Ok((frozen, rule))
    }
}

/// Refuses a freeze beyond this node's limit, and a freeze of a single key beyond the tenant's share of that limit.
fn check_room(node: &Node, tenant: &Tenant, scope: &Scope) -> Result<(), Refusal> {
    let known = node.freezes.known();
    known.check_room(node.name(), scope, node.bundle().roster(), false)?;
    let of_keys = known.in_force().filter(|frozen| frozen.by == *node.name());
    let owners: Vec<Tenant> = of_keys.filter_map(|frozen| owner(node, frozen.freeze.scope.key()?)).collect();
    if *scope == Scope::All || may_take(IN_FORCE_MAX, &owners, tenant, &tenants::of(node.bundle().roster())) {
        return Ok(());
    }
    let detail = "this node's remaining capacity for key freezes is reserved for other tenants; lift some freezes, or ask another node";
    Err(Refusal::new(Reason::Overloaded).with("detail", detail))
}

/// Lifts freezes for a client. If this intent was already executed here, returns the same quorum certificate.
///
/// # Errors
/// A [`Refusal`]; `PARTICIPANTS` when fewer than a majority of nodes permit it.
pub async fn unfreeze(call: Call) -> Result<v1::UnfreezeResponse, Refusal> {
    let request = call.open(Action::Unfreeze).await?;
    let (node, opened) = (request.node.clone(), request.opened.clone());
    let (certificate, rule) = life::run(request, admit_lift).await?;
    let told = tell_all(&node, &FreezeItem::Lift(opened.digest())).await;
    let lifts = UnfreezeSpec::from_bytes(&opened.intent().content)?.lifts;
    let lifted = lifts.iter().map(wire::freeze_name_out).collect();
    Ok(v1::UnfreezeResponse { lifted, rule, certificate: wire::unfreeze_out(&certificate), told: Some(told) })
}

fn admit_lift(node: &Node, opened: Opened, _: Option<&[u8]>) -> Admitted<Lift> {
    let (owner, freezes) = (owner(node, &opened.intent().key), node.freezes.known());
    Ok((admit_unfreeze(opened, owner.as_ref(), &freezes, node.name(), &node.bundle(), now())?, Lift))
}

struct Lift;

impl Work for Lift {
    type Ask = UnfreezeSpec;
    type Answer = (UnfreezeCertificate, String);

    const TIME_MAX: Duration = life::UNLIMITED;

    /// Fetches the frozen key's record to find its tenant. A witness loses that record when it restarts.
    async fn prepare<'a>(node: &'a Arc<Node>, intent: &Intent) -> Turn<'a> {
        if node.freezes.known().in_force().any(|frozen| frozen.freeze.scope.key() == Some(&intent.key)) {
            request::learn_key(node, &intent.key).await;
        }
        None
    }

    fn repeat(_: &Node, _: &Intent, result: &[u8]) -> Result<Option<Self::Answer>, Refusal> {
        Ok(Some((UnfreezeCertificate::decode(result).map_err(|_| Reason::Tampered)?, String::new())))
    }

    async fn work(
        self,
        node: &Arc<Node>,
        started: Started<Self::Ask>,
        running: &Running,
    ) -> Result<Self::Answer, Refusal> {
        let own = sign_lift(node, &started).await?;
        let proposal = &v1::ProposeUnfreezeRequest { intent: Some(wire::envelope_out(started.opened().envelope())) };
        let ask = |peer| async move {
            // A peer signs only for freezes that it knows.
            tell(node, &peer).await;
            let answer = node.peers.ask(&peer, |mut p| async move { p.propose_unfreeze(proposal.clone()).await });
            Ok(answer.await?.statement)
        };
        let statements = majority::collect(node, own, ask, |statement, roster| {
            Unfreeze::open(statement, roster).ok().and_then(|(by, theirs)| started.matches(&theirs).then_some(by))
        });
        let certificate = UnfreezeCertificate { statements: statements.await? };
        let unfreeze = certificate.open(node.bundle().roster()).map_err(|_| Reason::Bug)?;
        let _learning = node.freezes.learning().await;
        running.complete(lift_step(&unfreeze, &certificate, &node.boot, now()), certificate.encode_to_vec()).await?;
        tracing::warn!(scope = %started.ask().scope, freezes = unfreeze.lifts.len(), "freezes are lifted at a client's request");
        node.freezes.note_lift(&unfreeze, certificate.clone());
        Ok((certificate, started.rule().to_owned()))
    }
}

/// Answers the leader of an unfreeze request with this node's signed vote, if its policy permits the unfreeze.
///
/// # Errors
/// A [`Refusal`].
pub async fn propose_unfreeze(
    node: &Arc<Node>,
    leader: NodeName,
    proposal: v1::ProposeUnfreezeRequest,
) -> Result<v1::ProposeUnfreezeResponse, Refusal> {
    let (request, _guard) = Request::from_leader(node, leader, proposal.intent).await?;
    let _turn = Lift::prepare(node, request.opened.intent()).await;
    let statement = sign_lift(node, &life::join(&request, admit_lift).await?).await?;
    Ok(v1::ProposeUnfreezeResponse { statement: Some(wire::statement_out(&statement)) })
}

/// Signs this node's unfreeze vote. The vote is durable before it is returned.
async fn sign_lift(node: &Node, started: &Started<UnfreezeSpec>) -> Result<Statement, Refusal> {
    let (statement, step) = started.sign_statement(&node.boot, now());
    commit(node, step).await?;
    Ok(statement)
}
