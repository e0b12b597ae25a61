//! What a call is, and how its values are encoded.

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::time::Duration;
use zeroize::Zeroizing;

/// The parameters of a call. Declare one with the macro `calls`.
pub trait Call: Payload {
    /// Identifies the call on the wire.
    const NAME: &'static str;
    /// A larger call is refused before it is decoded, which can take many times its size in memory.
    const MAX_BYTES: usize = crate::MESSAGE_MAX_BYTES;
    type Reply: Payload;

    /// How long the caller waits. The default exceeds the longest call that a node serves for a client.
    fn timeout(&self) -> Duration {
        Duration::from_secs(130)
    }
}

/// Declares calls as `Parameters -> Reply;` or `Parameters -> Reply, MAX_BYTES;`.
macro_rules! calls {
    ($($call:ident -> $reply:ty $(, $max_bytes:expr)?;)+) => {
        $(impl $crate::Call for $call {
            const NAME: &'static str = concat!(module_path!(), "::", stringify!($call));
            $(const MAX_BYTES: usize = $max_bytes;)?
            type Reply = $reply;
        })+
    };
}
pub(crate) use calls;

/// A value that can be sent. Its encoding is postcard, which cannot read `serde_json::Value`, or a type that skips or
/// flattens fields, or an enum with `tag` or `untagged`.
pub trait Payload: Sized + Send + 'static {
    /// Returns `None` if the value has no encoding.
    fn encode(self) -> Option<Vec<u8>>;
    /// Returns `None` if the bytes are malformed.
    fn decode(bytes: &[u8]) -> Option<Self>;
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Payload for T {
    fn encode(self) -> Option<Vec<u8>> {
        postcard::to_stdvec(&self).ok()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
        rest.is_empty().then_some(value)
    }
}

/// The content of a file that may hold a secret. It can only be a whole reply, so no encoder leaves copies of it.
pub struct FileContent(pub Zeroizing<Vec<u8>>);

impl Payload for FileContent {
    fn encode(mut self) -> Option<Vec<u8>> {
        Some(std::mem::take(&mut self.0))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self(Zeroizing::new(bytes.to_vec())))
    }
}

/// A Protocol Buffers message inside a call or reply. `Proto<Vec<u8>>` is also the fast way to send many bytes.
#[derive(Debug, Clone, Default)]
pub struct Proto<T>(pub T);

impl<T: prost::Message> Serialize for Proto<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.0.encode_to_vec())
    }
}

impl<'de, T: prost::Message + Default> Deserialize<'de> for Proto<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        T::decode(<&[u8]>::deserialize(from)?).map(Self).map_err(D::Error::custom)
    }
}
