//! Copies the audit log to the archive, and drops old entries from the store (docs/operate/archive.md).
//!
//! A segment is written, read back and marked in the store. When its retention has ended, it is read back again,
//! announced in the log, and deleted. Every step can be repeated, so after a crash or a takeover the task continues
//! from the store's marks. Nothing else in the node waits for this task.

mod bucket;
mod copy;
mod recovery_key;
mod removal;
mod retention;
mod scrub;
mod setup;
pub mod status;

pub use setup::{allow_new_archive, check};

use crate::config;
use crate::features::backup::BackupContext;
use crate::features::events::EventsContext;
use crate::features::log::LogContext;
use crate::pipeline::state::Pipeline;
use crate::state::extends;
use crate::timings::{Task, timings};
use anyhow::Context as _;
use parking_lot::Mutex;
use status::Status;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_archive::Archive;
use tally_ports::store::{ArchiveMarks, ArchiveWrite, Write, WriteBatch};

/// The state and handles for archiving and retention.
pub struct ArchiveContext {
    pipeline: Arc<Pipeline>,
    backup: Arc<BackupContext>,
    log: Arc<LogContext>,
    events: Arc<EventsContext>,
    status: Mutex<Status>,
}

extends!(ArchiveContext, pipeline: Pipeline);

impl ArchiveContext {
    pub fn new(
        pipeline: &Arc<Pipeline>,
        backup: &Arc<BackupContext>,
        log: &Arc<LogContext>,
        events: &Arc<EventsContext>,
    ) -> Arc<Self> {
        Arc::new(Self {
            pipeline: pipeline.clone(),
            backup: backup.clone(),
            log: log.clone(),
            events: events.clone(),
            status: Mutex::default(),
        })
    }

    fn settings(&self) -> anyhow::Result<&config::Archive> {
        self.config.archive.as_ref().context("the configuration has no [archive]")
    }

    /// Reads the store's marks, and remembers them for metrics.
    fn marks(&self) -> anyhow::Result<ArchiveMarks> {
        let marks = self.store.archive_marks()?;
        self.status.lock().marks = marks;
        Ok(marks)
    }

    async fn commit(&self, writes: Vec<ArchiveWrite>) -> anyhow::Result<()> {
        let writes = writes.into_iter().map(Write::Archive).collect();
        Ok(crate::state::disk::commit(self, WriteBatch { writes, log_entries: Vec::new() }).await?)
    }

    /// Runs work that uses the archive. It gets a thread outside the runtime, because a hung volume would otherwise
    /// delay the shutdown. The task waits for it, so there is never more than one such thread.
    async fn with_archive<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self, &Archive) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let ctx = self.clone();
        let archive = self.archive.get()?;
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let thread = std::thread::Builder::new().name("archive".into());
        thread.spawn(move || drop(sender.send(work(&ctx, &archive)))).context("cannot start a thread")?;
        self.status.lock().waiting_since = Some(Instant::now());
        let outcome = receiver.await;
        self.status.lock().waiting_since = None;
        outcome.context("the archive's thread crashed")?
    }
}

/// Whether a step may have more work right away.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Idle,
    Busy,
}

/// Makes the archive available to readers before the node serves. It uses the HSM, but does not contact the archive.
pub async fn open(ctx: &Arc<ArchiveContext>) {
    let opened = async {
        let marks = ctx.marks()?;
        if ctx.config.archive.is_some() {
            return setup::open(ctx).await;
        }
        anyhow::ensure!(
            marks.first_stored == 0,
            "the configuration has no [archive], but the first {} entries are only in the archive",
            marks.first_stored
        );
        Ok(())
    };
    let error = opened.await.err();
    status::record(ctx, error.as_ref());
}

/// Archives and drops until the node stops.
pub async fn maintain(ctx: Arc<ArchiveContext>) {
    if ctx.config.archive.is_none() {
        return;
    }
    let mut archiver = Archiver {
        probed_at: None,
        copier: copy::Copier::default(),
        scrub: scrub::Scrub::load(&ctx),
        remover: removal::Remover::default(),
    };
    loop {
        let outcome = archiver.round(&ctx).await;
        status::record(&ctx, outcome.as_ref().err());
        ctx.metrics.count_round(Task::Archive);
        let pause = match outcome {
            Ok(Progress::Busy) => Duration::ZERO,
            Ok(Progress::Idle) => timings().archive,
            Err(_) => {
                archiver.probed_at = None;
                timings().archive_retry
            }
        };
        tokio::time::sleep(pause).await;
    }
}

struct Archiver {
    /// When the archive last responded to a probe. `None` at the start and after a fault.
    probed_at: Option<Instant>,
    copier: copy::Copier,
    scrub: scrub::Scrub,
    remover: removal::Remover,
}

impl Archiver {
    /// Each step handles at most one segment, so that a backlog of one does not starve the others. The drop comes last:
    /// any fault prevents it.
    async fn round(&mut self, ctx: &Arc<ArchiveContext>) -> anyhow::Result<Progress> {
        if self.probed_at.is_none_or(|at| at.elapsed() >= timings().archive_probe) {
            setup::open(ctx).await?;
            if ctx.with_archive(setup::find_or_create).await? == setup::Found::Created {
                ctx.status.lock().tail_end = 0;
                self.copier = copy::Copier::default();
                self.probed_at = None;
                self.scrub.refill(ctx)?;
            }
            if self.probed_at.is_none() {
                ctx.with_archive(setup::write_recipients).await?;
            }
            let lacks_recovery_key = recovery_key::is_left_out(ctx).await?;
            ctx.status.lock().lacks_recovery_key = lacks_recovery_key;
            self.probed_at = Some(Instant::now());
        }
        let copied = self.copier.step(ctx).await?;
        let checked = self.scrub.step(ctx).await?;
        // Copying continues, because a recipient that is added later can decrypt everything.
        let is_held = ctx.status.lock().lacks_recovery_key;
        let dropped = if is_held { Progress::Idle } else { self.remover.step(ctx).await? };
        let expired = if is_held { Progress::Idle } else { removal::expire_tombstones(ctx).await? };
        Ok(copied.max(checked).max(dropped).max(expired))
    }
}
