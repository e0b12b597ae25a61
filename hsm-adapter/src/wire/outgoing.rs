//! Outgoing frames to the process. A frame that the socket does not accept immediately is queued, and another thread
//! sends it.
//!
//! The process is `hsmd`, the child process that loads the HSM vendor's PKCS#11 library (the module).

use crate::wire::{FRAME_MAX_BYTES, Frame};
use parking_lot::{Condvar, Mutex};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::net::{SendFlags, send};
use std::collections::VecDeque;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;

/// Maximum size of the backlog: enough for one frame of any size and many ordinary ones. A process that leaves more
/// unread is not working.
const BACKLOG_MAX_BYTES: usize = 2 * FRAME_MAX_BYTES;

/// The sending side of a socket.
pub struct Outgoing {
    socket: UnixStream,
    backlog: Mutex<Backlog>,
    changed: Condvar,
}

#[derive(Default)]
struct Backlog {
    frames: VecDeque<(u64, Frame)>,
    bytes: usize,
    /// How much of the first frame has been sent.
    sent_bytes: usize,
    closed: bool,
}

impl Outgoing {
    pub fn new(socket: UnixStream) -> Self {
        Self { socket, backlog: Mutex::default(), changed: Condvar::new() }
    }

    /// Sends a frame, or what fits of it, and leaves the rest to [`Outgoing::flush`]. Returns whether there was room.
    pub fn send(&self, id: u64, frame: Frame) -> bool {
        let mut backlog = self.backlog.lock();
        if backlog.bytes + frame.len() > BACKLOG_MAX_BYTES {
            return false;
        }
        let was_empty = backlog.frames.is_empty();
        backlog.bytes += frame.len();
        backlog.frames.push_back((id, frame));
        if was_empty && !self.drain(&mut backlog) {
            self.changed.notify_all();
        }
        true
    }

    /// Removes a frame if none of it has been sent, and returns whether it did.
    pub fn cancel(&self, id: u64) -> bool {
        let mut backlog = self.backlog.lock();
        let found = backlog.frames.iter().position(|(queued_id, _)| *queued_id == id);
        let Some(index) = found.filter(|index| *index > 0 || backlog.sent_bytes == 0) else { return false };
        if let Some((_, frame)) = backlog.frames.remove(index) {
            backlog.bytes -= frame.len();
        }
        true
    }

    /// Sends queued frames until the socket closes.
    pub fn flush(&self) {
        loop {
            {
                let mut backlog = self.backlog.lock();
                while backlog.frames.is_empty() && !backlog.closed {
                    self.changed.wait(&mut backlog);
                }
                if backlog.closed {
                    return;
                }
            }
            match poll(&mut [PollFd::new(&self.socket, PollFlags::OUT)], None) {
                Ok(_) | Err(Errno::INTR) => drop(self.drain(&mut self.backlog.lock())),
                Err(e) => {
                    tracing::error!(error = %e, "cannot wait for the PKCS#11 module's process");
                    return self.close();
                }
            }
        }
    }

    /// Shuts down the write side. The other side can still respond.
    pub fn shutdown_write(&self) {
        // Ignore errors, because a process that has exited needs no notice.
        let _gone = self.socket.shutdown(Shutdown::Write);
    }

    /// Shuts down the socket, and drops the queued frames.
    pub fn close(&self) {
        *self.backlog.lock() = Backlog { closed: true, ..Backlog::default() };
        let _gone = self.socket.shutdown(Shutdown::Both);
        self.changed.notify_all();
    }

    /// Sends as much as the socket accepts without blocking. Returns whether the backlog is empty.
    fn drain(&self, backlog: &mut Backlog) -> bool {
        while let Some((_, frame)) = backlog.frames.front() {
            let rest = frame.get(backlog.sent_bytes..).unwrap_or_default();
            match send(&self.socket, rest, SendFlags::DONTWAIT | SendFlags::NOSIGNAL) {
                Ok(n) if n < rest.len() => backlog.sent_bytes += n,
                Ok(_) => {
                    backlog.bytes -= frame.len();
                    backlog.sent_bytes = 0;
                    backlog.frames.pop_front();
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return false,
                // The process has exited. The reader thread notices and closes the connection, and the supervisor then
                // fails the pending calls.
                Err(error) => {
                    tracing::debug!(%error, "cannot write to the PKCS#11 module's process");
                    *backlog = Backlog { closed: true, ..Backlog::default() };
                }
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read as _;
    use std::sync::Arc;

    fn frame(byte: u8, length: usize) -> Frame {
        Frame::new(vec![byte; length])
    }

    #[test]
    fn senders_never_block_on_the_reader_and_unsent_frames_can_be_withdrawn() {
        let (node_socket, mut hsmd_socket) = UnixStream::pair().unwrap();
        let outgoing = Arc::new(Outgoing::new(node_socket));
        // More than a socket holds.
        assert!(outgoing.send(1, frame(1, FRAME_MAX_BYTES)));
        assert!(outgoing.send(2, frame(2, 10)) && outgoing.send(3, frame(3, 10)));
        assert!(!outgoing.send(4, frame(4, BACKLOG_MAX_BYTES - FRAME_MAX_BYTES)), "the backlog must be bounded");
        assert!(!outgoing.cancel(1), "it is half sent");
        assert!(outgoing.cancel(2) && !outgoing.cancel(2));
        let flushing = Arc::clone(&outgoing);
        let flusher = std::thread::spawn(move || flushing.flush());
        let mut received = vec![0; FRAME_MAX_BYTES + 10];
        hsmd_socket.read_exact(&mut received).unwrap();
        assert_eq!((received[0], received[FRAME_MAX_BYTES - 1], &received[FRAME_MAX_BYTES..]), (1, 1, &[3; 10][..]));
        outgoing.close();
        flusher.join().unwrap();
        assert_eq!(hsmd_socket.read(&mut received).unwrap(), 0);
    }
}
