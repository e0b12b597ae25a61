//! Buffered reading of frames, so that one system call fetches all frames that have arrived.

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use std::io::Read;
use std::ops::Range;
use std::os::unix::net::UnixStream;
use zeroize::{Zeroize, Zeroizing};

/// The size of the buffer: room for about a hundred ordinary frames. Larger reads bypass it.
const BUFFER_BYTES: usize = 16 * 1024;

/// A buffered reader. Unlike `BufReader`, it wipes each byte that it hands out, because frames contain secrets.
pub struct Incoming<R> {
    source: R,
    buffer: Zeroizing<Vec<u8>>,
    unread: Range<usize>,
}

impl<R> Incoming<R> {
    pub fn new(source: R) -> Self {
        Self { source, buffer: Zeroizing::new(vec![0; BUFFER_BYTES]), unread: 0..0 }
    }
}

impl<R: Read> Read for Incoming<R> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        if self.unread.is_empty() {
            if out.len() >= BUFFER_BYTES {
                return self.source.read(out);
            }
            self.unread = 0..self.source.read(&mut self.buffer)?;
        }
        let count = self.buffer.get(self.unread.clone()).unwrap_or_default().read(out)?;
        self.buffer.iter_mut().skip(self.unread.start).take(count).for_each(Zeroize::zeroize);
        self.unread.start += count;
        Ok(count)
    }
}

/// A socket that waits for data in `poll`. Linux would also wake a thread that waits in `read` whenever the other side
/// has read something.
pub struct PolledSocket(pub UnixStream);

impl Read for PolledSocket {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        retry_on_intr(|| poll(&mut [PollFd::new(&self.0, PollFlags::IN)], None))?;
        self.0.read(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_read_fetches_everything_and_consumed_bytes_are_wiped() {
        let mut incoming = Incoming::new(&b"secret, more"[..]);
        let mut first = [0; 6];
        let mut rest = Vec::new();
        incoming.read_exact(&mut first).unwrap();
        assert_eq!((&first, incoming.source, &incoming.buffer[..12]), (b"secret", &[][..], &b"\0\0\0\0\0\0, more"[..]));
        incoming.read_to_end(&mut rest).unwrap();
        assert_eq!(rest, b", more");
        assert!(incoming.buffer.iter().all(|byte| *byte == 0));
    }
}
