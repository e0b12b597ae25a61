//! `tally node`: node status and setup.
//!
//! The status includes the state of each HSM's circuit breaker, which opens after repeated device failures. The number
//! after `start` is the node's incarnation. A recovering node was restored from an older copy of its database, and a
//! learning node is in state sync.

mod brief;
pub mod health;
mod older;
mod replicas;
pub mod signers;
mod sinks;
mod state_sync;
pub mod survey;
mod suspicion;
mod work;

use crate::freeze;
use health::{VoterAvailability, findings, is_skewed, skewed_clocks};
use serde_json::{Value, json};
use signers::{SignerHealth, signer_health};
use survey::Survey;
use tally_cli_support::output::{CommandOutput, field, merge};
use tally_cli_support::profile::ProfileArg;
use tally_client::{CertificateInfo, Client, ClientError, DiskInfo, Exit, HsmInfo, LatencyInfo, NodeInfo};
use tally_domain::KeyName;
use tally_domain::health::Finding;
use tally_domain::time::{format_duration, format_offset};

/// `tally node ...`
#[derive(Debug, clap::Subcommand)]
pub enum Node {
    /// Show the status of every node in the profile.
    ///
    /// Problems and warnings come first, each with its remedy. The command exits with code 5 if there is a problem, and
    /// otherwise with code 0.
    ///
    /// In a healthy cluster, all nodes respond, have a working disk and HSM, and hold the same, currently valid policy
    /// bundle. Their clocks agree, and enough nodes can vote on velocity limits.
    Status {
        /// Also show each node's disk, HSM, peers, keys, queue and event sinks.
        #[arg(long)]
        verbose: bool,
    },
    #[command(flatten)]
    Setup(crate::setup::node::Setup),
}

impl Node {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        let (client, verbose) = match self {
            Self::Setup(setup) => return setup.run().await,
            Self::Status { verbose } => (profile.client()?, verbose),
        };
        Ok(render(&Survey::settled(&client).await, verbose))
    }
}

/// Returns which nodes can sign with a key, combining all endpoints that respond. `None` if no node reports the key.
pub async fn fetch_signer_health(client: &Client, key: &KeyName) -> Option<SignerHealth> {
    let survey = Survey::take(client, |client, i| Some(client.only(i)?.once())).await;
    signer_health(&survey.responses, &survey.reports).into_iter().find(|health| health.contains(key))
}

/// Builds the status report. A wrong clock on this machine does not make the cluster unhealthy.
fn render(survey: &Survey<'_>, verbose: bool) -> CommandOutput {
    let responses = &survey.responses;
    let reports = &survey.reports;
    let local_offset_ms = survey.local_offset_ms;
    let findings = findings(responses, reports);
    let keys = signer_health(responses, reports);
    let voter_availability = VoterAvailability::from_responses(responses, reports);
    let problems: Vec<_> = findings.iter().filter(|one| one.is_critical()).map(ToString::to_string).collect();
    let exit = if problems.is_empty() { Exit::Done } else { Exit::Unavailable };
    let responding_count = responses.iter().filter(|(_, response)| response.is_ok()).count();
    let mut text: Vec<_> = findings.iter().map(Finding::line).collect();
    text.push(brief::verdict(responding_count, responses.len(), &findings));
    // Show which nodes can sign with each key, and the effect of losing one more.
    text.extend(keys.iter().filter(|keys| keys.is_healthy()).map(SignerHealth::line));
    text.extend(
        voter_availability
            .as_ref()
            .filter(|voter_availability| voter_availability.has_quorum())
            .map(VoterAvailability::describe),
    );
    let status_text = if verbose { status_text } else { brief::status_text };
    let mut nodes = Vec::new();
    for (endpoint, response) in responses {
        let health = response.as_ref().ok().and_then(|node| reports.get(&node.node));
        text.push(status_text(endpoint, response));
        text.extend(health.and_then(|health| health.disk).filter(|_| verbose).map(disk_line));
        let program = response.as_ref().ok().and_then(|node| survey.programs.get(&node.node)).map(ToString::to_string);
        text.extend(program.as_ref().filter(|_| verbose).map(|digest| field("program", format!("SHA-256 {digest}"))));
        let has_quote = response.as_ref().ok().map(|node| survey.quoted.contains(&node.node));
        if has_quote == Some(true) {
            text.push(field("TPM", "started with a quote, which only an audit checks"));
        }
        let mut more = json!({ "health": health, "program_sha256": program, "has_tpm_quote": has_quote });
        if let Some(notes) = response.as_ref().ok().and_then(|node| survey.hsm_notes.get(&node.node)) {
            text.extend(notes.lines());
            more = merge(more, json!(notes));
        }
        nodes.push(merge(to_json(endpoint, response), more));
    }
    if is_skewed(local_offset_ms) {
        text.push(format!(
            "This machine's clock is {}, compared with most nodes: correct it.",
            format_offset(local_offset_ms)
        ));
    }
    let skewed = skewed_clocks(responses);
    let clocks: Vec<_> = skewed.iter().map(|(node, ms)| json!({ "node": node.as_str(), "off_ms": ms })).collect();
    let document = json!({
        "well": problems.is_empty(), "not_well": problems, "clocks_off": clocks, "own_clock_off_ms": local_offset_ms,
        "limits_served": voter_availability.as_ref().is_some_and(VoterAvailability::has_quorum), "nodes": nodes,
        "keys": keys.iter().map(SignerHealth::to_json).collect::<Vec<_>>(), "findings": findings,
    });
    CommandOutput::with_exit(exit, text.join("\n"), document)
}

fn disk_line(disk: DiskInfo) -> String {
    let mut parts = vec![format!("{} of {} MiB free", disk.free_bytes >> 20, disk.total_bytes >> 20)];
    parts.extend(disk.full_in_ms.map(|ms| format!("full in about {}", format_duration(ms))));
    parts.extend(disk.write_latency_us.map(|us| format!("median write {us} us")));
    field("disk", parts.join(", "))
}

fn certificate_line(certificate: &CertificateInfo) -> String {
    let name = certificate.name.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
    field("certificate", format!("{}{name}: valid until {}", certificate.whose, certificate.not_after))
}

fn status_text(endpoint: &str, response: &Result<NodeInfo, ClientError>) -> String {
    let node = match response {
        Ok(node) => node,
        Err(error) => return format!("{endpoint} down\n{}", field("reason", error)),
    };
    let mut lines = vec![
        format!("{} up at {endpoint}", node.node),
        field("role", node.role.as_str()),
        field("version", format!("{}, start {}", node.version, node.incarnation.0)),
        field("bundle", format!("{} (version {})", node.bundle_digest, node.bundle_version)),
        field("", node.bundle_not_after.map_or("does not expire".into(), |end| format!("valid until {end}"))),
        field("log", format!("{} entries", node.log_size)),
        field("work", format!("{} keys, {} sessions", node.keys, node.sessions)),
    ];
    lines.extend(node.certificates.iter().map(certificate_line));
    lines.extend(replicas::lines(node));
    lines.extend(work::lines(node));
    lines.extend(hsm("hsm", &node.hsm));
    lines.extend(node.hsm.standby.iter().flat_map(|standby| hsm("standby", standby)));
    lines.extend(state_sync::lines(node));
    if node.recovering {
        lines.push(field("RECOVERING", "restored from an older copy; inactive until its peers accept it"));
    }
    lines.extend(node.peers.iter().map(|p| {
        let has_same_bundle = p.bundle_digest.is_none_or(|d| d == node.bundle_digest);
        let bundle = if has_same_bundle { "" } else { ", OTHER BUNDLE" };
        let state = match p.clock_offset_ms.filter(|_| p.reachable) {
            Some(ms) if is_skewed(ms) => format!("reachable, CLOCK {}{bundle}", format_offset(ms)),
            Some(ms) => format!("reachable, clock {}{bundle}", format_offset(ms)),
            None if p.reachable => format!("reachable{bundle}"),
            None => match p.last_heard {
                Some(last_seen) => {
                    format!(
                        "unreachable for {}",
                        format_duration(node.time.0.saturating_sub(last_seen.0) / 1_000 * 1_000)
                    )
                }
                None => "unreachable".into(),
            },
        };
        let edition = p.edition.map(|edition| format!(", supports bundle edition {edition}")).unwrap_or_default();
        let fence = if p.fenced { ", FENCED" } else { "" };
        let syncing_note = if p.learning { ", SYNCING" } else { "" };
        field(
            "peer",
            format!("{} ({}) at {}: {state}{edition}{fence}{syncing_note}", p.node, p.role.as_str(), p.address),
        )
    }));
    lines.extend(node.freezes.iter().map(|f| field("FROZEN", freeze::line(f))));
    lines.extend(suspicion::lines(node));
    lines.extend(sinks::lines(node));
    lines.join("\n")
}

fn hsm(role: &str, hsm: &HsmInfo) -> Vec<String> {
    let state = match &hsm.error {
        // Only operators and auditors are shown the identity of the HSM.
        None if hsm.serial.is_empty() => "ok".into(),
        None => format!("ok, {} ({}, serial {})", hsm.label, hsm.model, hsm.serial),
        Some(error) => format!("NOT OK: {error}"),
    };
    let last_signed = last_signed(hsm);
    let pin = if hsm.pin.is_empty() { String::new() } else { format!("PIN {}, ", hsm.pin) };
    let work = format!(
        "breaker {}, {} workers, {} hung, {} queued, {pin}last signed {last_signed}",
        hsm.breaker, hsm.sessions, hsm.hung, hsm.queued
    );
    let mut lines = vec![field(role, state), field("", work)];
    if hsm.error.is_none() {
        lines.push(field("", &hsm.capabilities));
    }
    let latency = |l: &LatencyInfo| format!("{} {}: p50 {} us, p99 {} us", l.count, l.operation, l.p50_us, l.p99_us);
    lines.extend(hsm.latencies.iter().map(|l| field("", latency(l))));
    lines
}

/// Formats the time since the HSM last proved that it works, by signing.
pub fn last_signed(hsm: &HsmInfo) -> String {
    hsm.proven_ms_ago.map_or_else(|| "never".into(), |ms| format!("{} s ago", ms / 1_000))
}

fn to_json(endpoint: &str, response: &Result<NodeInfo, ClientError>) -> Value {
    match response {
        Ok(node) => merge(json!({ "endpoint": endpoint, "up": true }), json!(node)),
        Err(error) => json!({ "endpoint": endpoint, "up": false, "error": error.to_string() }),
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use tally_client::{HsmInfo, PeerInfo, QuorumInfo};
    use tally_domain::roster::NodeRole;
    use tally_domain::{ClusterId, Digest, Incarnation, KeyName, NodeName, UnixMillis};

    pub fn node(name: &str) -> NodeInfo {
        NodeInfo {
            cluster: ClusterId::parse("dev").unwrap(),
            node: NodeName::parse(name).unwrap(),
            version: "0.1.0".into(),
            incarnation: Incarnation(1),
            bundle_digest: Digest::of(b"bundle"),
            bundle_version: 1,
            time: UnixMillis(0),
            started_at: UnixMillis(0),
            log_size: 1,
            sessions: 0,
            keys: 0,
            hsm: HsmInfo {
                module: String::new(),
                model: String::new(),
                label: String::new(),
                serial: String::new(),
                hardware: String::new(),
                firmware: String::new(),
                cryptoki: String::new(),
                isolation: String::new(),
                process: None,
                restarts: 0,
                sessions: 1,
                error: None,
                capabilities: String::new(),
                breaker: "closed".into(),
                queued: 0,
                hung: 0,
                pin: String::new(),
                proven_ms_ago: None,
                latencies: vec![],
                standby: None,
            },
            peers: vec![],
            bans: vec![],
            recovering: false,
            learning: None,
            freezes: vec![],
            role: NodeRole::Signer,
            work: tally_client::WorkInfo::default(),
            quorum: QuorumInfo { voters: 3, votes: 3, faulty: 1, restored: 1, limits: false },
            bundle_not_after: None,
            suspicions: tally_client::Suspicions::default(),
            sinks: Vec::new(),
            replicas: None,
            presignatures: std::collections::BTreeMap::new(),
            key_signers: vec![],
            certificates: vec![],
        }
    }

    fn survey(node: NodeInfo, local_offset_ms: i64) -> Survey<'static> {
        Survey { responses: vec![("a", Ok(node))], local_offset_ms, ..Survey::default() }
    }

    /// A fully populated node status.
    fn full_status() -> NodeInfo {
        let plain = node("node-1");
        let now = UnixMillis(100_000_000);
        let key = |name: &str, ago: Option<u64>| tally_client::KeyUse {
            name: KeyName::parse(name).unwrap(),
            state: "active".into(),
            last_signature: ago.map(|ms| UnixMillis(now.0 - ms)),
        };
        let work = tally_client::WorkInfo {
            keys: vec![key("hot", Some(90_000)), key("cold", None)],
            calls: 41,
            queued: 9,
            requests: 33,
            reload: Some((UnixMillis(now.0 - 60_000), None)),
            ..tally_client::WorkInfo::default()
        };
        let peer = |name: &str, reachable, clock_offset_ms| PeerInfo {
            node: NodeName::parse(name).unwrap(),
            address: format!("{name}.example:7101"),
            reachable,
            incarnation: Incarnation(3),
            bundle_digest: Some(plain.bundle_digest),
            clock_offset_ms,
            fenced: name == "node-3",
            learning: false,
            edition: clock_offset_ms.map(|_| 2),
            role: NodeRole::Signer,
            last_heard: (!reachable).then_some(UnixMillis(now.0 - 7_200_000)),
        };
        let latency = LatencyInfo { operation: "sign_identity".into(), count: 17, p50_us: 250, p99_us: 900 };
        let hsm = HsmInfo {
            label: "tally-node-1".into(),
            serial: "0123abcd".into(),
            model: "Soft 2.6".into(),
            queued: 5,
            hung: 1,
            proven_ms_ago: Some(4_000),
            pin: "ok".into(),
            latencies: vec![latency],
            ..plain.hsm.clone()
        };
        NodeInfo {
            time: now,
            sessions: 6,
            keys: 2,
            log_size: 812,
            peers: vec![peer("node-2", true, Some(-1_250)), peer("node-3", false, None)],
            work,
            hsm,
            ..plain
        }
    }

    /// Covers the details that operators look for first: peers, keys, sessions, each key's last signature and its age,
    /// queue, clock offset and HSM.
    #[test]
    fn text_and_json_report_peers_keys_sessions_signatures_queue_clocks_and_hsm() {
        let responses = [("https://one", Ok(full_status()))];
        let text = status_text("https://one", &responses[0].1);
        for part in [
            "node-1 up at https://one",
            "node-2 (signer) at node-2.example:7101: reachable, clock 1 s 250 ms behind",
            "node-3 (signer) at node-3.example:7101: unreachable for 2 h, FENCED",
            "2 keys, 6 sessions",
            "hot (active): last signature 90 s ago",
            "cold (active): no recent signature",
            "41 calls, 9 queued; 33 requests",
            "TLS certificates reloaded 60 s ago",
            "ok, tally-node-1 (Soft 2.6, serial 0123abcd)",
            "breaker closed, 1 workers, 1 hung, 5 queued, PIN ok, last signed 4 s ago",
            "17 sign_identity: p50 250 us, p99 900 us",
            "812 entries",
        ] {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
        let document = to_json("https://one", &responses[0].1);
        let peer = &document["peers"][0];
        assert_eq!(
            (&peer["node"], &peer["reachable"], &peer["clock_offset_ms"]),
            (&json!("node-2"), &json!(true), &json!(-1_250))
        );
        assert_eq!(
            (&document["peers"][1]["fenced"], &document["peers"][1]["clock_offset_ms"]),
            (&json!(true), &json!(null))
        );
        assert_eq!(
            (&document["keys"], &document["sessions"], &document["log_size"]),
            (&json!(2), &json!(6), &json!(812))
        );
        let hot = &document["work"]["keys"][0];
        let cold = &document["work"]["keys"][1];
        assert_eq!(
            (&hot["name"], &hot["last_signature_ms"], &hot["age_ms"]),
            (&json!("hot"), &json!(99_910_000), &json!(90_000))
        );
        assert_eq!((&cold["last_signature_ms"], &cold["age_ms"]), (&json!(null), &json!(null)));
        let queue = ["calls", "queued", "requests"].map(|field| document["work"][field].as_u64());
        assert_eq!(queue, [Some(41), Some(9), Some(33)]);
        assert_eq!(document["work"]["reload"], json!({ "at_ms": 99_940_000, "fault": null }));
        let hsm = &document["hsm"];
        assert_eq!((&hsm["ok"], &hsm["serial"], &hsm["queued"]), (&json!(true), &json!("0123abcd"), &json!(5)));
        assert_eq!((&hsm["latencies"][0]["p99_us"], &hsm["proven_ms_ago"]), (&json!(900), &json!(4_000)));
        let down = to_json("b", &Err(ClientError::Deadline { endpoint: "b".into() }));
        assert_eq!((&down["up"], down["error"].is_string()), (&json!(false), true));
    }

    #[test]
    fn status_starts_with_the_verdict_and_prints_one_line_per_healthy_node() {
        let text = |node, verbose| format!("{:?}", render(&survey(node, 0), verbose));
        assert!(text(node("node-1"), false).contains("\"HEALTHY: 1 of 1 nodes respond\\n"));
        assert_eq!(
            brief::status_text("a", &Ok(node("node-1"))),
            "node-1 up at a: signer, 0.1.0, bundle 1, HSM ok, 0 of 0 peers"
        );
        assert!(brief::status_text("a", &Ok(full_status())).contains("FENCED"));
        assert!(
            text(full_status(), true).contains("812 entries") && !text(full_status(), false).contains("812 entries")
        );
    }

    #[test]
    fn unhealthy_status_is_reported_and_exits_nonzero() {
        let healthy = format!("{:?}", render(&survey(node("node-1"), 250), false));
        assert!(!healthy.contains("UNHEALTHY") && !healthy.contains("This machine"));
        let behind = format!("{:?}", render(&survey(node("node-1"), -420_000), false));
        assert!(
            behind.contains("This machine's clock is 7 min behind, compared with most nodes")
                && behind.contains("Done")
        );
        let expired_node = NodeInfo { time: UnixMillis(2), bundle_not_after: Some(UnixMillis(1)), ..node("node-1") };
        let text = format!("{:?}", render(&survey(expired_node, 0), false));
        assert!(text.contains("UNHEALTHY: the policy bundle EXPIRED") && text.contains("Unavailable"), "{text}");
    }
}
