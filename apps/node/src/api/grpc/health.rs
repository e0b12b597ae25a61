//! The answers of `grpc.health.v1`.

use super::SERVICE_NAMES;
use crate::node::Node;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// The services that use keys. A new machine rejects their requests with `LEARNING` until its state sync completes.
const NEED_STATE_SYNC: [&str; 4] =
    ["tally.v1.SigningService", "tally.v1.KeyService", "tally.v1.KeyWrapService", "tally.v1.TokenService"];

/// Sets the status of each service. The empty name stands for the whole server and is always `SERVING`, because a load
/// balancer must let peers and operators reach a machine during state sync.
pub async fn report(node: &Node, health: &HealthReporter) {
    for service in std::iter::once("").chain(SERVICE_NAMES) {
        let is_syncing = NEED_STATE_SYNC.contains(&service) && node.state_sync.in_progress();
        health
            .set_service_status(service, if is_syncing { ServingStatus::NotServing } else { ServingStatus::Serving })
            .await;
    }
}
