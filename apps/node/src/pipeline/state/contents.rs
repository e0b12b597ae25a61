//! Detached content on its way into the log: clients' uploads, which are in memory until a signed intent names them,
//! and the locks under which content is fetched, written and decoded.

use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_chains::buffer;
use tally_domain::detached::{CONTENT_MAX_BYTES, ContentId, ContentRef, UPLOAD_CHUNK_BYTES};
use tally_domain::{ClientId, NodeName, Reason, Refusal};
use tokio::sync::{OwnedMutexGuard, Semaphore};

/// How long an upload is kept after its last chunk: longer than a client tries to send one request.
const UPLOAD_TTL: Duration = Duration::from_secs(60);

/// Memory for all uploads, and for those of one client, so that one client leaves room for others.
const TOTAL_MAX_BYTES: usize = 8 * CONTENT_MAX_BYTES;
const PER_CLIENT_MAX_BYTES: usize = 2 * CONTENT_MAX_BYTES;

/// The minimum size that an upload is counted as, which bounds the number of uploads.
const COUNTED_MIN_BYTES: usize = UPLOAD_CHUNK_BYTES / 4;

/// Maximum large requests decoded or decided concurrently. Each takes a core and about six times its size in memory.
const DECODE_PERMITS: usize = 2;

/// Detached content that is not in the log yet.
#[derive(Default)]
pub struct Contents {
    uploads: Mutex<HashMap<ContentId, Upload>>,
    fetch_locks: Mutex<HashMap<NodeName, Arc<tokio::sync::Mutex<()>>>>,
    /// Held from the lookup in the log until the write, so that each content is logged once.
    pub log_lock: tokio::sync::Mutex<()>,
    /// Held while a large request is processed.
    pub decode_permits: DecodePermits,
}

/// A semaphore that limits how many large requests are processed concurrently.
pub struct DecodePermits(pub Semaphore);

impl Default for DecodePermits {
    fn default() -> Self {
        Self(Semaphore::new(DECODE_PERMITS))
    }
}

struct Upload {
    client: ClientId,
    size: usize,
    bytes: Vec<u8>,
    updated_at: Instant,
    /// Whether a call has read the upload. If so, it can be evicted for new uploads.
    used: bool,
}

pub struct UploadChunk<'a> {
    /// The whole content.
    pub content: ContentRef,
    /// Where the chunk begins.
    pub offset: u64,
    pub bytes: &'a [u8],
}

impl Contents {
    /// Appends a chunk if it is the next one. Returns the number of bytes received so far.
    ///
    /// # Errors
    /// `OVERLOADED` when a new upload does not fit. `MALFORMED` when the complete content has the wrong size or hash,
    /// which also drops the upload.
    pub fn put(
        &self,
        id: ContentId,
        client: &ClientId,
        chunk: &UploadChunk<'_>,
        now: Instant,
    ) -> Result<usize, Refusal> {
        let mut uploads = self.uploads();
        let size = chunk.content.size();
        let mut bytes = match uploads.remove(&id) {
            Some(upload) => upload.bytes,
            None => allocate(&mut uploads, client, size)?,
        };
        if chunk.offset == bytes.len() as u64 && !chunk.bytes.is_empty() {
            bytes.extend_from_slice(chunk.bytes);
            if bytes.len() >= size && !chunk.content.matches(&bytes) {
                let detail = "the uploaded chunks do not match the declared size or SHA-256; send the content again \
                     from offset 0";
                return Err(Refusal::malformed("sha256").with("detail", detail));
            }
        }
        let received = bytes.len();
        uploads.insert(id, Upload { client: client.clone(), size, bytes, updated_at: now, used: false });
        Ok(received)
    }

    /// The bytes of an upload, if it is complete.
    pub fn uploaded(&self, id: ContentId) -> Option<Vec<u8>> {
        let mut uploads = self.uploads();
        let upload = uploads.get_mut(&id).filter(|upload| upload.bytes.len() == upload.size)?;
        upload.used = true;
        let mut copy = buffer::with_room(upload.size);
        copy.extend_from_slice(&upload.bytes);
        Some(copy)
    }

    /// Drops an upload from memory.
    pub fn remove(&self, id: ContentId) {
        self.uploads().remove(&id);
    }

    /// Drops expired uploads.
    pub fn expire(&self, now: Instant) {
        self.uploads().retain(|_, upload| now.duration_since(upload.updated_at) < UPLOAD_TTL);
    }

    /// Takes the lock for fetching from a peer. One fetch at a time per peer bounds memory, and a slow peer delays no
    /// other.
    pub async fn fetch_lock(&self, peer: &NodeName) -> OwnedMutexGuard<()> {
        let lock = self.fetch_locks.lock().entry(peer.clone()).or_default().clone();
        lock.lock_owned().await
    }

    fn uploads(&self) -> MutexGuard<'_, HashMap<ContentId, Upload>> {
        self.uploads.lock()
    }
}

/// Allocates the buffer for a new upload if it fits, evicting used uploads if necessary.
fn allocate(uploads: &mut HashMap<ContentId, Upload>, client: &ClientId, size: usize) -> Result<Vec<u8>, Refusal> {
    let fits = |uploads: &HashMap<ContentId, Upload>| {
        let counted = |upload: &Upload| upload.size.max(COUNTED_MIN_BYTES);
        let client_bytes: usize = uploads.values().filter(|upload| upload.client == *client).map(counted).sum();
        client_bytes + size <= PER_CLIENT_MAX_BYTES
            && uploads.values().map(counted).sum::<usize>() + size <= TOTAL_MAX_BYTES
    };
    if !fits(uploads) {
        uploads.retain(|_, upload| !upload.used);
    }
    let detail = "too much uploaded content is still unused; send the requests that refer to it, or wait a minute";
    fits(uploads)
        .then(|| buffer::with_room(size))
        .ok_or_else(|| Refusal::new(Reason::Overloaded).with("detail", detail))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::Digest;

    #[test]
    fn uploads_are_bounded_for_each_client_and_for_all_until_they_are_used_or_expire() {
        let contents = Contents::default();
        let now = Instant::now();
        let id = |n| ContentId(Digest([n; 32]));
        let put = |n, client, content, bytes| {
            let put =
                contents.put(id(n), &ClientId::parse(client).unwrap(), &UploadChunk { content, offset: 0, bytes }, now);
            put.map_err(|refusal| refusal.reason)
        };
        let largest = ContentRef::new(Digest([0; 32]), CONTENT_MAX_BYTES as u64).unwrap();
        let begin = |n, client| put(n, client, largest, b"");
        assert_eq!(put(0, "a", ContentRef::of(b"small").unwrap(), b"small"), Ok(5));
        assert_eq!([begin(1, "a"), begin(2, "a")], [Ok(0), Err(Reason::Overloaded)]);
        assert_eq!([contents.uploaded(id(0)), contents.uploaded(id(1))], [Some(b"small".to_vec()), None]);
        for (n, client) in (2..).zip(["a", "b", "b", "c", "c", "d", "d"]) {
            assert_eq!(begin(n, client), Ok(0));
        }
        contents.expire(now + UPLOAD_TTL / 2);
        assert_eq!(begin(9, "e"), Err(Reason::Overloaded));
        contents.expire(now + UPLOAD_TTL);
        assert_eq!(begin(9, "e"), Ok(0));
    }
}
