//! Adds a helper's lines to the operational log, whose writer masks card numbers.

use super::Role;
use std::sync::Arc;
use std::time::Duration;
use tally_channel::Handlers;
use tally_channel::process::LogLine;
use tokio::sync::Mutex;

/// Enough for an error with all of its causes.
const LINE_MAX_CHARS: usize = 2000;

/// The pause after each line, so that a helper cannot crowd the node's own lines out of the log's queue.
const LINE_PAUSE: Duration = Duration::from_millis(5);

pub(super) fn register(handlers: &Handlers, role: Role) {
    let helper = role.as_str();
    handlers.on(&Arc::new(Mutex::new(())), move |turn, line: LogLine| async move {
        let _turn = turn.lock().await;
        match line {
            LogLine::Error(text) => tracing::error!(helper, "{}", printable(&text)),
            LogLine::Warn(text) => tracing::warn!(helper, "{}", printable(&text)),
            LogLine::Info(text) => tracing::info!(helper, "{}", printable(&text)),
            LogLine::Debug(text) => tracing::debug!(helper, "{}", printable(&text)),
        }
        tokio::time::sleep(LINE_PAUSE).await;
        Ok(())
    });
}

/// Bounds a helper's text, and removes anything that could start another line or control a terminal.
pub fn printable(text: &str) -> String {
    let shown = text.chars().map(|c| if c.is_ascii_graphic() || c.is_alphanumeric() { c } else { ' ' });
    shown.take(LINE_MAX_CHARS).collect()
}
