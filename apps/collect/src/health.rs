//! The collector's readiness, and its answers to probes.

use crate::settings::Settings;
use crate::vault;
use std::sync::Arc;
use tally_client::ClientError;
use tally_monitor::{Fault, Gauges, Monitor, Probe, Response, Unready, Vitals, check_cluster};
use tally_reload::Status;

pub async fn respond(settings: Arc<Settings>, monitor: &Monitor, reloads: &Status, probe: Probe) -> Response {
    let vitals = Vitals {
        client_expiry: settings.client.certificate_expiry(),
        listener_expiry: settings.tls.as_ref().map(|tls| tls.get().expires_at),
        reload_failures: reloads.failures(),
        is_current: reloads.is_current(),
    };
    monitor.respond(probe, Box::pin(check_domains(&settings)), vitals, async { Gauges::default() }).await
}

async fn check_domains(Settings { config, client, .. }: &Settings) -> Result<(), Fault> {
    let mut domains: Vec<_> = config.shops.iter().flat_map(|shop| shop.domains.clone()).collect();
    domains.sort();
    domains.dedup();
    check_cluster(client, &[], &domains).await?;
    for name in &domains {
        if let Err(error) = vault::suitable_domain(client, name).await {
            let reason = if error.is::<ClientError>() { Unready::NodesUnavailable } else { Unready::KeyUnusable };
            return Err(reason.because(error.to_string()));
        }
    }
    Ok(())
}
