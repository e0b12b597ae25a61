//! Answers calls that would wait for a stalled disk (`docs/adr/0031-callers-skip-a-stalled-disk.md`).
//!
//! A node cannot tell a slow disk from one that will never respond, and only the caller knows whether another node can
//! serve it. A caller that has an alternative sends [`FAILOVER_HEADER`], and gets `STORAGE` as soon as the disk stalls.
//! Other callers wait until the disk counts as hung. Either way, work that has begun continues, as it does when a caller
//! disconnects.

use crate::net::wire::reply;
use futures_util::future::BoxFuture;
use std::task::{Context, Poll};
use tally_domain::{Reason, Refusal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::body::Body;
use tonic::metadata::MetadataValue;
use tower::{Layer, Service};
use tracing::Instrument as _;

/// The request header of a caller that would rather use another node than wait for this node's disk.
const FAILOVER_HEADER: &str = "tally-failover";

/// The field of a refusal's metadata that holds the [`Delay`].
const FIELD: &str = "disk";

/// Methods that respond without using the store.
const MEMORY_METHODS: [&str; 6] = ["GetStatus", "GetBackups", "ListPeers", "Deliver", "Watch", "ServerReflectionInfo"];

/// Prefixes of the methods that only read from the store.
const READ_PREFIXES: [&str; 9] = ["Get", "List", "Fetch", "Read", "Watch", "Derive", "Simulate", "Explain", "History"];

/// Exceptions to [`READ_PREFIXES`]: these store a new checkpoint.
const CHECKPOINT_METHODS: [&str; 3] = ["GetCheckpoint", "GetProof", "GetReport"];

/// How far an operation on the disk is overdue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Delay {
    #[default]
    Normal,
    /// Another node would be faster.
    Stalled,
    /// Waiting is pointless.
    Hung,
}

impl Delay {
    fn as_str(self) -> &'static str {
        match self {
            Self::Normal => "normal",
            Self::Stalled => "stalled",
            Self::Hung => "hung",
        }
    }

    /// The error for a call that does not wait for this delay.
    pub fn refusal(self) -> Refusal {
        let detail = "the node's data disk or database does not respond. The request may still complete; send it \
                      again with the same request ID";
        Refusal::new(Reason::Storage).with(FIELD, self.as_str()).with("detail", detail)
    }

    /// The delay that a peer's error reports.
    pub fn reported_by(refusal: &Refusal) -> Self {
        let is_named = |delay: &Self| refusal.metadata.get(FIELD).is_some_and(|value| value == delay.as_str());
        [Self::Stalled, Self::Hung].into_iter().find(is_named).unwrap_or_default()
    }
}

/// The delay for calls that only read, and for calls that also write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskState {
    pub reads: Delay,
    pub writes: Delay,
}

/// Builds a request to a peer. If `has_alternative`, the peer refuses it as soon as its disk stalls.
pub fn request<T>(message: T, has_alternative: bool) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    if has_alternative {
        request.metadata_mut().insert(FAILOVER_HEADER, MetadataValue::from_static("1"));
    }
    request
}

/// A layer that ends calls according to the watched state of the disk.
#[derive(Clone)]
pub struct StallLayer(pub watch::Receiver<DiskState>);

/// See [`StallLayer`].
#[derive(Clone)]
pub struct StallService<S> {
    inner: S,
    disk: watch::Receiver<DiskState>,
}

impl<S> Layer<S> for StallLayer {
    type Service = StallService<S>;

    fn layer(&self, inner: S) -> StallService<S> {
        StallService { inner, disk: self.0.clone() }
    }
}

impl<S, B> Service<http::Request<B>> for StallService<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let has_alternative = request.headers().contains_key(FAILOVER_HEADER);
        let method = request.uri().path().rsplit('/').next().unwrap_or_default();
        // A health check with the header asks whether the disk is stalled.
        if MEMORY_METHODS.contains(&method) || method == "Check" && !has_alternative {
            return Box::pin(self.inner.call(request));
        }
        let only_reads =
            READ_PREFIXES.iter().any(|prefix| method.starts_with(prefix)) && !CHECKPOINT_METHODS.contains(&method);
        let disk = self.disk.clone();
        let call = self.inner.call(request);
        let refuse = |refusal: Refusal| Ok(reply::status(&refusal).into_http());
        Box::pin(async move {
            let response = async {
                if !only_reads {
                    return call.await;
                }
                // These handlers read on the task that polls them, whereas the others start a task of their own.
                let mut task = JoinSet::new();
                task.spawn(call.in_current_span());
                task.join_next().await.and_then(Result::ok).unwrap_or_else(|| refuse(Reason::Bug.into()))
            };
            tokio::select! {
                biased;
                delay = wait_for_delay(disk, only_reads, has_alternative) => refuse(delay.refusal()),
                response = response => response,
            }
        })
    }
}

/// Completes when a call on a multiplexed stream must stop waiting for the disk. None of those calls only reads.
pub async fn overdue(disk: watch::Receiver<DiskState>, method: &str, has_alternative: bool) -> Delay {
    if MEMORY_METHODS.contains(&method) {
        return std::future::pending().await;
    }
    wait_for_delay(disk, false, has_alternative).await
}

async fn wait_for_delay(mut disk: watch::Receiver<DiskState>, only_reads: bool, has_alternative: bool) -> Delay {
    let limit = if has_alternative { Delay::Stalled } else { Delay::Hung };
    let delay = |state: &DiskState| if only_reads { state.reads } else { state.writes };
    let reached = disk.wait_for(|state| delay(state) >= limit).await.map(|state| delay(&state));
    match reached {
        Ok(delay) => delay,
        Err(_) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[tokio::test]
    async fn a_waiting_call_ends_only_if_it_needs_the_disk_and_has_an_alternative_or_the_disk_is_hung() {
        use Delay::{Hung, Normal, Stalled};
        for (method, has_alternative, reads, writes, expected) in [
            ("Sign", true, Normal, Normal, None),
            ("Sign", true, Normal, Stalled, Some(Stalled)),
            ("Sign", false, Stalled, Stalled, None),
            ("Sign", false, Normal, Hung, Some(Hung)),
            ("GetRequest", true, Normal, Hung, None),
            ("GetRequest", true, Stalled, Stalled, Some(Stalled)),
            ("GetStatus", true, Hung, Hung, None),
            ("Check", false, Hung, Hung, None),
            ("Check", true, Normal, Stalled, Some(Stalled)),
        ] {
            let (disk, watched) = watch::channel(DiskState::default());
            let never =
                tower::service_fn(|_: http::Request<()>| std::future::pending::<Result<http::Response<Body>, ()>>());
            let mut sent = http::Request::post(format!("/service/{method}")).body(()).unwrap();
            *sent.headers_mut() = request((), has_alternative).into_parts().0.into_headers();
            let mut call = StallLayer(watched).layer(never).call(sent);
            assert!((&mut call).now_or_never().is_none());
            disk.send_replace(DiskState { reads, writes });
            let status =
                call.now_or_never().and_then(|response| tonic::Status::from_header_map(response.unwrap().headers()));
            let reported = status.map(|status| Delay::reported_by(&reply::refusal_from_status(&status)));
            assert_eq!(reported, expected, "{method} {has_alternative} {reads:?} {writes:?}");
        }
    }
}
