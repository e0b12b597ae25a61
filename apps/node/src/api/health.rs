//! The answers of `grpc.health.v1`.

use super::NAMES;
use crate::node::Node;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// The services that use keys. A new machine rejects their requests with `LEARNING` until its state sync completes.
const AFTER_HAND_OVER: [&str; 4] =
    ["tally.v1.SigningService", "tally.v1.KeyService", "tally.v1.KeyWrapService", "tally.v1.TokenService"];

/// Sets the status of each service. The empty name stands for the whole server and is always `SERVING`, because a load
/// balancer must let peers and operators reach a machine during state sync.
pub async fn report(node: &Node, health: &HealthReporter) {
    for service in std::iter::once("").chain(NAMES) {
        let waits = AFTER_HAND_OVER.contains(&service) && node.learning.goes_on();
        health
            .set_service_status(service, if waits { ServingStatus::NotServing } else { ServingStatus::Serving })
            .await;
    }
}
