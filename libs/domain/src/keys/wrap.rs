//! Calls to a KEK: generate a data key, wrap data, unwrap it, or rewrap it. `wrap/blob.rs` has the format of wrapped
//! data.

mod blob;
mod context;

pub use blob::{BLOB_MAX_BYTES, BadBlob, WrapLabel, WrappedKey};
pub use context::{BadContext, CONTEXT_KEY_MAX_BYTES, CONTEXT_PAIRS_MAX, CONTEXT_VALUE_MAX_BYTES, EncryptionContext};

use crate::base::digest::{Digest, TaggedHash};
use crate::keys::kek::KekNumber;
use crate::request::intent::{Action, BadIntent, decode_canonical};
use prost::Message as _;
use tally_formats::WrapSpecBody;

/// Allowed lengths of a data key that the HSM generates: from AES-128 to a key for HMAC-SHA-512 or AES-256-XTS.
pub const DATA_KEY_BYTES: std::ops::RangeInclusive<usize> = 16..=64;

/// Maximum size of a plaintext to wrap. As in cloud key services, clients wrap keys rather than bulk data.
pub const PLAINTEXT_MAX_BYTES: usize = 4_096;

/// Bytes of the salt in a commitment: as strong as the hash.
pub const SALT_BYTES: usize = 32;

/// The kind of a call to a KEK.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WrapKind {
    /// Generate a data key.
    GenerateDataKey,
    /// Wrap a plaintext that the client has.
    Wrap,
    /// Unwrap data.
    Unwrap,
    /// Unwrap data and wrap it again, without showing the plaintext to anyone.
    Rewrap,
}

impl WrapKind {
    /// The name in policy, logs and commands.
    pub fn as_str(self) -> &'static str {
        self.action().as_str()
    }

    /// The intent's action.
    pub fn action(self) -> Action {
        match self {
            Self::GenerateDataKey => Action::GenerateDataKey,
            Self::Wrap => Action::Wrap,
            Self::Unwrap => Action::Unwrap,
            Self::Rewrap => Action::Rewrap,
        }
    }

    /// The kind for an intent's action, if it is one of the four.
    pub fn of(action: Action) -> Option<Self> {
        [Self::GenerateDataKey, Self::Wrap, Self::Unwrap, Self::Rewrap].into_iter().find(|k| k.action() == action)
    }
}

/// The specification of a call to a KEK, which is the content of an intent. It holds no secret. The plaintext is sent
/// alongside the intent, which contains only a commitment to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrapSpec {
    /// The encryption context that the wrapped data is bound to. Unwrapping needs the same.
    pub context: EncryptionContext,
    pub call: WrapCall,
}

/// A call to a KEK. `version` selects the KEK version that wraps, and defaults to the newest enabled one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WrapCall {
    /// Generate a data key.
    GenerateDataKey {
        /// Length of the key in bytes; see [`DATA_KEY_BYTES`].
        bytes: usize,
        /// Whether to also return the key in plaintext.
        plaintext: bool,
        /// The KEK version that wraps.
        version: Option<KekNumber>,
    },
    /// Wrap the plaintext that is sent alongside the intent.
    Wrap {
        /// [`commitment`] to the plaintext.
        commitment: Digest,
        /// The KEK version that wraps.
        version: Option<KekNumber>,
    },
    /// Unwrap the data that is sent alongside the intent.
    Unwrap {
        /// SHA-256 of the wrapped data.
        blob: Digest,
    },
    /// Unwrap the data that is sent alongside the intent, and wrap it again.
    Rewrap {
        /// SHA-256 of the wrapped data.
        blob: Digest,
        /// The KEK version that wraps.
        version: Option<KekNumber>,
    },
}

impl WrapCall {
    /// The kind of this call.
    pub fn kind(&self) -> WrapKind {
        match self {
            Self::GenerateDataKey { .. } => WrapKind::GenerateDataKey,
            Self::Wrap { .. } => WrapKind::Wrap,
            Self::Unwrap { .. } => WrapKind::Unwrap,
            Self::Rewrap { .. } => WrapKind::Rewrap,
        }
    }
}

/// Binds an intent to a plaintext without revealing anything about it, even if few values are possible: the salt is
/// random, and only the node sees it.
pub fn commitment(salt: &[u8; SALT_BYTES], plaintext: &[u8]) -> Digest {
    TaggedHash::new("tally/v1/wrap-plaintext").field(salt).field(plaintext).finish()
}

impl WrapSpec {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        let number = |version: &Option<KekNumber>| version.map_or(0, |v| v.0);
        let (version, bytes, plaintext, digest) = match &self.call {
            WrapCall::GenerateDataKey { bytes, plaintext, version } => {
                (number(version), u32::try_from(*bytes).unwrap_or(u32::MAX), *plaintext, Vec::new())
            }
            WrapCall::Wrap { commitment: digest, version } | WrapCall::Rewrap { blob: digest, version } => {
                (number(version), 0, false, digest.0.to_vec())
            }
            WrapCall::Unwrap { blob } => (0, 0, false, blob.0.to_vec()),
        };
        let call = self.call.kind().action().number();
        WrapSpecBody { context: self.context.to_pairs(), call, version, bytes, plaintext, digest }.encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: WrapSpecBody = decode_canonical(bytes)?;
        let spec = Self::from_body(&body)?;
        // Fields that the call does not use must be empty.
        if spec.to_bytes() == bytes { Ok(spec) } else { Err(BadIntent::NotCanonical) }
    }

    fn from_body(b: &WrapSpecBody) -> Result<Self, BadIntent> {
        let field = |field| BadIntent::Field { field };
        let version = (b.version != 0).then_some(KekNumber(b.version));
        let digest = || Digest::from_slice(&b.digest).ok_or(field("digest"));
        let kind = Action::from_number(b.call).and_then(WrapKind::of).ok_or(field("call"))?;
        let call = match kind {
            WrapKind::GenerateDataKey => {
                let bytes = usize::try_from(b.bytes).unwrap_or(usize::MAX);
                if !DATA_KEY_BYTES.contains(&bytes) {
                    return Err(field("bytes"));
                }
                WrapCall::GenerateDataKey { bytes, plaintext: b.plaintext, version }
            }
            WrapKind::Wrap => WrapCall::Wrap { commitment: digest()?, version },
            WrapKind::Unwrap => WrapCall::Unwrap { blob: digest()? },
            WrapKind::Rewrap => WrapCall::Rewrap { blob: digest()?, version },
        };
        Ok(Self { context: EncryptionContext::from_ordered(&b.context).ok_or(field("context"))?, call })
    }
}

/// The facts about a call to a KEK that policy rules can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WrapFacts<'a> {
    pub kind: WrapKind,
    /// The encryption context that the data is bound to.
    pub context: &'a EncryptionContext,
    /// Length of the plaintext.
    pub bytes: usize,
    /// Whether the client is shown a plaintext.
    pub plaintext: bool,
    /// The KEK version that wraps; to unwrap, the one that wrapped the data.
    pub version: KekNumber,
}
