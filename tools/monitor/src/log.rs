//! The log, on standard error. If its reader stops reading, lines are dropped and counted.

use std::fmt::Display;
use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsFd as _;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

/// Enough for a burst of refusals while the reader is briefly busy.
const QUEUED_LINES_MAX: usize = 1024;

/// Longer than any message. With the number of lines, it bounds the queue's memory.
const LINE_MAX_BYTES: usize = 4096;

/// How long a blocked log may delay the program's exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

static SINK: LazyLock<Option<Sink>> = LazyLock::new(|| Sink::open().ok());
static DROPPED: AtomicU64 = AtomicU64::new(0);

enum Sink {
    /// A regular file has no reader to wait for, and writing it at once loses no line in a crash.
    File(File),
    /// A thread writes to a pipe, a socket or a terminal.
    Queue(SyncSender<Item>),
}

enum Item {
    Line(String),
    /// The thread drops the sender when it has written all earlier lines.
    Flush(SyncSender<()>),
}

impl Sink {
    fn open() -> std::io::Result<Self> {
        // With its own descriptor, a blocked thread does not hold the lock of `stderr()`.
        let file = File::from(std::io::stderr().as_fd().try_clone_to_owned()?);
        if file.metadata()?.is_file() {
            return Ok(Self::File(file));
        }
        let (queue, items) = sync_channel(QUEUED_LINES_MAX);
        std::thread::Builder::new().name("log".into()).spawn(move || {
            for item in items {
                match item {
                    Item::Line(line) => write(&file, &line),
                    Item::Flush(done) => drop(done),
                }
            }
        })?;
        Ok(Self::Queue(queue))
    }
}

/// Logs one line. A node chooses some of the text, so control characters are replaced.
pub fn line(program: &str, message: impl Display) {
    let mut line = format!("{program}: {message}");
    line.truncate(line.floor_char_boundary(LINE_MAX_BYTES));
    let line = line.replace(char::is_control, " ") + "\n";
    match &*SINK {
        Some(Sink::File(file)) => write(file, &line),
        Some(Sink::Queue(queue)) => queue.try_send(Item::Line(line)).unwrap_or_else(|_| count_dropped()),
        None => count_dropped(),
    }
}

/// Waits briefly for the queued lines. Call it before the program exits.
pub fn flush() {
    let Some(Sink::Queue(queue)) = &*SINK else { return };
    let (done, written) = sync_channel(0);
    if queue.try_send(Item::Flush(done)).is_ok() {
        let _ = written.recv_timeout(FLUSH_TIMEOUT);
    }
}

pub(crate) fn dropped() -> u64 {
    DROPPED.load(Ordering::Relaxed)
}

fn write(mut file: &File, line: &str) {
    file.write_all(line.as_bytes()).unwrap_or_else(|_| count_dropped());
}

fn count_dropped() {
    DROPPED.fetch_add(1, Ordering::Relaxed);
}
