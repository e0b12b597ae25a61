//! Outgoing frames, at either end of the connection. No sender blocks on the socket. One write carries all frames that
//! are queued at that moment, and a separate thread sends whatever the socket does not accept immediately.

use super::Frame;
use parking_lot::{Condvar, Mutex, MutexGuard};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};
use std::collections::VecDeque;
use std::io::IoSlice;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;

/// Maximum number of frames in one write. With this many, the system call is a negligible part of each frame's cost.
const FRAMES_PER_WRITE_MAX: usize = 32;

/// The sending side of a socket.
pub struct Outgoing {
    socket: UnixStream,
    backlog_max_bytes: usize,
    backlog: Mutex<Backlog>,
    changed: Condvar,
}

#[derive(Default)]
struct Backlog {
    frames: VecDeque<(u64, Frame)>,
    /// The size of `frames` and of the frames that are being written.
    bytes: usize,
    /// How much of the first frame has been sent.
    sent_bytes: usize,
    state: State,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Any thread may write.
    #[default]
    Idle,
    /// A thread is writing. It also sends the frames that are queued meanwhile.
    Writing,
    /// The socket is full, and [`Outgoing::send_backlog`] waits for room.
    Full,
    /// Nothing more is sent.
    Closed,
}

impl Outgoing {
    /// The caller must run [`Outgoing::send_backlog`] on a thread of its own.
    pub fn new(socket: UnixStream, backlog_max_bytes: usize) -> Self {
        Self { socket, backlog_max_bytes, backlog: Mutex::default(), changed: Condvar::new() }
    }

    /// Queues a frame for the next [`Outgoing::flush`]. Returns whether there was room.
    pub fn push(&self, id: u64, frame: Frame) -> bool {
        let mut backlog = self.backlog.lock();
        if backlog.state == State::Closed {
            return true;
        }
        if backlog.bytes + frame.len() > self.backlog_max_bytes {
            return false;
        }
        backlog.bytes += frame.len();
        backlog.frames.push_back((id, frame));
        if backlog.state == State::Idle && backlog.frames.len() >= FRAMES_PER_WRITE_MAX {
            self.drain(&mut backlog);
        }
        true
    }

    /// Sends the queued frames, unless another thread is already responsible for them.
    pub fn flush(&self) {
        let mut backlog = self.backlog.lock();
        if backlog.state == State::Idle {
            self.drain(&mut backlog);
        }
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

    /// Sends the frames that did not fit into the socket, until [`Outgoing::stop`] or [`Outgoing::close`].
    pub fn send_backlog(&self) {
        let mut backlog = self.backlog.lock();
        loop {
            self.changed.wait_while(&mut backlog, |backlog| matches!(backlog.state, State::Idle | State::Writing));
            if backlog.state == State::Closed {
                return;
            }
            match MutexGuard::unlocked(&mut backlog, || poll(&mut [PollFd::new(&self.socket, PollFlags::OUT)], None)) {
                _ if backlog.state == State::Closed => return,
                Ok(_) | Err(Errno::INTR) => self.drain(&mut backlog),
                Err(error) => {
                    tracing::error!(%error, "cannot wait for the connection between the node and hsmd");
                    drop(backlog);
                    return self.close();
                }
            }
        }
    }

    /// Shuts down the write side. The other side can still respond.
    pub fn shutdown_write(&self) {
        self.flush();
        // Ignore errors, because a process that has exited needs no notice.
        let _gone = self.socket.shutdown(Shutdown::Write);
    }

    /// Drops the queued frames and all later ones.
    pub fn stop(&self) {
        self.discard(&mut self.backlog.lock());
    }

    /// As [`Outgoing::stop`], and shuts down the socket.
    pub fn close(&self) {
        self.stop();
        let _gone = self.socket.shutdown(Shutdown::Both);
    }

    fn discard(&self, backlog: &mut Backlog) {
        *backlog = Backlog { state: State::Closed, ..Backlog::default() };
        self.changed.notify_all();
    }

    /// Sends as much as the socket accepts without blocking. The lock is released during each write, because the write
    /// wakes the other process, which often takes over this thread's core.
    fn drain(&self, backlog: &mut MutexGuard<'_, Backlog>) {
        backlog.state = State::Writing;
        while !backlog.frames.is_empty() {
            let count = backlog.frames.len().min(FRAMES_PER_WRITE_MAX);
            let mut sent = backlog.sent_bytes;
            let mut frames: VecDeque<_> = backlog.frames.drain(..count).collect();
            let outcome = MutexGuard::unlocked(backlog, || self.write(&frames, sent));
            match outcome {
                _ if backlog.state == State::Closed => return,
                Ok(bytes) => sent += bytes,
                Err(Errno::INTR | Errno::AGAIN) => {}
                // The other process has exited. The thread that reads notices this too, and ends the connection.
                Err(error) => {
                    tracing::debug!(%error, "cannot write to the connection between the node and hsmd");
                    return self.discard(backlog);
                }
            }
            while let Some((_, frame)) = frames.pop_front_if(|(_, frame)| frame.len() <= sent) {
                sent -= frame.len();
                backlog.bytes -= frame.len();
            }
            backlog.sent_bytes = sent;
            frames.into_iter().rev().for_each(|unsent| backlog.frames.push_front(unsent));
            if outcome == Err(Errno::AGAIN) {
                backlog.state = State::Full;
                self.changed.notify_all();
                return;
            }
        }
        backlog.state = State::Idle;
    }

    /// Writes the frames with one system call, except for the first `sent_bytes` of the first frame.
    fn write(&self, frames: &VecDeque<(u64, Frame)>, mut sent_bytes: usize) -> Result<usize, Errno> {
        let unsent = frames.iter().map(|(_, frame)| frame.get(std::mem::take(&mut sent_bytes)..).unwrap_or_default());
        let slices: Vec<_> = unsent.map(IoSlice::new).collect();
        sendmsg(&self.socket, &slices, &mut SendAncillaryBuffer::default(), SendFlags::DONTWAIT | SendFlags::NOSIGNAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{self, Bytes, FRAME_MAX_BYTES, Incoming};
    use std::io::{ErrorKind, Read as _};

    fn frame(byte: u8, length: usize) -> Frame {
        Frame::new(vec![byte; length])
    }

    #[test]
    fn senders_never_block_on_the_reader_and_unsent_frames_can_be_withdrawn() {
        let (node_socket, mut hsmd_socket) = UnixStream::pair().unwrap();
        let outgoing = Outgoing::new(node_socket, 2 * FRAME_MAX_BYTES);
        // More than a socket holds.
        assert!(outgoing.push(1, frame(1, FRAME_MAX_BYTES)));
        assert!(outgoing.push(2, frame(2, 10)) && outgoing.push(3, frame(3, 10)));
        outgoing.flush();
        assert!(!outgoing.push(4, frame(4, FRAME_MAX_BYTES)), "the backlog must be bounded");
        assert!(!outgoing.cancel(1), "it is half sent");
        assert!(outgoing.cancel(2) && !outgoing.cancel(2));
        let mut received = vec![0; FRAME_MAX_BYTES + 10];
        std::thread::scope(|scope| {
            scope.spawn(|| outgoing.send_backlog());
            hsmd_socket.read_exact(&mut received).unwrap();
            outgoing.close();
        });
        assert_eq!((received[0], received[FRAME_MAX_BYTES - 1], &received[FRAME_MAX_BYTES..]), (1, 1, &[3; 10][..]));
        assert_eq!(hsmd_socket.read(&mut received).unwrap(), 0);
    }

    #[test]
    fn frames_are_sent_by_a_flush_or_when_they_fill_a_write() {
        let (node_socket, mut hsmd_socket) = UnixStream::pair().unwrap();
        hsmd_socket.set_nonblocking(true).unwrap();
        let outgoing = Outgoing::new(node_socket, FRAME_MAX_BYTES);
        let mut received = [0; 64];
        assert!(outgoing.push(1, frame(1, 2)) && outgoing.push(2, frame(2, 1)));
        assert_eq!(hsmd_socket.read(&mut received).unwrap_err().kind(), ErrorKind::WouldBlock);
        outgoing.flush();
        assert_eq!((hsmd_socket.read(&mut received).unwrap(), &received[..3]), (3, &[1, 1, 2][..]));
        assert!((0..=FRAMES_PER_WRITE_MAX).all(|_| outgoing.push(3, frame(3, 1))));
        assert_eq!(hsmd_socket.read(&mut received).unwrap(), FRAMES_PER_WRITE_MAX);
    }

    #[test]
    fn frames_of_concurrent_senders_arrive_whole_and_in_each_senders_order() {
        const SENDERS: u8 = 4;
        const FRAMES: u64 = 100;
        // Some frames are larger than the reader's buffer, and together they are larger than the socket's.
        let body = |sender: u8, id: u64| vec![sender; 1 + usize::try_from(id * id * 3).unwrap()];
        let (node_socket, hsmd_socket) = UnixStream::pair().unwrap();
        let outgoing = Outgoing::new(node_socket, usize::MAX);
        let mut incoming = Incoming::new(hsmd_socket);
        let received: Vec<_> = std::thread::scope(|scope| {
            let outgoing = &outgoing;
            scope.spawn(|| outgoing.send_backlog());
            for sender in 0..SENDERS {
                scope.spawn(move || {
                    for id in 0..FRAMES {
                        outgoing.push(id, wire::frame(id, &Bytes(&body(sender, id))).unwrap());
                        outgoing.flush();
                    }
                });
            }
            let received = (0..FRAMES * u64::from(SENDERS)).map_while(|_| wire::read(&mut incoming).ok()?).collect();
            outgoing.close();
            received
        });
        let mut next_ids = [0; SENDERS as usize];
        for (id, frame) in received {
            let Bytes(bytes) = wire::body(&frame).unwrap();
            let next_id = &mut next_ids[usize::from(bytes[0])];
            assert!(id == *next_id && bytes == body(bytes[0], id));
            *next_id += 1;
        }
        assert_eq!(next_ids, [FRAMES; SENDERS as usize]);
    }
}
