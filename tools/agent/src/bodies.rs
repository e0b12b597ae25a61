//! Reads the bodies of calls, within bounds that all of the agent's APIs share.

use crate::problem::Problem;
use http::StatusCode;
use http_body_util::BodyExt as _;
use hyper::body::{Bytes, Incoming};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use zeroize::Zeroizing;

/// Maximum size of a body. The largest batch, 500 calls of an ERC-4337 account, takes 250 KiB in hex.
pub(crate) const BODY_MAX_BYTES: u32 = 320 * 1024;

/// Maximum size of the bodies of all running calls. A call holds several copies of its content.
const BODIES_MAX_BYTES: usize = 1024 * 1024;

/// Maximum number of opening brackets and braces in a body. Each can take 600 bytes when it is parsed.
const CONTAINERS_MAX: usize = 8 * 1024;

/// Maximum number of commas in a body, which bounds its values. A value of one byte takes 32 when it is parsed.
const COMMAS_MAX: usize = 64 * 1024 - 1;

/// The time for sending a body, and also the longest wait for room among the other bodies.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The room for the bodies of running calls, with one permit for each byte.
pub(crate) struct Room(Semaphore);

impl Room {
    pub(crate) fn new() -> Self {
        Self(Semaphore::new(BODIES_MAX_BYTES))
    }

    pub(crate) async fn reserve(&self, bytes: u64) -> Result<SemaphorePermit<'_>, Problem> {
        let size = u32::try_from(bytes).ok().filter(|size| *size <= BODY_MAX_BYTES).ok_or_else(too_large)?;
        match timeout(BODY_TIMEOUT, self.0.acquire_many(size)).await {
            Ok(Ok(room)) => Ok(room),
            _ => Err(busy("Too many large calls are running. Repeat this one.")),
        }
    }
}

/// Reads the rest of a body that begins with `start`.
pub(crate) async fn read(start: &[u8], mut body: Incoming, max_bytes: usize) -> Result<Zeroizing<Vec<u8>>, Problem> {
    // Allocated at its full size, because growing it would leave copies of a secret behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(max_bytes));
    let mut append = |data: &[u8]| {
        if bytes.len() + data.len() > max_bytes {
            return Err(too_large());
        }
        bytes.extend_from_slice(data);
        Ok(())
    };

    append(start)?;
    in_time(async {
        while let Some(data) = next_data(&mut body).await? {
            append(&data)?;
        }
        Ok(())
    })
    .await?;
    Ok(bytes)
}

pub(crate) async fn next_data(body: &mut Incoming) -> Result<Option<Bytes>, Problem> {
    let frame = body.frame().await.transpose().map_err(|_| Problem::invalid("the body is incomplete"))?;
    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
}

pub(crate) async fn in_time<T>(reading: impl Future<Output = Result<T, Problem>>) -> Result<T, Problem> {
    let late = |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "BODY_TIMEOUT", "Send the body within 10 seconds.");
    timeout(BODY_TIMEOUT, reading).await.map_err(late)?
}

/// Refuses JSON whose parsed form would be many times its size.
pub(crate) fn check_values(json: &[u8]) -> Result<(), Problem> {
    let count = |bytes: &[u8]| json.iter().filter(|byte| bytes.contains(byte)).count();
    if count(b"[{") > CONTAINERS_MAX || count(b",") > COMMAS_MAX {
        let detail = "The body has more than 8192 arrays and objects, or 65536 values. Brackets, braces and commas \
                      in text count too, so send such text in Base64.";
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "BODY_TOO_LARGE", detail));
    }
    Ok(())
}

pub(crate) fn busy(detail: &str) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "AGENT_BUSY", detail)
}

fn too_large() -> Problem {
    let detail = "The body exceeds 320 KiB. Sign a digest, or use an SDK for large content.";
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "BODY_TOO_LARGE", detail)
}
