//! [`HsmError`] on the wire.
//!
//! The wire is the socket between a node and its `hsmd` process.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tally_ports::hsm::HsmError;

/// Maximum number of interned operation names. This crate uses about fifty, so any beyond the limit are not ours.
const NAMES_MAX: usize = 200;

static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());

/// [`HsmError`], field by field.
#[derive(Serialize, Deserialize)]
pub enum WireError {
    Integrity,
    KeyNotFound { detail: String },
    KeyExists { detail: String },
    Configuration { detail: String },
    PinRefused,
    Device { operation: String, code: String },
    Deadline { operation: String, started: bool },
    Down { detail: String },
    Busy,
    Unsupported { detail: String },
}

impl From<&HsmError> for WireError {
    fn from(error: &HsmError) -> Self {
        match error.clone() {
            HsmError::Integrity => Self::Integrity,
            HsmError::KeyNotFound { detail } => Self::KeyNotFound { detail },
            HsmError::KeyExists { detail } => Self::KeyExists { detail },
            HsmError::Configuration { detail } => Self::Configuration { detail },
            HsmError::PinRefused => Self::PinRefused,
            HsmError::Device { operation, code } => Self::Device { operation: operation.into(), code },
            HsmError::Deadline { operation, started } => Self::Deadline { operation: operation.into(), started },
            HsmError::Down { detail } => Self::Down { detail },
            HsmError::Busy => Self::Busy,
            HsmError::Unsupported { detail } => Self::Unsupported { detail },
        }
    }
}

impl From<WireError> for HsmError {
    fn from(error: WireError) -> Self {
        match error {
            WireError::Integrity => Self::Integrity,
            WireError::KeyNotFound { detail } => Self::KeyNotFound { detail },
            WireError::KeyExists { detail } => Self::KeyExists { detail },
            WireError::Configuration { detail } => Self::Configuration { detail },
            WireError::PinRefused => Self::PinRefused,
            WireError::Device { operation, code } => Self::Device { operation: intern_name(&operation), code },
            WireError::Deadline { operation, started } => {
                Self::Deadline { operation: intern_name(&operation), started }
            }
            WireError::Down { detail } => Self::Down { detail },
            WireError::Busy => Self::Busy,
            WireError::Unsupported { detail } => Self::Unsupported { detail },
        }
    }
}

/// Interns a name for the lifetime of the process, because [`HsmError`] holds only `'static` names.
pub fn intern_name(text: &str) -> &'static str {
    let mut names = NAMES.lock();
    if let Some(existing) = names.get(text) {
        return existing;
    }
    if names.len() >= NAMES_MAX {
        return "an operation";
    }
    let interned: &'static str = Box::leak(text.to_owned().into_boxed_str());
    names.insert(interned);
    interned
}
