//! Freezes on the wire.

use super::{signed_message_from_proto, signed_message_to_proto};
use tally_domain::FreezeName;
use tally_domain::freeze::UnfreezeCertificate;
use tally_proto::v1;
use tally_signer::freeze::SignedFreeze;

/// A freeze in force as clients see it.
pub fn freeze_to_proto(signed_freeze: &SignedFreeze) -> v1::Freeze {
    v1::Freeze {
        name: Some(freeze_name_to_proto(&signed_freeze.name())),
        scope: signed_freeze.freeze.scope.as_str().into(),
        key: signed_freeze.freeze.scope.to_text(),
        time_ms: signed_freeze.freeze.time.0,
        intent_digest: signed_freeze.freeze.intent.0.to_vec(),
    }
}

pub fn freeze_name_to_proto(name: &FreezeName) -> v1::FreezeName {
    v1::FreezeName { node: name.by.to_string(), id: name.id.0.to_vec() }
}

/// Converts unfreeze votes from the wire. The caller verifies them.
pub fn unfreeze_from_proto(votes: Vec<v1::Statement>) -> UnfreezeCertificate {
    UnfreezeCertificate { votes: votes.into_iter().map(signed_message_from_proto).collect() }
}

/// Converts unfreeze votes to their wire form.
pub fn unfreeze_to_proto(certificate: &UnfreezeCertificate) -> Vec<v1::Statement> {
    certificate.votes.iter().map(signed_message_to_proto).collect()
}
