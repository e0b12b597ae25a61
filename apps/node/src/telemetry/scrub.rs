//! Last defence against card numbers in the log: each line passes a scrubber that masks them. None should get this far,
//! so each one is counted and reported as a bug.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tally_hsm_adapter::log_queue::QueuedStderr;
use tally_tokenization::scrub::scrub;

/// A log's output, from which card numbers are masked.
pub struct ScrubbingWriter<W> {
    inner: W,
    /// How many card numbers were masked.
    masked: Arc<AtomicU64>,
}

/// Standard error with card numbers masked. All writers that one returned function makes share a count.
pub fn scrubbed_stderr() -> impl Fn() -> ScrubbingWriter<QueuedStderr> {
    let masked = Arc::new(AtomicU64::new(0));
    move || ScrubbingWriter { inner: QueuedStderr, masked: masked.clone() }
}

impl<W: Write> Write for ScrubbingWriter<W> {
    /// Takes one whole line, as the log writes them.
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        let (clean, masked) = scrub(line);
        self.inner.write_all(&clean)?;
        if masked > 0 {
            let all = self.masked.fetch_add(masked, Ordering::Relaxed).saturating_add(masked);
            let warning = format!("tallyd: card numbers were about to be logged, {all} since the start: report this\n");
            self.inner.write_all(warning.as_bytes())?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn card_numbers_in_logs_are_redacted_and_counted() {
        let masked = Arc::new(AtomicU64::new(0));
        let mut out = Vec::new();
        for line in ["kept 4111111111111111 and 5555-5555-5555-4444\n", "nothing\n", "pan=378282246310005\n"] {
            let mut log = ScrubbingWriter { inner: &mut out, masked: masked.clone() };
            assert_eq!(log.write(line.as_bytes()).unwrap(), line.len());
        }
        let warning = |n| format!("tallyd: card numbers were about to be logged, {n} since the start: report this\n");
        let expected = format!("kept [PAN] and [PAN]\n{}nothing\npan=[PAN]\n{}", warning(2), warning(3));
        assert_eq!(String::from_utf8(out).unwrap(), expected);
        assert_eq!(masked.load(Ordering::Relaxed), 3);
    }
}
