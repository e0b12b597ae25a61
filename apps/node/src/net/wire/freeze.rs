//! Freezes on the wire.

use super::{signed_message_in, signed_message_out};
use tally_domain::FreezeName;
use tally_domain::freeze::UnfreezeCertificate;
use tally_proto::v1;
use tally_signer::freeze::SignedFreeze;

/// A freeze in force as clients see it.
pub fn freeze_out(frozen: &SignedFreeze) -> v1::Freeze {
    v1::Freeze {
        name: Some(freeze_name_out(&frozen.name())),
        scope: frozen.freeze.scope.as_str().into(),
        key: frozen.freeze.scope.to_text(),
        time_ms: frozen.freeze.time.0,
        intent_digest: frozen.freeze.intent.0.to_vec(),
    }
}

/// A freeze's name on the wire.
pub fn freeze_name_out(name: &FreezeName) -> v1::FreezeName {
    v1::FreezeName { node: name.by.to_string(), id: name.id.0.to_vec() }
}

/// Converts unfreeze votes from the wire. The caller verifies them.
pub fn unfreeze_in(statements: Vec<v1::Statement>) -> UnfreezeCertificate {
    UnfreezeCertificate { votes: statements.into_iter().map(signed_message_in).collect() }
}

/// Converts unfreeze votes to their wire form.
pub fn unfreeze_out(certificate: &UnfreezeCertificate) -> Vec<v1::Statement> {
    certificate.votes.iter().map(signed_message_out).collect()
}
