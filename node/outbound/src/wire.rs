//! The protocol between a node and its outbound process, over a pair of connected sockets.
//!
//! A frame is a length of four bytes, little endian, followed by a message in postcard's encoding. Both sides run the
//! same program file and store no frame, so the encoding may change in any release. Messages borrow their secrets, which
//! are therefore copied only into the frame, and wiped with it.

use crate::{InDoubt, ProcessorSettings};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::time::Duration;
use tally_routes::{FilteredResponse, Format, ResponseField};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use zeroize::Zeroizing;

/// The largest frame from the node: the settings of a processor, with two certificate files of at most 4 MiB each.
pub(crate) const ORDER_MAX_BYTES: usize = 8 * 1024 * 1024;

/// The largest frame from the outbound process. The fields of a response are far smaller than its body of 256 KiB.
pub(crate) const REPLY_MAX_BYTES: usize = 256 * 1024;

/// The longest description of a failure, which must fit a log line and an error's metadata.
const DETAIL_MAX_BYTES: usize = 300;

/// The statuses of a final response (RFC 9110, 15).
pub(crate) const STATUSES: RangeInclusive<u16> = 200..=599;

const LENGTH_BYTES: usize = 4;

/// A frame, or the message in one. May hold secrets.
pub(crate) type Frame = Zeroizing<Vec<u8>>;

/// A message from the node. The node chooses the number of each call.
#[derive(Serialize, Deserialize)]
pub(crate) enum Order<'a> {
    /// Defines a processor.
    Configure {
        settings: ProcessorSettings,
        auth: Option<&'a [u8]>,
        tls_key: Option<&'a [u8]>,
        proxy: Option<&'a [u8]>,
    },
    /// Opens a connection to a processor.
    Connect { call: u64, processor: &'a str, deadline: Deadline },
    /// Sends the one request of a connection.
    Send { call: u64, request: Request<'a> },
    /// Closes a connection that has no request.
    Cancel { call: u64 },
}

/// A request without its authentication, and the rules for its response.
#[derive(Serialize, Deserialize)]
pub(crate) struct Request<'a> {
    pub(crate) path: &'a str,
    pub(crate) headers: Vec<(&'a str, &'a str)>,
    pub(crate) body: &'a [u8],
    pub(crate) response_format: Format,
    pub(crate) fields: Vec<ResponseField>,
    pub(crate) redactor: &'a [u8],
    pub(crate) deadline: Deadline,
}

/// The first message from the outbound process.
#[derive(Serialize, Deserialize)]
pub(crate) enum Greeting {
    /// It has protected its memory, and given up its access to files and most system calls.
    Confined,
    /// It has protected its memory, but the kernel lacks these means of confinement.
    Unconfined(Detail),
    /// It cannot protect its memory, and exits.
    Failed(Detail),
    /// As `Confined`, but the kernel enforces only a part of Landlock.
    PartlyConfined,
}

/// A later message from the outbound process, which is preceded by the number of its call.
#[derive(Serialize, Deserialize)]
pub(crate) enum Reply {
    Connected,
    NotConnected(Detail),
    Response { status: u16, filtered: FilteredResponse },
    InDoubt(InDoubt),
}

/// The description of a failure: short, printable ASCII. Decoding enforces that, because the node logs the text.
#[derive(Serialize, Deserialize)]
#[serde(from = "String")]
pub(crate) struct Detail(pub(crate) String);

impl From<String> for Detail {
    fn from(text: String) -> Self {
        let printable = text.chars().map(|c| if c.is_ascii_graphic() { c } else { ' ' });
        Self(printable.take(DETAIL_MAX_BYTES).collect())
    }
}

/// A time on the clock that both processes share. With a duration instead, a process that was paused would send a
/// request long after the node had reported its timeout.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Deadline(Duration);

impl Deadline {
    pub(crate) fn after(time: Duration) -> Self {
        Self(since_boot().saturating_add(time))
    }

    pub(crate) fn remaining(self) -> Duration {
        self.0.saturating_sub(since_boot())
    }
}

fn since_boot() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}

/// Encodes a frame. Returns `None` if the message has more than `max_bytes`.
pub(crate) fn frame(message: &impl Serialize, max_bytes: usize) -> Option<Frame> {
    let length = postcard::experimental::serialized_size(message).ok().filter(|length| *length <= max_bytes)?;
    // A growing buffer would leave copies in freed memory.
    let mut frame = Zeroizing::new(vec![0; LENGTH_BYTES + length]);
    let (head, rest) = frame.split_first_chunk_mut::<LENGTH_BYTES>()?;
    *head = u32::try_from(length).ok()?.to_le_bytes();
    postcard::to_slice(message, rest).ok()?;
    Some(frame)
}

/// Reads the message of the next frame.
pub(crate) async fn read(from: &mut (impl AsyncRead + Unpin), max_bytes: usize) -> std::io::Result<Frame> {
    let length = usize::try_from(from.read_u32_le().await?).ok().filter(|length| *length <= max_bytes);
    let mut message = Zeroizing::new(vec![0; length.ok_or(ErrorKind::InvalidData)?]);
    from.read_exact(&mut message).await?;
    Ok(message)
}

/// Decodes a message, and rejects trailing bytes.
pub(crate) fn decode<'a, T: Deserialize<'a>>(message: &'a [u8]) -> std::io::Result<T> {
    match postcard::take_from_bytes(message) {
        Ok((decoded, [])) => Ok(decoded),
        _ => Err(ErrorKind::InvalidData.into()),
    }
}
