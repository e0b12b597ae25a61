//! Signs for a client. `tally_signer::lead` and `tally_signer::member` make the choices; `host` carries out their
//! effects, `drive` runs a session, `join` answers another node that leads, and `presign` works ahead of requests.

pub mod approved;
pub mod drive;
mod host;
pub mod hsm;
pub mod join;
mod messages;
pub mod pending_checks;
pub mod presign;

use crate::node::Node;
use crate::request::{decisions, offload_if};
use host::NodeHost;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::Origin;
use tally_domain::dsse::Envelope;
use tally_domain::{ClientId, Reason, Refusal};
use tally_signer::admit::VerifiedIntent;
use tally_signer::lead;

/// Longest time for one call, all attempts included.
const SIGN_DEADLINE: Duration = Duration::from_secs(20);

/// Signs for a client and returns the encoded result. The same intent always gets the same bytes.
///
/// # Errors
/// A [`Refusal`].
pub async fn sign(node: &Arc<Node>, caller: ClientId, envelope: Envelope) -> Result<Vec<u8>, Refusal> {
    let (opened, origin) = decisions::verify_intent(node, caller, envelope).await?;
    sign_verified(node, opened, origin).await
}

/// Signs a request whose intent is verified. Called by [`sign`], or without the client once the request is approved.
///
/// # Errors
/// A [`Refusal`].
pub async fn sign_verified(node: &Arc<Node>, opened: VerifiedIntent, origin: Origin) -> Result<Vec<u8>, Refusal> {
    let is_large = opened.intent().detached.is_some();
    let work = async {
        match node.hsm_keys.get_for_tenant(&opened.intent().tenant, &opened.intent().key) {
            Some(held) => hsm::sign(node, opened, origin, held).await,
            None => {
                node.check_owner()?;
                lead::sign(&NodeHost::new(node), &opened, &origin).await
            }
        }
    };
    tokio::time::timeout(SIGN_DEADLINE, offload_if(node, is_large, work)).await.unwrap_or(Err(Reason::Deadline.into()))
}
