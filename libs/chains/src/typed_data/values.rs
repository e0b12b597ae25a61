//! Looks up the values of an EIP-712 message by path, such as `details.amount`. The decoders of known message types use
//! it.

use super::Fields;
use super::hash::Scalar;
use alloy_primitives::{Address, U256};

/// The scalar values of one message. Each accessor returns `None` if the path is absent or has another type.
#[derive(Clone, Copy)]
pub(super) struct Values<'a>(pub(super) &'a Fields);

impl<'a> Values<'a> {
    fn scalar(&self, path: &str) -> Option<&'a Scalar> {
        self.0.iter().find(|(field_path, _)| field_path == path).map(|(_, scalar)| scalar)
    }

    pub(super) fn uint(&self, path: &str) -> Option<U256> {
        if let Scalar::Uint(n) = self.scalar(path)? { Some(*n) } else { None }
    }

    pub(super) fn address(&self, path: &str) -> Option<Address> {
        if let Scalar::Address(address) = self.scalar(path)? { Some(*address) } else { None }
    }

    pub(super) fn flag(&self, path: &str) -> Option<bool> {
        if let Scalar::Bool(b) = self.scalar(path)? { Some(*b) } else { None }
    }

    pub(super) fn bytes(&self, path: &str) -> Option<&'a [u8]> {
        if let Scalar::Bytes(bytes) = self.scalar(path)? { Some(bytes) } else { None }
    }

    pub(super) fn word(&self, path: &str) -> Option<[u8; 32]> {
        if let Scalar::FixedBytes(bytes) = self.scalar(path)? { bytes.as_slice().try_into().ok() } else { None }
    }

    /// Reads a timestamp in seconds. A value beyond 64 bits returns `None`, which means no expiry.
    pub(super) fn timestamp(&self, path: &str) -> Option<u64> {
        u64::try_from(self.uint(path)?).ok()
    }
}
