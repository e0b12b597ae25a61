//! `tally hsm status`: prints one block for each HSM.
//!
//! A node has a primary HSM, and may have a second one as a standby. The canary is a periodic test signature that shows
//! that an HSM works. The circuit breaker opens after repeated device failures, and operations then fail immediately.

use crate::node::last_signed;
use crate::node::survey::Survey;
use serde_json::{Value, json};
use tally_cli_support::output::{CommandOutput, field, merge};
use tally_client::{Client, ClientError, Exit, HsmInfo, NodeInfo};

/// The node's identity key is in the primary HSM. The standby's canary key carries no authority, and only shows that
/// the HSM has not been swapped.
const STANDBY_CANARY: &str = "the standby's test key (not the identity key)";

pub async fn run(client: &Client) -> anyhow::Result<CommandOutput> {
    let Survey { responses, hsm_notes, .. } = Survey::take(client, |client, i| Some(client.only(i)?.once())).await;
    let healthy = responses.iter().all(|(_, response)| response.as_ref().is_ok_and(|node| node.hsm.error.is_none()));
    let exit = if healthy { Exit::Done } else { Exit::Unavailable };

    let mut text = Vec::new();
    let mut hsms = Vec::new();
    for (endpoint, response) in &responses {
        text.push(status_text(endpoint, response));
        let mut document = status_json(endpoint, response);
        if let Some(notes) = response.as_ref().ok().and_then(|node| hsm_notes.get(&node.node)) {
            text.extend(notes.lines());
            document = merge(document, json!(notes));
        }
        hsms.push(document);
    }
    Ok(CommandOutput::with_exit(exit, text.join("\n"), json!({ "well": healthy, "tokens": hsms })))
}

fn status_text(endpoint: &str, response: &Result<NodeInfo, ClientError>) -> String {
    let node = match response {
        Ok(node) => node,
        Err(error) => return format!("{endpoint} down\n{}", field("reason", error)),
    };
    let hsm = &node.hsm;
    let state = if hsm.error.is_none() { "works" } else { "DOES NOT WORK" };
    let mut lines = vec![format!("{} HSM {state}, at {endpoint}", node.node)];
    lines.extend(hsm.error.as_ref().map(|error| field("reason", error)));
    lines.extend(hsm_lines(hsm, "the identity key"));
    if let Some(standby) = &hsm.standby {
        let state = if standby.error.is_none() { "works" } else { "DOES NOT WORK" };
        lines.push(format!("{} standby HSM {state}", node.node));
        lines.extend(standby.error.as_ref().map(|error| field("reason", error)));
        lines.extend(hsm_lines(standby, STANDBY_CANARY));
    }
    lines.join("\n")
}

fn hsm_lines(hsm: &HsmInfo, canary: &str) -> Vec<String> {
    let isolation = match (hsm.isolation.as_str(), hsm.process) {
        ("process", Some(process)) => format!("process {process}, restarted {} times", hsm.restarts),
        ("process", None) => format!("NO PROCESS, restarted {} times", hsm.restarts),
        (other, _) => format!("a {other} of the node"),
    };
    if hsm.serial.is_empty() {
        let why = "details are shown only to auditors in a cluster with several tenants";
        return vec![field("HSM", why), field("canary", format!("{canary} last signed {}", last_signed(hsm)))];
    }
    let mut lines = vec![
        field("HSM", format!("{}, serial {}", hsm.label, hsm.serial)),
        field("model", format!("{}, hardware {}, firmware {}", hsm.model, hsm.hardware, hsm.firmware)),
        field("module", format!("{}, PKCS#11 {}", hsm.module, hsm.cryptoki)),
        field("runs in", isolation),
        field("capabilities", &hsm.capabilities),
        field("workers", format!("{} ready, {} hung, {} calls queued", hsm.sessions, hsm.hung, hsm.queued)),
        field("breaker", &hsm.breaker),
        field("PIN", &hsm.pin),
        field("canary", format!("{canary} last signed {}", last_signed(hsm))),
    ];
    lines.extend(
        hsm.latencies.iter().map(|l| {
            field("latency", format!("{} {}: p50 {} us, p99 {} us", l.count, l.operation, l.p50_us, l.p99_us))
        }),
    );
    lines
}

fn status_json(endpoint: &str, response: &Result<NodeInfo, ClientError>) -> Value {
    match response {
        Ok(node) => json!({ "endpoint": endpoint, "up": true, "node": node.node.as_str(), "hsm": node.hsm }),
        Err(error) => json!({ "endpoint": endpoint, "up": false, "error": error.to_string() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::node;

    #[test]
    fn each_hsm_is_shown_with_its_own_canary() {
        let mut node = node("node-1");
        node.hsm.standby = Some(Box::new(node.hsm.clone()));
        let text = status_text("a", &Ok(node));
        let canaries: Vec<_> = text.lines().filter(|line| line.contains("canary")).collect();
        let [primary, standby] = canaries.as_slice() else { panic!("{text}") };
        assert!(primary.contains("the identity key last signed never"), "{primary}");
        assert!(standby.contains("the standby's test key (not the identity key) last signed never"), "{standby}");
    }
}
