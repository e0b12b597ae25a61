//! Hands finished spans to the outgoing process, which sends them to the collector.

use crate::config::Config;
use crate::net::helper::Helper;
use crate::telemetry::traces::Exporter;
use opentelemetry::trace::{SpanKind, Status};
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use std::sync::Arc;
use tally_channel::telemetry::{ExportSpans, Span};

/// Makes the exporter, if traces are configured. Its first spans start the outgoing process.
pub fn trace_exporter(config: &Config) -> Option<Exporter> {
    let traces = config.traces.as_ref()?;
    let helper = Helper::outgoing(config);
    Some(Exporter::new(traces, ToHelper { helper, endpoint: traces.endpoint.0.clone(), node: config.name.to_string() }))
}

struct ToHelper {
    helper: Arc<Helper>,
    endpoint: String,
    node: String,
}

impl std::fmt::Debug for ToHelper {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ToHelper")
    }
}

impl SpanExporter for ToHelper {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.into_iter().map(encode).collect();
        let call = ExportSpans { endpoint: self.endpoint.clone(), node: self.node.clone(), spans };
        // Batches are exported on a thread of their own, which has no runtime.
        self.helper.call_blocking(call).map_err(|refusal| OTelSdkError::InternalFailure(refusal.to_string()))
    }
}

fn encode(span: SpanData) -> Span {
    Span {
        trace_id: span.span_context.trace_id().to_bytes(),
        trace_state: span.span_context.trace_state().header(),
        id: span.span_context.span_id().to_bytes(),
        parent_id: span.parent_span_id.to_bytes(),
        is_parent_remote: span.parent_span_is_remote,
        is_server: span.span_kind == SpanKind::Server,
        is_error: matches!(span.status, Status::Error { .. }),
        name: span.name.into_owned(),
        start: span.start_time,
        end: span.end_time,
        attributes: span.attributes.iter().map(|pair| (pair.key.to_string(), pair.value.to_string())).collect(),
    }
}
