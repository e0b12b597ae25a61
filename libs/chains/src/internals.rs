//! The parts of the decoders that `tally-chain-tools` uses. No other crate should use them.

pub use crate::bitcoin::keys::{derive_xpub, root};
pub use crate::excerpt::excerpt;
pub use crate::tron::address::with_prefix;
pub use crate::tron::wire::{
    Any, Contract, Delegate, Parsed, RAW_DATA_START, RawData, Stake, Transaction, Transfer, Trigger,
};

/// Tron's contract types.
pub mod types {
    pub use crate::tron::types::{DELEGATE, FREEZE, TRANSFER, TRIGGER, UNDELEGATE, UNFREEZE, number};
}
