//! The parts of the adapter that the program `hsmd` uses. No other crate should use them.

pub mod jobs;

pub use crate::deadline::OpDeadline;
pub use crate::fault::{Fault, FaultClass, code_name, config_error};
pub use crate::gcm::{encrypt, split_iv};
pub use crate::hsm::CONNECT_TIMEOUT;
pub use crate::keys::Key;
pub use crate::keys::identity::choose_scheme;
pub use crate::module::{Module, Pkcs11Token};
pub use crate::pairing::{LocalPartner, PAIRING, PAIRING_TIMEOUT, Partner};
pub use crate::profile::{GcmIv, SelfTest, UnwrapValueLen};
pub use crate::raw_mechanism::{CKM_AES_KEY_WRAP, by_number};
pub use crate::schemes::supports_rsa;
pub use crate::templates::Templates;
pub use crate::worker_session::oaep;
pub use crate::worker_session::seal::IN_HSM_MAX_BYTES;

pub mod signing_keys {
    pub use crate::keys::signing_keys::{probe_templates, raw_point, read_public_key, sign, templates};
}

/// Probes of an HSM's behaviour.
pub mod probe {
    pub use crate::probe::{gcm_iv, key_wrap};
}

/// Tests with known answers.
pub mod selftest {
    pub use crate::selftest::{gcm, key_wrap, largest_message};
}

/// The protocol between a node and `hsmd`.
pub mod wire {
    pub use crate::wire::{
        Bytes, Frame, Hello, HsmSettings, Incoming, Liveness, Malformed, Outgoing, PolledSocket, ProcessTask, Request,
        Response, WireError, WireResult, body, frame, outcome, read, version,
    };
}
