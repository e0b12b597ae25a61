//! Collects signed messages for operations that need a majority of nodes.

use crate::node::Node;
use crate::wire;
use futures_util::future::join_all;
use tally_domain::boot::Statement;
use tally_domain::reason::Cause;
use tally_domain::roster::Roster;
use tally_domain::{NodeName, Reason, Refusal};
use tally_proto::v1;

/// Too few nodes have signed.
pub struct Minority {
    /// The `PARTICIPANTS` error, with the number of nodes needed and available.
    pub too_few: Refusal,
    /// The peers that responded without a valid signed message, each with the reason.
    pub refusals: Vec<(NodeName, Refusal)>,
}

/// `PARTICIPANTS`, with the first peer that has refused.
impl From<Minority> for Refusal {
    fn from(Minority { too_few, refusals }: Minority) -> Self {
        match refusals.first() {
            Some((peer, why)) => too_few.with("refused_by", peer.as_str()).with("refused", why.reason.as_str()),
            None => too_few,
        }
    }
}

/// Asks all peers concurrently, and returns this node's `own` signed message followed by theirs. `signer` verifies a
/// message, and returns the node that signed it if its content matches `own`.
///
/// # Errors
/// [`Minority`].
pub async fn collect<Asking: Future<Output = Result<Option<v1::Statement>, Refusal>>>(
    node: &Node,
    own: Statement,
    ask: impl Fn(NodeName) -> Asking,
    signer: impl Fn(&Statement, &Roster) -> Option<NodeName>,
) -> Result<Vec<Statement>, Minority> {
    let (bundle, peers) = (node.bundle(), node.peers.by_reachability());
    let answers = join_all(peers.clone().into_iter().map(ask)).await;
    let (mut statements, mut refusals) = (vec![own], Vec::new());
    for (peer, answer) in peers.into_iter().zip(answers) {
        let refusal = match answer.map(|statement| wire::statement_in(statement.unwrap_or_default())) {
            Ok(statement) if signer(&statement, bundle.roster()).as_ref() == Some(&peer) => {
                statements.push(statement);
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
    let (needed, available) = (bundle.roster().majority(), statements.len());
    if available >= needed {
        return Ok(statements);
    }
    Err(Minority { too_few: Refusal::new(Reason::Participants).because(Cause::TooFew { needed, available }), refusals })
}
