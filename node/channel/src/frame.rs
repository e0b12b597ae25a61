//! The wire format: a head and a body, each after its length.

use crate::Payload;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use tally_domain::{Reason, Refusal};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use zeroize::Zeroizing;

/// The largest call or reply. It holds two bundles of the maximum size, with room to spare.
pub const MESSAGE_MAX_BYTES: usize = 64 * 1024 * 1024;

/// A head has only a number and a call's name.
const HEAD_MAX_BYTES: usize = 256;

/// The largest error. Its details are a few sentences, or the faults of one bundle.
const REFUSAL_MAX_BYTES: usize = 256 * 1024;

pub(crate) type Body = Zeroizing<Vec<u8>>;

#[derive(Serialize, Deserialize)]
pub(crate) enum Head {
    Call { id: u64, name: String },
    Reply { id: u64 },
    Refusal { id: u64 },
}

pub(crate) struct Frame {
    pub(crate) head: Head,
    pub(crate) body: Body,
}

#[derive(Serialize, Deserialize)]
struct WireRefusal {
    reason: String,
    metadata: BTreeMap<String, String>,
}

pub(crate) fn encode(value: impl Payload) -> Result<Body, Refusal> {
    let body = Zeroizing::new(value.encode().ok_or(Reason::Bug)?);
    if body.len() > MESSAGE_MAX_BYTES { Err(Reason::Oversized.into()) } else { Ok(body) }
}

pub(crate) fn decode_refusal(body: &[u8]) -> Option<Refusal> {
    let WireRefusal { reason, metadata } = Payload::decode(Some(body).filter(|_| body.len() <= REFUSAL_MAX_BYTES)?)?;
    Some(Refusal::from_metadata(Reason::parse(&reason)?, metadata))
}

impl Frame {
    pub(crate) fn answer(id: u64, outcome: Result<Body, Refusal>) -> Self {
        match outcome {
            Ok(body) => Self { head: Head::Reply { id }, body },
            Err(refusal) => {
                let refusal = WireRefusal { reason: refusal.reason.as_str().into(), metadata: refusal.to_metadata() };
                Self { head: Head::Refusal { id }, body: encode(refusal).unwrap_or_default() }
            }
        }
    }

    pub(crate) async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let head = Head::decode(&read_part(from, HEAD_MAX_BYTES).await?).ok_or(ErrorKind::InvalidData)?;
        Ok(Self { head, body: read_part(from, MESSAGE_MAX_BYTES).await? })
    }

    pub(crate) async fn write(self, to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let head = self.head.encode().ok_or(ErrorKind::InvalidInput)?;
        let length = |part: &[u8]| u32::try_from(part.len()).map(u32::to_le_bytes).map_err(io::Error::other);
        to.write_all(&[&length(&head)?, head.as_slice(), &length(&self.body)?].concat()).await?;
        to.write_all(&self.body).await
    }
}

async fn read_part(from: &mut (impl AsyncRead + Unpin), max_bytes: usize) -> io::Result<Body> {
    let length = usize::try_from(from.read_u32_le().await?).ok().filter(|length| *length <= max_bytes);
    let mut part = Zeroizing::new(vec![0; length.ok_or(ErrorKind::InvalidData)?]);
    from.read_exact(&mut part).await?;
    Ok(part)
}
