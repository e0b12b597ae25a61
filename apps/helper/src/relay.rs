//! Relays a follower replica's console and metrics ports to the owner replica. Their callers need no certificate, so
//! the node itself does not accept them.

use crate::process::Process;
use std::sync::Arc;
use tally_channel::process::Port;
use tally_channel::telemetry::RelayTo;
use tally_net::relay::relay;
use tokio::sync::watch;

/// Relays the ports that the node has passed, to the addresses that it names.
pub fn register(process: &Process) {
    let (sender, owner) = watch::channel(RelayTo::default());
    if let Some(listener) = process.take_listener(Port::Console) {
        tokio::spawn(relay(listener, owner.clone(), |owner| owner.console.clone()));
    }
    if let Some(listener) = process.take_listener(Port::Metrics) {
        tokio::spawn(relay(listener, owner, |owner| owner.metrics.clone()));
    }
    process.handlers.on(&Arc::new(sender), |sender, owner: RelayTo| async move {
        sender.send_replace(owner);
        Ok(())
    });
}
