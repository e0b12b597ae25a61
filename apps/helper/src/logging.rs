//! Sends this process's log lines to the node, which writes the only log.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use tally_channel::Channel;
use tally_channel::process::{LOG_LEVEL_VARIABLE, LogLine};
use tokio::sync::mpsc;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

/// The node takes about five seconds for so many lines. Further ones are dropped, so that logging never blocks.
const QUEUE_LINES: usize = 1024;

/// The name of the threads that catch their own panics: a sink reconnects.
const RECOVERING_THREAD: &str = "sink";

/// The lines that were lost since the last report.
static DROPPED: AtomicU64 = AtomicU64::new(0);

struct Queue(mpsc::Sender<LogLine>);

struct LineWriter<'a> {
    queue: &'a Queue,
    level: Level,
}

pub(crate) fn init(node: Channel) {
    let level = std::env::var(LOG_LEVEL_VARIABLE).ok().and_then(|name| name.parse().ok()).unwrap_or(LevelFilter::INFO);
    // Only our own crates log. The NATS client, for one, would log its credentials.
    let filter = Targets::new().with_target("tally", level);
    let (queue, lines) = mpsc::channel(QUEUE_LINES);
    let format = tracing_subscriber::fmt::layer().without_time().with_level(false).with_target(false).with_ansi(false);
    tracing_subscriber::registry().with(format.with_writer(Queue(queue))).with(filter).init();
    tokio::spawn(send_all(node, lines));
    // A panic may have ended a task that nothing else would start again, so the node replaces the whole process. It logs
    // standard error then. The panic's message may contain the data that was being processed.
    std::panic::set_hook(Box::new(|info| {
        let place = info.location().map(ToString::to_string).unwrap_or_default();
        if std::thread::current().name() == Some(RECOVERING_THREAD) {
            tracing::error!(place, "panic");
            return;
        }
        let _ = writeln!(io::stderr(), "panic at {place}");
        std::process::exit(1);
    }));
}

async fn send_all(node: Channel, mut lines: mpsc::Receiver<LogLine>) {
    while let Some(line) = lines.recv().await {
        if node.call(line).await.is_err() {
            DROPPED.fetch_add(1, Ordering::Relaxed);
        } else if lines.is_empty()
            && let count @ 1.. = DROPPED.swap(0, Ordering::Relaxed)
        {
            tracing::warn!(count, "a helper process has dropped log lines");
        }
    }
}

impl<'a> MakeWriter<'a> for Queue {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> Self::Writer {
        LineWriter { queue: self, level: Level::INFO }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Self::Writer {
        LineWriter { queue: self, level: *event.level() }
    }
}

impl Write for LineWriter<'_> {
    /// Takes one whole line, as the log writes them.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes).trim().to_owned();
        let line = match self.level {
            Level::ERROR => LogLine::Error(text),
            Level::WARN => LogLine::Warn(text),
            Level::INFO => LogLine::Info(text),
            _ => LogLine::Debug(text),
        };
        if self.queue.0.try_send(line).is_err() {
            DROPPED.fetch_add(1, Ordering::Relaxed);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
