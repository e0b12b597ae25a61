//! The agent through which the shop charges cards and issues tickets.

use super::ticket::AUDIENCE;
use crate::harness::cluster::KillOnDrop;
use crate::harness::json_rpc::{exchange, post_to};
use crate::harness::processor::DOMAIN;
use crate::recorded_clients::site::Site;
use serde_json::Value;
use tokio::net::UnixStream;

pub fn prepare(site: &Site) {
    let config = format!(
        r#"profile = "payouts-1/profile.toml"
socket = "agent.sock"

[domains.{DOMAIN}]
forward = true
ticket_audiences = ["{AUDIENCE}"]
"#
    );
    site.write("agent.toml", &config);
}

pub fn start(site: &Site) -> KillOnDrop {
    site.serve("tally agent --config agent.toml").0
}

/// Makes a call of the token domain, which must succeed.
pub async fn post(site: &Site, call: &str, idempotency_key: &str, body: &Value) -> Value {
    let head = format!("{}\r\nidempotency-key: {idempotency_key}", post_to(&format!("/v1/domains/{DOMAIN}/{call}")));
    let agent = UnixStream::connect(site.cluster.file("agent.sock")).await.unwrap();
    let (status, response) = exchange(agent, &head, body.to_string().as_bytes()).await.unwrap();
    assert_eq!(status, 200, "{response}");
    serde_json::from_str(&response).unwrap()
}
