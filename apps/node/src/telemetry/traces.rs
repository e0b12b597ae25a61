//! Traces over OTLP: one trace for a request, across all nodes that take part in it.
//!
//! Exports only spans of this crate, whose fields are names, ids, stages and reasons. Lines of the log are not
//! exported.

use crate::config;
use crate::config::TRACE;
use opentelemetry::propagation::{Extractor, Injector, TextMapPropagator as _};
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanExporter};
use std::collections::HashMap;
use std::pin::Pin;
use std::task::{Context, Poll};
use tonic::Code;
use tonic::metadata::{MetadataKey, MetadataMap};
use tower::Service;
use tracing::{Instrument as _, Span, Subscriber, field};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::registry::LookupSpan;

/// Target of this crate's other spans, which are exported beside those of [`TRACE`].
const CRATE: &str = "tally_node";

/// Longest name of a method in a span.
const METHOD_MAX_BYTES: usize = 80;

/// The headers of W3C Trace Context.
const TRACEPARENT: &str = "traceparent";
const TRACESTATE: &str = "tracestate";

/// Sends spans until it is shut down.
pub struct Exporter(SdkTracerProvider);

impl Exporter {
    /// Samples spans, and gives them to `destination` in batches.
    pub(crate) fn new(config: &config::Traces, destination: impl SpanExporter + 'static) -> Self {
        let sampler = Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(config.sample_ratio.0)));
        Self(SdkTracerProvider::builder().with_batch_exporter(destination).with_sampler(sampler).build())
    }

    pub fn layer<S: Subscriber + for<'a> LookupSpan<'a> + Send + Sync>(&self) -> Box<dyn Layer<S> + Send + Sync> {
        let is_own_target = |target: &str| target == TRACE || target == CRATE || target.starts_with("tally_node::");
        tracing_opentelemetry::layer()
            .with_tracer(self.0.tracer("tallyd"))
            .with_location(false)
            .with_threads(false)
            .with_tracked_inactivity(false)
            .with_filter(filter_fn(move |metadata| metadata.is_span() && is_own_target(metadata.target())))
            .boxed()
    }

    /// Sends the remaining spans. Blocks.
    pub fn shut_down(self) {
        // The node stops: spans that the collector does not accept now are lost.
        let _ = self.0.shutdown();
    }
}

/// Tells a peer which trace a call belongs to.
pub fn inject(metadata: &mut MetadataMap) {
    TraceContextPropagator::new().inject_context(&Span::current().context(), &mut Outgoing(metadata));
}

struct Outgoing<'a>(&'a mut MetadataMap);

impl Injector for Outgoing<'_> {
    fn set(&mut self, key: &str, value: String) {
        if let (Ok(key), Ok(value)) = (MetadataKey::from_bytes(key.as_bytes()), value.parse()) {
            self.0.insert(key, value);
        }
    }
}

/// Returns the `traceparent` and `tracestate` of the current span. They are empty if traces are not exported.
pub fn current_context() -> (String, String) {
    let mut headers = HashMap::new();
    TraceContextPropagator::new().inject_context(&Span::current().context(), &mut headers);
    (headers.remove(TRACEPARENT).unwrap_or_default(), headers.remove(TRACESTATE).unwrap_or_default())
}

/// Makes the span of a call that this node serves, within the trace that the caller names.
pub fn call_span(path: &str, traceparent: &str, tracestate: &str) -> Span {
    let method = if path.len() > METHOD_MAX_BYTES { "" } else { path };
    let span = tracing::info_span!(
        target: TRACE,
        "rpc",
        method,
        otel.name = method.trim_start_matches('/'),
        otel.kind = "server",
        otel.status_code = field::Empty,
        rpc.system = "grpc",
        rpc.grpc.status_code = field::Empty,
    );
    if !span.is_disabled() {
        let parent = TraceContextPropagator::new().extract(&Incoming { traceparent, tracestate });
        // A span without a parent begins a trace of its own.
        let _ = span.set_parent(parent);
    }
    span
}

/// Records how a call has ended in its span.
pub fn record_code(span: &Span, code: Code) {
    if span.is_disabled() {
        return;
    }
    span.record("rpc.grpc.status_code", i32::from(code).to_string());
    if SERVER_ERROR_CODES.contains(&code) {
        span.record("otel.status_code", "ERROR");
    }
}

struct Incoming<'a> {
    traceparent: &'a str,
    tracestate: &'a str,
}

impl Extractor for Incoming<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        let value = match key {
            TRACEPARENT => self.traceparent,
            TRACESTATE => self.tracestate,
            _ => "",
        };
        (!value.is_empty()).then_some(value)
    }

    fn keys(&self) -> Vec<&str> {
        vec![TRACEPARENT, TRACESTATE]
    }
}

/// Wraps a service: each call is a span, within the trace that the caller names.
#[derive(Debug, Clone, Copy)]
pub struct TraceLayer;

/// See [`TraceLayer`].
#[derive(Debug, Clone)]
pub struct TraceService<S>(S);

impl<S> tower::Layer<S> for TraceLayer {
    type Service = TraceService<S>;

    fn layer(&self, inner: S) -> TraceService<S> {
        TraceService(inner)
    }
}

/// Codes of gRPC that are the server's fault (OpenTelemetry's conventions for RPC spans).
const SERVER_ERROR_CODES: [Code; 6] =
    [Code::Unknown, Code::DeadlineExceeded, Code::Unimplemented, Code::Internal, Code::Unavailable, Code::DataLoss];

impl<S, B, R> Service<http::Request<B>> for TraceService<S>
where
    S: Service<http::Request<B>, Response = http::Response<R>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<S::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let path = request.uri().path();
        let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let span = call_span(path, header(TRACEPARENT), header(TRACESTATE));
        let response = span.in_scope(|| self.0.call(request));
        let own_span = span.clone();
        let traced = async move {
            let response = response.await?;
            // A gRPC answer with an error has no body, and its code in the headers.
            let code = response.headers().get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()));
            record_code(&own_span, code.unwrap_or(Code::Ok));
            Ok(response)
        };
        Box::pin(traced.instrument(span))
    }
}
