//! Sends the node's spans to a collector over OTLP.

use crate::process::Process;
use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanExporter as _, SpanLinks};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tally_channel::telemetry::{ExportSpans, Span};
use tally_domain::Refusal;

/// Longest wait for the collector to accept spans. After that they are dropped, and the node goes on.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// The name of the service and of the instrumentation scope.
const SERVICE: &str = "tallyd";

/// Serves the node's batches of spans.
pub fn register(process: &Process) {
    process.handlers.on(&Arc::default(), export);
}

async fn export(exporter: Arc<OnceLock<Option<SpanExporter>>>, call: ExportSpans) -> Result<(), Refusal> {
    if let Some(exporter) = exporter.get_or_init(|| new_exporter(call.endpoint, call.node))
        && let Err(error) = exporter.export(call.spans.into_iter().map(decode).collect()).await
    {
        tracing::debug!(%error, "the collector did not accept spans");
    }
    Ok(())
}

fn new_exporter(endpoint: String, node: String) -> Option<SpanExporter> {
    let built = SpanExporter::builder().with_tonic().with_endpoint(endpoint).with_timeout(EXPORT_TIMEOUT).build();
    let mut exporter = built.inspect_err(|error| tracing::error!(%error, "cannot create the trace exporter")).ok()?;
    let instance = KeyValue::new("service.instance.id", node);
    exporter.set_resource(&Resource::builder_empty().with_service_name(SERVICE).with_attribute(instance).build());
    Some(exporter)
}

fn decode(span: Span) -> SpanData {
    let trace = TraceId::from_bytes(span.trace_id);
    let state = span.trace_state.parse().unwrap_or_default();
    SpanData {
        span_context: SpanContext::new(trace, SpanId::from_bytes(span.id), TraceFlags::SAMPLED, false, state),
        parent_span_id: SpanId::from_bytes(span.parent_id),
        parent_span_is_remote: span.is_parent_remote,
        span_kind: if span.is_server { SpanKind::Server } else { SpanKind::Internal },
        name: span.name.into(),
        start_time: span.start,
        end_time: span.end,
        attributes: span.attributes.into_iter().map(|(key, value)| KeyValue::new(key, value)).collect(),
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: if span.is_error { Status::error("") } else { Status::Unset },
        instrumentation_scope: InstrumentationScope::builder(SERVICE).build(),
    }
}
