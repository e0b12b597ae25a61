//! Stores the vetoes that peers announce, also those of a bundle that this node does not hold.

use crate::clock::now;
use crate::features::bundle::position::Position;
use crate::features::bundle::query::Answer;
use crate::features::bundle::stance::Candidate;
use crate::features::bundle::{self, BundleContext, consents};
use crate::state::disk::commit;
use std::collections::BTreeSet;
use std::sync::Arc;
use tally_domain::activation::{BundleName, BundleVeto};
use tally_domain::boot::SignedMessage;
use tally_domain::{Reason, Refusal};
use tally_signer::veto::SignedVeto;

/// Maximum vetoes that one node can have stored here for future bundles that this node lacks. An honest node needs one
/// for each fork. A malicious one could invent digests until no listing of the bundles ends.
const UNMATCHED_MAX: usize = 1_000;

/// Stores a veto signed by any node that is not declared gone, whichever peer sent it.
///
/// # Errors
/// `PROTOCOL_VIOLATION`, `OVERLOADED`, `STORAGE`.
pub async fn store(ctx: &Arc<BundleContext>, name: BundleName, message: SignedMessage) -> Result<(), Refusal> {
    let active = ctx.bundle();
    let verified = BundleVeto::verify(&message, active.roster()).ok().filter(|(_, veto)| veto.bundle == name);
    let (by, veto) = verified.ok_or_else(|| Refusal::new(Reason::ProtocolViolation).with("round", "veto"))?;
    // A malicious node could otherwise veto every renewal and revocation until it is replaced.
    if consents::check_gone(ctx, active.roster(), &by).is_ok() {
        return Ok(());
    }

    let _lock = ctx.proposals.write_lock().await;
    let mut earlier = ctx.store.vetoes()?;
    earlier.retain(|other| other.vetoed_by == by);
    if earlier.iter().any(|other| other.bundle.digest == name.digest) {
        return Ok(());
    }

    let stored: BTreeSet<_> = ctx.store.bundles()?.iter().map(|row| row.bundle.digest).collect();
    if !stored.contains(&name.digest) {
        if name.version <= active.version() {
            return Ok(());
        }
        earlier.retain(|other| other.bundle.version > active.version() && !stored.contains(&other.bundle.digest));
        if earlier.len() >= UNMATCHED_MAX {
            return Err(Refusal::new(Reason::Overloaded).with("detail", "too many vetoes of unknown bundles"));
        }
    }

    let signed_veto = SignedVeto { issued_by: by, veto, message };
    commit(ctx, signed_veto.batch(&ctx.boot, now())).await?;
    tracing::warn!(bundle = %name, by = %signed_veto.issued_by, "the bundle is vetoed");
    Ok(())
}

/// Answers for an announced bundle that this node has refused. If it is vetoed, and so is this node's own bundle of that
/// version, the node blocks the whole version, and counts towards the veto.
///
/// # Errors
/// `BUNDLE_FORKED` if the node's own bundle is not stopped; otherwise `refusal`.
pub async fn answer_for_twin(ctx: &Arc<BundleContext>, name: BundleName, refusal: Refusal) -> Result<Answer, Refusal> {
    let _lock = ctx.proposals.write_lock().await;
    let own = bundle::all(ctx)?.into_iter().find(|known| known.row.bundle.version == name.version);
    let Some(own) = own.filter(|own| own.row.bundle != name) else { return Err(refusal) };

    let active = ctx.bundle();
    let position = Position::load(ctx, &active)?;
    let is_own_stopped = if own.row.previous == Some(active.digest()) {
        !position.is_committed_to(own.row.bundle) && Candidate::load(ctx, own).await?.check_not_vetoed().is_err()
    } else {
        own.row.activated.is_none()
    };
    if !is_own_stopped {
        return Err(Reason::BundleForked.into());
    }

    let has_veto = ctx.store.vetoes()?.iter().any(|veto| veto.bundle == name);
    if !has_veto || position.is_committed_to(name) {
        return Err(refusal);
    }
    Ok(Answer {
        outcome: Err(Reason::BundleVetoed.into()),
        next_round: position.voter.next_number(name),
        has_permanent_vote: position.permanent_vote.is_some(),
    })
}
