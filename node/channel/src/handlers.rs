//! The calls that one side of a channel serves.

use crate::frame::{self, Body};
use crate::{Call, unavailable};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::{Reason, Refusal};
use tokio::runtime::Handle;

type Work = BoxFuture<'static, Result<Body, Refusal>>;

/// Decodes a call, and returns `None` if it is malformed.
type Start = dyn Fn(&[u8]) -> Option<Work> + Send + Sync;

struct Handler {
    runtime: Handle,
    start: Box<Start>,
}

/// A shared table of handlers. It may grow while a channel uses it, and can serve one channel after another.
#[derive(Clone, Default)]
pub struct Handlers(Arc<RwLock<BTreeMap<&'static str, Arc<Handler>>>>);

impl Handlers {
    /// Serves `C` on the current runtime. A call that has begun runs to its end, even if the channel closes.
    pub fn on<S, C, F>(&self, state: &Arc<S>, handle: impl Fn(Arc<S>, C) -> F + Send + Sync + 'static)
    where
        S: Send + Sync + 'static,
        C: Call,
        F: Future<Output = Result<C::Reply, Refusal>> + Send + 'static,
    {
        let state = state.clone();
        let start = move |body: &[u8]| {
            if body.len() > C::MAX_BYTES {
                return Some(std::future::ready(Err::<Body, Refusal>(Reason::Oversized.into())).boxed());
            }
            let work = handle(state.clone(), C::decode(body)?);
            Some(work.map(|reply| frame::encode(reply?)).boxed())
        };
        self.0.write().insert(C::NAME, Arc::new(Handler { runtime: Handle::current(), start: Box::new(start) }));
    }

    /// As [`Self::on`], for work that computes or waits for a disk.
    pub fn on_blocking<S: Send + Sync + 'static, C: Call>(
        &self,
        state: &Arc<S>,
        handle: fn(&Arc<S>, C) -> Result<C::Reply, Refusal>,
    ) {
        self.on(state, move |state, call: C| async move {
            tokio::task::spawn_blocking(move || handle(&state, call)).await.map_err(|_| Reason::Bug)?
        });
    }

    /// Drops all handlers, and with them their references to the state.
    pub fn clear(&self) {
        let removed = std::mem::take(&mut *self.0.write());
        drop(removed);
    }

    pub(crate) async fn run(&self, name: &str, body: Body) -> Result<Body, Refusal> {
        let handler = self.0.read().get(name).cloned().ok_or_else(|| unavailable("this call is not served"))?;
        let runtime = handler.runtime.clone();
        let work = async move { (handler.start)(&body).ok_or_else(|| Refusal::malformed("call"))?.await };
        runtime.spawn(work).await.map_err(|_| Reason::Bug)?
    }
}
