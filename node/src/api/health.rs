//! The answers of `grpc.health.v1`.

use super::NAMES;
use crate::node::Node;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// The services that use keys. A new machine refuses their work with `LEARNING` until its hand-over is finished.
const AFTER_HAND_OVER: [&str; 4] =
    ["tally.v1.SigningService", "tally.v1.KeyService", "tally.v1.KeyWrapService", "tally.v1.TokenService"];

/// Sets the status of each service. The empty name, which stands for the whole server, is always `SERVING`: a load
/// balancer must let peers and operators reach a machine during its hand-over.
pub async fn report(node: &Node, health: &HealthReporter) {
    for service in std::iter::once("").chain(NAMES) {
        let waits = AFTER_HAND_OVER.contains(&service) && node.learning.goes_on();
        health
            .set_service_status(service, if waits { ServingStatus::NotServing } else { ServingStatus::Serving })
            .await;
    }
}
