//! The malicious node in the second call of a direct signature under a limit, as its leader or as its member.

use super::{Behaviour, MaliciousMember};
use crate::cluster::Cluster;
use crate::node::next_incarnation;
use crate::packet::Body;
use tally_domain::boot::SignedMessage;
use tally_domain::vote::VoteBody;

/// The votes that a malicious leader forwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForwardedVotes {
    /// One vote fewer than the quorum needs.
    TooFew,
    /// One voter's vote twice, in place of a second voter's.
    Repeated,
    /// The votes for an earlier request.
    OfAnotherRequest,
    /// The leader's own vote, in place of a voter's.
    OwnInsteadOfVoter,
    /// All votes, and the leader's own vote again under another boot key. The signers' results would then differ.
    OwnReplaced,
}

impl MaliciousMember {
    /// Returns the packets that the malicious node sends instead of `body`.
    pub(super) fn tamper_second_call(&mut self, cluster: &Cluster, mut body: Body) -> Vec<Body> {
        match &mut body {
            Body::Exchange { exchange, .. } => match self.behaviour {
                Behaviour::Watch => {
                    self.partial = Some(exchange.partial.clone());
                    self.exchange = Some(exchange.clone());
                }
                Behaviour::Forward(how) => self.tamper_votes(cluster, how, &mut exchange.votes),
                Behaviour::ReplayedSecondCall => *exchange = self.exchange.clone().expect("an earlier second call"),
                Behaviour::Twice => return vec![body.clone(), body],
                _ => self.tamper_partial(&mut exchange.partial),
            },
            Body::ExchangeReply { response: Ok(partial), .. } => self.tamper_partial(partial),
            _ => {}
        }
        vec![body]
    }

    pub(super) fn tamper_partial(&mut self, partial: &mut Vec<u8>) {
        match self.behaviour {
            Behaviour::Watch => self.partial = Some(partial.clone()),
            Behaviour::FlipPartial => {
                let position = partial.len() - 32;
                partial[position] ^= 1;
            }
            Behaviour::ReplayedPartial => *partial = self.partial.clone().expect("an earlier signature"),
            _ => {}
        }
    }

    fn tamper_votes(&self, cluster: &Cluster, how: ForwardedVotes, votes: &mut Vec<SignedMessage>) {
        let own_vote = self.own_vote.clone().expect("a first call");
        match how {
            ForwardedVotes::TooFew => _ = votes.pop(),
            ForwardedVotes::Repeated => votes[1] = votes[0].clone(),
            ForwardedVotes::OfAnotherRequest => *votes = self.exchange.clone().expect("an earlier second call").votes,
            ForwardedVotes::OwnInsteadOfVoter => votes[0] = own_vote,
            ForwardedVotes::OwnReplaced => {
                let mut journal = cluster.copy_disk(&self.node);
                let boot = next_incarnation(&mut journal, &cluster.world, &self.node, &[66; 32], cluster.now);
                let body = VoteBody::from_bytes(&own_vote.signed.expect("an own vote").payload).expect("an own vote");
                votes.push(body.sign(boot.key(), boot.cert()));
            }
        }
    }
}
