//! Networking: TLS, caller identification (`caller`), links to the other nodes (`links`) and admission control
//! (`load`).

pub mod call_metrics;
pub mod caller;
mod coalesce;
pub mod connections;
pub mod cpu_burst;
pub mod deadline;
mod dial;
pub mod expiry;
pub mod forwarded_caller;
pub mod gate;
pub mod http;
pub mod links;
pub mod load;
pub mod owner;
pub mod relay;
pub mod tls;
pub mod typed_errors;
pub mod wire;

/// Completes when the node receives a signal to stop.
pub async fn stop_signal() {
    use tokio::signal::unix::{SignalKind, signal};
    let terminate = async {
        match signal(SignalKind::terminate()) {
            Ok(mut s) => drop(s.recv().await),
            Err(_) => std::future::pending().await,
        }
    };
    tokio::select! {
        () = terminate => {}
        _ = tokio::signal::ctrl_c() => {}
    }
}
