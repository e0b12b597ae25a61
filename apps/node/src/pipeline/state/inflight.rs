//! A lock for each request ID. Only the task that holds it may lead the request or take part in it. Other tasks wait or
//! fail (S-6.5).

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tally_domain::{RequestId, Tenant};
use tokio::sync::watch;

type Key = (Tenant, RequestId);

/// Requests that are being worked on here.
#[derive(Default)]
pub struct Inflight(Mutex<HashMap<Key, watch::Sender<()>>>);

/// The right to work on a request; released on drop.
pub struct InflightGuard {
    inflight: Arc<Inflight>,
    key: Key,
}

impl Inflight {
    /// Takes a request, unless another task has it.
    pub fn try_take(self: &Arc<Self>, tenant: &Tenant, request: RequestId) -> Option<InflightGuard> {
        let key = (tenant.clone(), request);
        let mut map = self.0.lock();
        if map.contains_key(&key) {
            return None;
        }
        map.insert(key.clone(), watch::Sender::new(()));
        Some(InflightGuard { inflight: self.clone(), key })
    }

    /// Whether another task is waiting for the request.
    pub fn has_waiter(&self, tenant: &Tenant, request: RequestId) -> bool {
        self.0.lock().get(&(tenant.clone(), request)).is_some_and(|done| done.receiver_count() > 0)
    }

    /// How many requests are being worked on.
    pub fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// Waits until no task works on the request.
    pub async fn wait(&self, tenant: &Tenant, request: RequestId) {
        let receiver = {
            let map = self.0.lock();
            map.get(&(tenant.clone(), request)).map(watch::Sender::subscribe)
        };
        if let Some(mut receiver) = receiver {
            // The sender never sends: this ends when the guard is dropped.
            while receiver.changed().await.is_ok() {}
        }
    }

    /// Takes a request, after waiting for the task that has it.
    pub async fn take(self: &Arc<Self>, tenant: &Tenant, request: RequestId) -> InflightGuard {
        loop {
            if let Some(guard) = self.try_take(tenant, request) {
                return guard;
            }
            self.wait(tenant, request).await;
        }
    }
}

impl Drop for InflightGuard {
    fn drop(&mut self) {
        self.inflight.0.lock().remove(&self.key);
    }
}
