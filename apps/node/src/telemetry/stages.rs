//! Measures how long each stage of a session takes, for the metrics and as a span of the request's trace.

use crate::config::TRACE;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::metrics::names::{ROUNDS, STAGE_SECONDS};
use std::sync::Arc;
use std::time::Instant;
use tracing::Span;

/// A session and the stage that it is in. The last stage ends when this is dropped.
pub struct StageTimer {
    metrics: Arc<Metrics>,
    session: &'static str,
    stage: &'static str,
    started_at: Instant,
    request: Span,
    span: Span,
}

impl StageTimer {
    /// Starts a session's first stage, within the current span.
    pub fn begin(metrics: &Arc<Metrics>, session: &'static str, stage: &'static str) -> Self {
        let request = Span::current();
        let span = stage_span(&request, session, stage);
        metrics.adjust(&ROUNDS, &[session, stage], 1.0);
        Self { metrics: metrics.clone(), session, stage, started_at: Instant::now(), request, span }
    }

    /// Records the session's current stage. If it has changed, ends the previous one.
    pub fn enter(&mut self, stage: &'static str) {
        if stage != self.stage {
            self.end();
            self.span = stage_span(&self.request, self.session, stage);
            self.stage = stage;
            self.started_at = Instant::now();
            self.metrics.adjust(&ROUNDS, &[self.session, stage], 1.0);
        }
    }

    fn end(&self) {
        self.metrics.adjust(&ROUNDS, &[self.session, self.stage], -1.0);
        self.metrics.observe(&STAGE_SECONDS, &[self.session, self.stage], self.started_at.elapsed());
    }
}

impl Drop for StageTimer {
    fn drop(&mut self) {
        self.end();
    }
}

fn stage_span(request: &Span, session: &'static str, stage: &'static str) -> Span {
    tracing::info_span!(target: TRACE, parent: request, "stage", session, stage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_pending_in_one_stage_and_in_none_once_it_is_over() {
        let metrics = Arc::new(Metrics::default());
        let exported = |line: &str| metrics.render().lines().any(|exported| exported == line);
        let pending =
            |stage: &str, n: u8| exported(&format!("tally_rounds_pending{{session=\"sign\",stage=\"{stage}\"}} {n}.0"));
        let mut one = StageTimer::begin(&metrics, "sign", "hello");
        let other = StageTimer::begin(&metrics, "sign", "hello");
        assert!(pending("hello", 2));
        one.enter("hello");
        one.enter("vote");
        assert!(pending("hello", 1) && pending("vote", 1));
        drop((one, other));
        assert!(pending("hello", 0) && pending("vote", 0));
        for (stage, count) in [("hello", 2), ("vote", 1)] {
            assert!(exported(&format!("tally_stage_seconds_count{{session=\"sign\",stage=\"{stage}\"}} {count}")));
            let total = metrics.stages().remove(&("sign".to_owned(), stage.to_owned()));
            assert_eq!(total.map(|total| total.count), Some(count));
        }
    }
}
