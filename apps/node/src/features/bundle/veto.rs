//! Vetoes bundles for clients. A single node vetoes immediately, and then announces the veto to its peers.

use crate::clock::now;
use crate::features::bundle::position::Position;
use crate::features::bundle::propose::proposal;
use crate::features::bundle::query::{Query, Replies};
use crate::features::bundle::stance::Candidate;
use crate::features::bundle::{self, BundleContext, BundleState, collect, consents, gossip};
use crate::pipeline::{self, Admitted, Call, RunningRequest, Work};
use prost::Message as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::activation::rounds::is_veto_final;
use tally_domain::activation::{BundleName, VetoParams};
use tally_domain::quorum::quorum_without;
use tally_domain::{ActionKind, ClientId, Intent, NodeName, Reason, Refusal};
use tally_policy::is_own_revocation;
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::request::ClearedPermit;
use tally_signer::veto::admit_veto;

/// Vetoes a bundle for a client. If this intent was already carried out here, only repeats the answer.
///
/// # Errors
/// A [`Refusal`]. `PARTICIPANTS` means that the veto is stored, but that the bundle may still become active.
pub async fn veto(ctx: Arc<BundleContext>, call: Call) -> Result<v1::VetoResponse, Refusal> {
    let (vetoed, rule) = pipeline::run(&ctx, call.verify(ActionKind::VetoPolicy).await?, admit).await?;
    let query = Query::poll(Position::load(&ctx, &ctx.bundle())?.voter.kind);
    let replies = collect::poll(&ctx, vetoed, &query).await?;
    collect::catch_up_if_behind(&ctx, &replies).await;
    check_final(&ctx, vetoed, &replies).await?;
    let acks = gossip::acknowledgements(&ctx, &replies);
    Ok(v1::VetoResponse { proposal: Some(proposal(&ctx, vetoed)?), rule, told: Some(acks) })
}

/// Checks that no bundle of the vetoed version can become active, whether or not the nodes that are gone take part.
async fn check_final(ctx: &Arc<BundleContext>, name: BundleName, replies: &Replies) -> Result<(), Refusal> {
    // Read this first, so that an activation in between cannot make the bundle look overtaken.
    let active = ctx.bundle();
    let known = bundle::find(ctx, name)?.ok_or(Reason::BundleNotFound)?;
    if known.row.activated.is_some() {
        return Err(Refusal::new(Reason::BundleSettled).with("state", known.state.as_str()));
    }

    let forked = replies.iter().filter(|(_, reply)| reply.has_reason(Reason::BundleForked));
    let forked: Vec<_> = forked.map(|(node, _)| node.as_str()).collect();
    let twin = (!forked.is_empty()).then(|| {
        let detail = "the veto is stored, but another bundle with this version is pending or active; run `tally policy \
             veto` with a profile of all nodes";
        Refusal::new(Reason::Participants).with("detail", detail).with("other_bundle_at", forked.join(", "))
    });
    if name.version <= active.version() {
        return twin.map_or(Ok(()), Err);
    }

    let roster = active.roster();
    // Even if this bundle is overtaken, a node that never stored it may hold a pending one with its version.
    let is_overtaken = known.row.previous != Some(active.digest());
    let removed = if is_overtaken { BTreeSet::new() } else { Candidate::load(ctx, known).await?.change.removed };
    let blocks = |node: &NodeName| replies.get(node).is_some_and(|reply| reply.has_reason(Reason::BundleVetoed));
    let is_blocked = |excluded| {
        let quorum = quorum_without(roster, excluded);
        let blockers = quorum.voters().iter().filter(|node| blocks(node)).count();
        // The veto must outlive the loss of one disk, even where no node is expected to lie.
        is_veto_final(&quorum, roster.tolerance.faulty.max(1), blockers)
    };
    let gone = &removed | &consents::declared_gone(ctx, roster);
    if is_blocked(&removed) && is_blocked(&gone) {
        return Ok(());
    }

    let others: Vec<_> = replies.keys().filter(|node| !blocks(node)).map(NodeName::as_str).collect();
    let detail =
        "the veto is stored, but too few nodes confirm that it came in time; the bundle may still become active";
    let refusal = twin.unwrap_or_else(|| Refusal::new(Reason::Participants).with("detail", detail));
    Err(refusal.with("not_confirmed_by", others.join(", ")))
}

fn admit(ctx: &BundleContext, verified: VerifiedIntent, _: Option<&[u8]>) -> Admitted<Veto> {
    let permit = admit_veto(verified, ctx.name(), &ctx.bundle(), now())?;
    check_may_veto(ctx, permit.operation().bundle, &permit.intent().client)?;
    Ok((permit, Veto))
}

struct Veto;

impl Work for Veto {
    type Context = BundleContext;
    type Operation = VetoParams;
    type Response = (BundleName, String);

    const TIME_MAX: Duration = pipeline::NO_TIMEOUT;

    fn response_for_retry(_: &BundleContext, intent: &Intent, _: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        Ok(Some((VetoParams::from_bytes(&intent.content)?.bundle, String::new())))
    }

    async fn work(
        self,
        ctx: &Arc<BundleContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let rule = cleared.rule().to_owned();
        let vetoed = cleared.veto(&ctx.boot, now());
        let _lock = ctx.proposals.write_lock().await;
        running.complete(vetoed.batch(&ctx.boot, now()), vetoed.message.encode_to_vec()).await?;
        tracing::warn!(bundle = %vetoed.veto.bundle, "a client has vetoed the bundle");
        Ok((vetoed.veto.bundle, rule))
    }
}

/// Checks that a client may veto a bundle. The node must know the bundle, or a typo could look like a successful veto.
/// The bundle must not be active or replaced yet. A client cannot veto its own revocation, because its keys may have
/// been stolen.
fn check_may_veto(ctx: &BundleContext, name: BundleName, client: &ClientId) -> Result<(), Refusal> {
    match bundle::by_version(ctx, name.version)? {
        known if known.row.bundle != name => Err(Reason::BundleNotFound.into()),
        // This only dismisses the warning about the void renewal.
        known if known.state == BundleState::Void => Ok(()),
        known if known.state.is_open() || known.state == BundleState::Vetoed => {
            let next = bundle::load_stored(ctx, &name.digest)?;
            if !is_own_revocation(&ctx.bundle(), &next, client) {
                return Ok(());
            }
            let detail = "the bundle revokes rights of the requesting client, or of a person who may have its keys";
            Err(Refusal::new(Reason::PolicyDenied).with("detail", detail))
        }
        known => Err(Refusal::new(Reason::BundleSettled).with("state", known.state.as_str())),
    }
}
