//! The answers of `grpc.health.v1`. They say only whether this node can serve a call now.

use super::SERVICE_NAMES;
use crate::api::health::outage;
use crate::node::Node;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::health::Outage;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

const KEY_SERVICES: [&str; 4] =
    ["tally.v1.SigningService", "tally.v1.KeyService", "tally.v1.KeyWrapService", "tally.v1.TokenService"];

/// The service that explains an outage. It works without the store.
const STATUS_SERVICE: &str = "tally.v1.NodeService";

/// Bounds how long an answer is out of date.
const UPDATE_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps the node's health measurements and the answers current, until the node stops.
pub async fn monitor(node: Arc<Node>, health: HealthReporter) {
    let publish = async {
        loop {
            report(&node, &health).await;
            tokio::time::sleep(UPDATE_INTERVAL).await;
        }
    };
    tokio::join!(publish, crate::api::health::monitor(node.clone()));
}

/// Sets the status of each service that has changed. The empty name stands for the whole server.
pub async fn report(node: &Node, health: &HealthReporter) {
    let mut published = node.health.published.lock().await;
    let outage = outage(node);
    for service in std::iter::once("").chain(SERVICE_NAMES) {
        // Watchers get a message for every update, even if the status is the same.
        if published.map(|before| status(service, before)) != Some(status(service, outage)) {
            health.set_service_status(service, status(service, outage)).await;
        }
    }
    *published = Some(outage);
}

fn status(service: &str, outage: Option<Outage>) -> ServingStatus {
    let is_serving = match outage {
        None => true,
        Some(Outage::KeyUse) => !KEY_SERVICES.contains(&service),
        Some(_) => service == STATUS_SERVICE,
    };
    if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing }
}
