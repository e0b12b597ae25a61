//! `tally policy propose|activate|veto|history|show --active`: the bundles that nodes know.
//!
//! A proposed bundle is `waiting` during its time lock, and then `ready` until a quorum of nodes has voted to make it
//! `active`. It never becomes active if it is `vetoed`, or `overtaken` by another successor of the same bundle.

use crate::freeze::delivery_lines;
use crate::intents::IntentStore;
use serde_json::json;
use std::path::Path;
use tally_cli_support::bundle::read;
use tally_cli_support::formatting::utc;
use tally_cli_support::output::{CommandOutput, Progress, field, merge};
use tally_cli_support::profile::ProfileArg;
use tally_client::{
    Client, ClientError, Code, Exit, NodeInfo, NotActive, ProposalInfo, Proposed, Refused, RequestParams,
};
use tally_domain::{NodeName, Reason, UnixMillis};

/// The state of a bundle that is no longer time-locked but not yet active.
const READY: &str = "ready";

/// `tally policy propose FILE`
pub async fn propose(profile: &ProfileArg, file: &Path) -> anyhow::Result<CommandOutput> {
    let signed = read::signed(file)?;
    let client = profile.client()?;
    // A client that cannot read the history may still propose.
    let known_proposals = client.policy_history().await.unwrap_or_default();
    let progress = Progress::start("proposing", None);
    let proposed = client.propose(signed.to_bytes()).await;
    drop(progress);
    let proposed = proposed?;
    Ok(outcome(&proposed, &known_proposals, signed.header().validity.map(|validity| validity.not_after)))
}

/// Reports the outcome of a proposal. `known_proposals` lists the bundles known beforehand. `until` is the proposed
/// bundle's expiry time, after which no node votes for it.
fn outcome(proposed: &Proposed, known_proposals: &[ProposalInfo], until: Option<UnixMillis>) -> CommandOutput {
    let p = &proposed.proposal;
    let competing = competing(known_proposals, p);
    let mut lines = vec![headline(p)];
    lines.extend(competing.iter().filter_map(|competitor| competition_line(p, competitor.name.version)));
    lines.extend(proposed.not_active.iter().map(|blocker| field("not active", blocker_text(blocker))));
    let waits_for = || proposed.not_active.iter().flat_map(|blocker| &blocker.waits_for);
    lines.extend(waits_for().map(|node| field("waits for", node)));
    let until = until.filter(|_| proposed.not_active.is_some());
    lines.extend(until.map(|end| field("until", format!("{}, when this bundle expires", utc(end)))));
    lines.extend(detail_lines(p));
    lines.extend(delivery_lines(&proposed.told));
    if p.state == READY {
        let activate = format!("tally policy activate {}", p.name.version);
        let needs_consent = waits_for().any(|line| line.contains(Reason::NodeNotAccepted.as_str()));
        let first = if needs_consent { "have those operators accept the change" } else { "bring nodes back" };
        let next = format!("{first}, and the nodes continue automatically; `{activate}` makes them vote now");
        lines.push(field("next step", next));
        lines.push(field("check the nodes", "tally policy show --active"));
    }
    if p.state == "overtaken" {
        lines.push(field("next step", "another bundle became active first; sign these changes again after that one"));
    }
    // A vetoed or overtaken bundle never becomes active, even if proposed again. A time lock is expected for a
    // permissive change, and counts as success.
    let exit = match p.state.as_str() {
        "active" | "waiting" => Exit::Done,
        READY => Exit::Unavailable,
        "vetoed" => Exit::Denied,
        _ => Exit::Other,
    };
    let until_ms = until.map(|end| end.0);
    let not_active = proposed.not_active.as_ref().map(|blocker| merge(json!(blocker), json!({ "until_ms": until_ms })));
    let overtaken: Vec<_> = competing.iter().filter(|_| p.state == "active").map(|other| other.name.version).collect();
    let document = merge(json!(p), json!({ "not_active": not_active, "overtakes": overtaken }));
    let document = merge(document, json!(proposed.told));
    CommandOutput::with_exit(exit, lines.join("\n"), document)
}

/// Returns the pending bundles that have the same predecessor as `p`. At most one successor ever becomes active.
fn competing<'a>(proposals: &'a [ProposalInfo], p: &ProposalInfo) -> Vec<&'a ProposalInfo> {
    let is_pending = |other: &ProposalInfo| matches!(other.state.as_str(), "waiting" | READY);
    proposals.iter().filter(|other| is_pending(other) && other.name != p.name && other.previous == p.previous).collect()
}

fn competition_line(p: &ProposalInfo, competitor: u64) -> Option<String> {
    match p.state.as_str() {
        "active" => Some(field(
            "supersedes",
            format!(
                "version {competitor}, which was pending: sign its changes again under the next version number; \
                 their time lock restarts"
            ),
        )),
        "waiting" | READY => Some(field(
            "also pending",
            format!("version {competitor}: the first to become active supersedes the other"),
        )),
        _ => None,
    }
}

/// Explains why a bundle that is no longer time-locked is not active.
fn blocker_text(blocker: &NotActive) -> String {
    match blocker.votes_needed {
        0 => blocker.reason.clone(),
        needed => {
            format!(
                "{}: {} of the {needed} votes that it needs; the previous bundle remains active",
                blocker.reason, blocker.votes
            )
        }
    }
}

/// `tally policy activate VERSION`
pub async fn activate(profile: &ProfileArg, version: u64) -> anyhow::Result<CommandOutput> {
    let activated = profile.client()?.activate(version).await?;
    let lines: Vec<_> = std::iter::once(headline(&activated)).chain(detail_lines(&activated)).collect();
    Ok(CommandOutput::success(lines.join("\n"), json!(activated)))
}

/// `tally policy veto VERSION`
pub async fn veto(profile: &ProfileArg, version: u64, note: &str) -> anyhow::Result<CommandOutput> {
    let (client, store) = (profile.client()?, IntentStore::for_profile(profile.path()?));
    let history = client.policy_history().await?;
    let proposal = history.into_iter().find(|p| p.name.version == version);
    let proposal = proposal.ok_or_else(|| bundle_not_found(&client, version))?;
    let prepared = store.prepare(&client, RequestParams::veto_policy(proposal.name)?.note(note), None)?;
    let vetoed = store.finish(&prepared, client.veto(&prepared.intent).await)?;
    let mut lines = vec![match &vetoed.rule {
        Some(rule) => format!("VETOED version {version}, permitted by rule {rule}"),
        None => format!("VETOED version {version} (already done by this request)"),
    }];
    lines.push(field("request", prepared.intent.request_id()));
    lines.extend(detail_lines(&vetoed.proposal));
    lines.extend(delivery_lines(&vetoed.told));
    Ok(CommandOutput::success(lines.join("\n"), json!(vetoed.proposal)))
}

/// Builds the error that a node returns when asked to activate an unknown version.
fn bundle_not_found(client: &Client, version: u64) -> ClientError {
    let metadata = std::iter::once(("version".to_owned(), version.to_string())).collect();
    let endpoint = client.endpoints().next().unwrap_or_default().to_owned();
    let (reason, code) = (Reason::BundleNotFound, Code::NotFound);
    ClientError::Refused(Box::new(Refused { endpoint, reason, code, metadata, retry_after: None }))
}

/// `tally policy history`
pub async fn history(profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
    let all = profile.client()?.policy_history().await?;
    if all.is_empty() {
        let text = "no signed bundle: the policy is an unsigned directory, which is allowed only in development mode";
        return Ok(CommandOutput::success(text, json!({ "bundles": [] })));
    }
    let line = |p: &ProposalInfo| {
        let when = match (p.state.as_str(), p.activated, p.due) {
            ("waiting", _, Some(due)) => format!("until {}", utc(due)),
            (_, Some(at), _) => format!("since {}", utc(at)),
            _ => format!("seen {}", utc(p.first_seen)),
        };
        format!("{:>5}  {:<9}  {when}  {}", p.name.version, p.state, p.name.digest)
    };
    let lines: Vec<_> = all.iter().map(line).collect();
    Ok(CommandOutput::success(lines.join("\n"), json!({ "bundles": all })))
}

/// `tally policy show --active`
pub async fn active(profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
    let client = profile.client()?;
    let active = client.policy().await?;
    let mut lines = vec![format!("bundle {}", active.digest), field("version", active.version)];
    lines.extend(active.not_after.map(|until| field("valid until", utc(until))));
    lines.extend(active.rules.iter().map(|rule| field(&rule.effect, &rule.id)));
    let mut nodes = Vec::new();
    for node in node_statuses(&client).await {
        let comparison = if node.bundle_digest == active.digest { "the same" } else { "DIFFERENT" };
        lines.push(field(node.node.as_str(), format!("version {}, {comparison}", node.bundle_version)));
        let digest = node.bundle_digest.to_string();
        nodes.push(json!({ "node": node.node, "version": node.bundle_version, "digest": digest }));
    }
    let json = merge(json!(active), json!({ "nodes": nodes }));
    Ok(CommandOutput::success(lines.join("\n"), json))
}

/// Returns the status of each node that responds.
async fn node_statuses(client: &Client) -> Vec<NodeInfo> {
    let mut nodes = Vec::new();
    for node_client in (0..client.endpoints().count()).filter_map(|i| client.only(i)) {
        nodes.extend(node_client.once().node().await);
    }
    nodes
}

fn headline(p: &ProposalInfo) -> String {
    let version = p.name.version;
    match (p.state.as_str(), p.due) {
        ("active", _) => format!("ACTIVE version {version}"),
        ("waiting", Some(due)) => {
            format!("TIME-LOCKED version {version} until {}: the change is permissive, and can be vetoed", utc(due))
        }
        (READY, _) => format!("READY version {version}, and NOT ACTIVE at any node: too few nodes have voted"),
        (state, _) => format!("{} version {version}", state.to_uppercase()),
    }
}

fn detail_lines(p: &ProposalInfo) -> Vec<String> {
    let names = |nodes: &[NodeName]| nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ");
    let mut lines = vec![field("bundle", p.name.digest)];
    for (name, nodes) in [("voted by", &p.voted_by), ("vetoed by", &p.vetoed_by)] {
        if !nodes.is_empty() {
            lines.push(field(name, names(nodes)));
        }
    }
    let location = |file: &str, item: &str| if item.is_empty() { file.to_owned() } else { format!("{file} {item}") };
    let changes = p.changes.iter();
    lines.extend(changes.map(|c| {
        field(super::diff::direction_label(&c.direction), format!("{}: {}", location(&c.file, &c.item), c.words))
    }));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_client::Acknowledgements;
    use tally_domain::Digest;
    use tally_domain::activation::BundleName;

    fn proposed(state: &str, not_active: Option<NotActive>) -> Proposed {
        let node = |n: u8| NodeName::parse(&format!("node-{n}")).unwrap();
        let proposal = ProposalInfo {
            name: BundleName { version: 3, digest: Digest([3; 32]) },
            previous: None,
            state: state.into(),
            first_seen: UnixMillis(1),
            due: Some(UnixMillis(1)),
            activated: None,
            tightens: true,
            vetoed_by: vec![],
            voted_by: vec![],
            changes: vec![],
        };
        Proposed {
            proposal,
            told: Acknowledgements { acknowledged: vec![node(2)], waiting: vec![node(3)] },
            not_active,
        }
    }

    #[test]
    fn ready_but_inactive_bundle_is_reported_with_what_is_missing_and_the_next_step() {
        let blocker = NotActive { reason: "PARTICIPANTS".into(), votes_needed: 3, votes: 2, waits_for: vec![] };
        let output = format!("{:?}", outcome(&proposed("ready", Some(blocker)), &[], None));
        for part in [
            "NOT ACTIVE at any node",
            "PARTICIPANTS: 2 of the 3 votes that it needs",
            "acknowledged by  node-2",
            "not received by  node-3",
            "tally policy activate 3",
            "exit: Unavailable",
        ] {
            assert!(output.contains(part), "{part}: {output}");
        }
        for (state, exit) in [("active", "Done"), ("waiting", "Done"), ("vetoed", "Denied"), ("overtaken", "Other")] {
            let output = format!("{:?}", outcome(&proposed(state, None), &[], None));
            assert!(output.contains(&format!("exit: {exit}")) && !output.contains("policy activate"), "{output}");
        }
    }

    #[test]
    fn proposal_names_the_time_locked_bundle_that_it_supersedes() {
        let proposal_with = |version: u8, previous: u8, state: &str| ProposalInfo {
            name: BundleName { version: version.into(), digest: Digest([version; 32]) },
            previous: Some(Digest([previous; 32])),
            ..proposed(state, None).proposal
        };
        let output = |state: &str, known_proposals: &[ProposalInfo]| {
            let new = Proposed { proposal: proposal_with(3, 1, state), ..proposed(state, None) };
            format!("{:?}", outcome(&new, known_proposals, None))
        };
        let waiting = [proposal_with(2, 1, "waiting")];
        assert!(output("active", &waiting).contains("supersedes       version 2, which was pending"));
        assert!(output("waiting", &waiting).contains("also pending     version 2: the first"));
        // An active bundle that is proposed again overtakes neither its successors nor vetoed bundles.
        assert!(
            !output("active", &[proposal_with(4, 3, "waiting"), proposal_with(2, 1, "vetoed")])
                .contains("which was pending")
        );
    }
}
