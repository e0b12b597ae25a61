//! Collects signed messages for operations that need a majority of nodes.

use crate::net::wire;
use crate::pipeline::state::Pipeline;
use futures_util::future::join_all;
use tally_domain::boot::SignedMessage;
use tally_domain::reason::Cause;
use tally_domain::roster::Roster;
use tally_domain::{NodeName, Reason, Refusal};
use tally_proto::v1;

/// Too few nodes have signed.
pub struct NoMajority {
    /// The `PARTICIPANTS` error, with the number of nodes needed and available.
    pub too_few: Refusal,
    /// The peers that responded without a valid signed message, each with the reason.
    pub refusals: Vec<(NodeName, Refusal)>,
}

/// `PARTICIPANTS`, with the first peer that has refused.
impl From<NoMajority> for Refusal {
    fn from(NoMajority { too_few, refusals }: NoMajority) -> Self {
        match refusals.first() {
            Some((peer, refusal)) => too_few.with("refused_by", peer.as_str()).with("refused", refusal.reason.as_str()),
            None => too_few,
        }
    }
}

/// Asks all peers concurrently, and returns this node's `own_message` signed message followed by theirs. `signer`
/// verifies a message, and returns the node that signed it if its content matches `own_message`.
///
/// # Errors
/// [`NoMajority`].
pub async fn collect<Fut: Future<Output = Result<Option<v1::Statement>, Refusal>>>(
    ctx: &Pipeline,
    own_message: SignedMessage,
    request_vote: impl Fn(NodeName) -> Fut,
    signer: impl Fn(&SignedMessage, &Roster) -> Option<NodeName>,
) -> Result<Vec<SignedMessage>, NoMajority> {
    let bundle = ctx.bundle();
    let peers = ctx.peers.by_reachability();
    let responses = join_all(peers.clone().into_iter().map(request_vote)).await;
    let mut messages = vec![own_message];
    let mut refusals = Vec::new();
    for (peer, response) in peers.into_iter().zip(responses) {
        let refusal = match response.map(|message| wire::signed_message_from_proto(message.unwrap_or_default())) {
            Ok(message) if signer(&message, bundle.roster()).as_ref() == Some(&peer) => {
                messages.push(message);
                continue;
            }
            Ok(_) => Reason::ProtocolViolation.into(),
            Err(refusal) => refusal,
        };
        tracing::warn!(%peer, reason = refusal.reason.as_str(), "the peer gave no valid vote");
        if refusal.reason != Reason::Signers {
            refusals.push((peer, refusal));
        }
    }
    let needed = bundle.roster().majority();
    let available = messages.len();
    if available >= needed {
        return Ok(messages);
    }
    Err(NoMajority {
        too_few: Refusal::new(Reason::Participants).with_cause(Cause::TooFew { needed, available }),
        refusals,
    })
}
