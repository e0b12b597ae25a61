//! The values of a message by their paths, for code that knows what the message's type means.

use super::Fields;
use super::hash::Leaf;
use alloy_primitives::{Address, U256};

/// The values.
#[derive(Clone, Copy)]
pub(super) struct Values<'a>(pub(super) &'a Fields);

impl Values<'_> {
    fn leaf(&self, path: &str) -> Option<&Leaf> {
        self.0.iter().find(|(at, _)| at == path).map(|(_, leaf)| leaf)
    }

    pub(super) fn uint(&self, path: &str) -> Option<U256> {
        if let Leaf::Uint(n) = self.leaf(path)? { Some(*n) } else { None }
    }

    pub(super) fn address(&self, path: &str) -> Option<Address> {
        if let Leaf::Address(address) = self.leaf(path)? { Some(*address) } else { None }
    }

    pub(super) fn flag(&self, path: &str) -> Option<bool> {
        if let Leaf::Bool(b) = self.leaf(path)? { Some(*b) } else { None }
    }

    pub(super) fn bytes(&self, path: &str) -> Option<&[u8]> {
        if let Leaf::Bytes(bytes) = self.leaf(path)? { Some(bytes) } else { None }
    }

    pub(super) fn word(&self, path: &str) -> Option<[u8; 32]> {
        if let Leaf::FixedBytes(bytes) = self.leaf(path)? { bytes.as_slice().try_into().ok() } else { None }
    }

    /// Reads a timestamp in seconds. A value beyond 64 bits returns `None`, which means no expiry.
    pub(super) fn moment(&self, path: &str) -> Option<u64> {
        u64::try_from(self.uint(path)?).ok()
    }
}
