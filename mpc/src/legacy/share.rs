//! A share of the legacy engine.

use crate::derive;
use dkls23_core::protocols::Party;
use k256::{PublicKey, Secp256k1};
use tally_domain::{Digest, PartyIndex, Threshold};
use zeroize::Zeroizing;

/// The library's state of one party: the scalar, zero-share seeds and pairwise OT state, 50 KB for each other party.
pub(crate) struct Share(pub(super) Box<Party<Secp256k1>>);

impl Share {
    pub(crate) fn new(party: Party<Secp256k1>) -> Self {
        Self(Box::new(party))
    }

    /// The form in which the share is stored, and which [`Share::new`] takes.
    pub(crate) fn stored(&self) -> &impl serde::Serialize {
        &*self.0
    }

    /// The value of the key's polynomial. It is all that the native engine reads.
    pub(crate) fn scalar(&self) -> Option<tally_ecdsa::Share> {
        tally_ecdsa::Share::from_bytes(&*self.scalar_bytes())
    }

    pub(crate) fn scalar_bytes(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.0.poly_point.to_bytes().into())
    }

    pub(crate) fn chain_code(&self) -> Digest {
        Digest(*self.0.chain_code())
    }

    /// Whether the library's state is complete. The library trusts it, and panics or blames peers if it is not.
    pub(crate) fn is_complete(&self, me: PartyIndex, threshold: Threshold, public_key: &[u8]) -> bool {
        let party = &self.0;
        let Ok(key) = PublicKey::from_affine(party.pk) else { return false };
        let others: Vec<u8> = threshold.parties().filter(|p| *p != me).map(PartyIndex::get).collect();
        let senders = party.mul_senders.keys().map(|p| p.as_u8());
        let receivers = party.mul_receivers.keys().map(|p| p.as_u8());
        let seeds = party.zero_share.seeds.iter().map(|seed| seed.index_counterparty.as_u8());

        party.party_index.as_u8() == me.get()
            && (party.parameters.threshold, party.parameters.share_count) == (threshold.t(), threshold.n())
            && derive::encode(&key) == public_key
            && party.derivation_data.pk == party.pk
            && party.derivation_data.poly_point == party.poly_point
            && senders.eq(others.iter().copied())
            && receivers.eq(others.iter().copied())
            && seeds.eq(others.iter().copied())
            && party.mul_senders.values().all(|sender| sender.check_state().is_ok())
            && party.mul_receivers.values().all(|receiver| receiver.check_state(None).is_ok())
    }
}
