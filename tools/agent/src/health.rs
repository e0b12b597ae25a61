//! The agent's readiness, and its answers to probes.

use crate::Agent;
use crate::http::Response;
use http::StatusCode;
use std::sync::Arc;
use std::time::Duration;
use tally_monitor::{Fault, Gauges, Probe, Unready, Vitals, check_cluster};
use tokio::time::timeout;

/// The wait for a name's keys and home nodes, once the cluster has been found ready. Prometheus gives up after ten.
const VERSIONS_TIMEOUT: Duration = Duration::from_secs(8);

pub(crate) async fn respond(agent: Arc<Agent>, probe: Probe) -> Response {
    let sender_expiry = agent.sender.as_ref().and_then(|sender| sender.signer().0.certificate_expiry());
    let vitals = Vitals {
        client_expiry: agent.client.certificate_expiry().into_iter().chain(sender_expiry).min(),
        listener_expiry: agent.tls.as_ref().map(|tls| tls.get().expires_at),
        reload_failures: agent.reloads.failures(),
        is_current: agent.reloads.is_current(),
    };
    let gauges = async { if let Some(sender) = &agent.sender { sender.gauges().await } else { Gauges::default() } };
    agent.monitor.respond(probe, Box::pin(agent.check_keys()), vitals, gauges).await
}

impl Agent {
    /// Whether all keys and token domains can be used. Anonymous callers may learn the result.
    pub(crate) async fn readiness(&self) -> Result<(), Unready> {
        self.monitor.readiness(Box::pin(self.check_keys())).await
    }

    async fn check_keys(&self) -> Result<(), Fault> {
        let keys: Vec<_> = self.config.current_keys().cloned().collect();
        let domains: Vec<_> = self.config.domains.keys().cloned().collect();
        check_cluster(&self.client, &keys, &domains).await?;
        // The agent itself refuses a key that differs from its pin, or that only one node has reported.
        for name in self.config.keys.keys() {
            let usable = async {
                self.key(self.config.current_key(name)).await?;
                // Each call with an idempotency key takes this step, which may need the older versions' home nodes.
                self.went_to_another_version(name, self.client.new_request_id()?).await
            };
            let outcome = timeout(VERSIONS_TIMEOUT, usable).await;
            let silent = |_| Unready::NodesUnavailable.because(format!("a home node of {name} has not answered"));
            if let Err(problem) = outcome.map_err(silent)? {
                let is_outage = problem.status == StatusCode::SERVICE_UNAVAILABLE;
                let reason = if is_outage { Unready::NodesUnavailable } else { Unready::KeyUnusable };
                return Err(reason.because(problem.detail));
            }
        }
        let Some((client, key)) = self.sender.as_ref().map(|sender| sender.signer()) else { return Ok(()) };
        check_cluster(&client, &[key], &[]).await
    }
}
