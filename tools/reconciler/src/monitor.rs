//! Answers the probes of a follower.

use crate::settings::Settings;
use tally_client::Client;
use tally_monitor::{Gauges, Monitor, Vitals, check_cluster};
use tally_reload::{Live, Status};
use tokio::net::TcpListener;

/// Never completes. `gauges` are those of the last round.
pub(crate) async fn serve(tcp: Option<TcpListener>, settings: &Live<Settings>, gauges: &Live<Gauges>, reloads: Status) {
    let Some(listener) = tcp else { return std::future::pending().await };
    let monitor = &Monitor::new("tally reconcile");
    let reloads = &reloads;
    let respond = |probe| async move {
        let settings = settings.get();
        let clients = settings.tenants.clients.values().chain([&settings.auditor]);
        let vitals = Vitals {
            client_expiry: clients.filter_map(Client::certificate_expiry).min(),
            listener_expiry: None,
            reload_failures: reloads.failures(),
            is_current: reloads.is_current(),
        };
        let check = Box::pin(check_cluster(&settings.auditor, &[], &[]));
        monitor.respond(probe, check, vitals, async { Gauges::clone(&gauges.get()) }).await
    };
    tally_monitor::serve(listener, respond).await;
}
