//! `tally policy propose|activate|show --active`: the bundles that nodes know.
//!
//! A proposed bundle is `waiting` during its time lock, and then `ready` until a quorum of nodes has voted to make it
//! `active`. It never becomes active if it is `vetoed` in time, or `overtaken` by another successor of the same bundle.
//! A renewal can also be `scheduled`, `held` while another bundle is pending, or `void`.

use super::known::is_pending;
use crate::freeze::delivery_lines;
use crate::setup::join::peer_tallyd_command;
use serde_json::json;
use std::path::Path;
use tally_cli_support::bundle::read;
use tally_cli_support::formatting::utc;
use tally_cli_support::output::{CommandOutput, Progress, field, merge, metadata_lines, refusal_json};
use tally_cli_support::profile::ProfileArg;
use tally_client::{Client, ClientError, Exit, NodeInfo, NotActive, ProposalInfo, Proposed};
use tally_domain::health::bundle_expiry;
use tally_domain::next_step::{Actor, NextStep};
use tally_domain::{Digest, EcdsaEngine, NodeName, Reason, UnixMillis};
use tally_policy::SignedBundle;
use tally_policy_tools::Review;

/// The state of a bundle that is no longer time-locked but not yet active.
const READY: &str = "ready";

/// `tally policy propose FILE`
pub async fn propose(profile: &ProfileArg, file: &Path) -> anyhow::Result<CommandOutput> {
    let signed = read::signed(file)?;
    // The nodes decide whether the bundle is valid. They may read a newer edition than this program.
    let draft = read::load(file);
    let client = profile.client()?;
    if let Ok(draft) = &draft {
        super::lockout::check_proposal(&client, &draft.bundle).await?;
    }

    let review = draft.map(|draft| Review::new(&draft.bundle, &draft.files));
    let extend = |output: CommandOutput, proposal: &ProposalInfo| {
        let output = match &review {
            Ok(review) => super::review::append(output, review),
            Err(error) => output.append_if_success(&field("not reviewed", error)),
        };
        output.next_steps(super::steps::after_proposal(proposal, &signed, file))
    };
    propose_signed(&client, &signed, extend).await
}

/// Proposes a bundle. `extend` adds to the output, before the next steps.
pub async fn propose_signed(
    client: &Client,
    signed: &SignedBundle,
    extend: impl FnOnce(CommandOutput, &ProposalInfo) -> CommandOutput,
) -> anyhow::Result<CommandOutput> {
    // A client that cannot read the history may still propose.
    let known_proposals = client.policy_history().await.unwrap_or_default();
    let progress = Progress::start("proposing", None);
    let proposed = client.propose(signed.to_bytes()).await;
    drop(progress);
    let proposed = match proposed {
        Err(error) if error.refused().is_some_and(|refused| refused.reason == Reason::BundleChain) => {
            let action = "if this is the second bundle of a split draft, do not sign it again; propose the first too";
            let step = NextStep::new(Actor::Admin, action).command("tally policy propose FIRST SECOND");
            return Ok(CommandOutput::failure(&error.into()).next_steps([step]));
        }
        proposed => proposed?,
    };
    let output = outcome(&proposed, &known_proposals, signed.header().validity.map(|validity| validity.not_after));
    Ok(extend(output, &proposed.proposal).next_steps(next_steps(&proposed)))
}

fn next_steps(proposed: &Proposed) -> Vec<NextStep> {
    let admin = |action: &str| NextStep::new(Actor::Admin, action);
    match proposed.proposal.state.as_str() {
        READY => {
            let waits_for = proposed.not_active.iter().flat_map(|blocker| &blocker.waits_for);
            missing_vote_steps(proposed.proposal.name.version, waits_for.map(String::as_str))
        }
        "overtaken" | "void" => vec![admin("another bundle became active first; sign this one again as its successor")],
        "vetoed" => vec![
            admin("this node has a veto; to check that it is final, run")
                .command(format!("tally policy veto {}", proposed.proposal.name.version)),
        ],
        "held" => vec![
            admin("wait for the pending bundle or veto it; or discard it and renew now")
                .command("tally policy renew --supersede --key ADMIN_KEY"),
        ],
        _ => Vec::new(),
    }
}

/// The steps that get a bundle its missing votes. Each item of `waits_for` has the form `NODE: REASON`.
fn missing_vote_steps<'a>(version: u64, waits_for: impl Iterator<Item = &'a str>) -> Vec<NextStep> {
    let missing: Vec<_> = waits_for.filter_map(|line| line.split_once(": ")).collect();
    let nodes_with = |reason: &str| -> Vec<NodeName> {
        missing
            .iter()
            .filter(|(_, text)| text.starts_with(reason))
            .filter_map(|(node, _)| NodeName::parse(node).ok())
            .collect()
    };
    let mut steps = Vec::new();
    let without_consent = nodes_with(Reason::NodeNotAccepted.as_str());
    if !without_consent.is_empty() {
        let action =
            "confirm the change with the operator whose node it concerns, and accept it with `tallyd --accept-node`";
        steps.push(NextStep::new(Actor::Operators(without_consent), action));
    }
    let silent = nodes_with("does not answer");
    for node in &silent {
        let action = "start the node, or restore its network connection; if it is starting or busy, wait";
        steps.push(NextStep::new(Actor::Operator(node.clone()), action));
    }
    // If several nodes are silent, the likely cause is the node that was called, or a cluster that has just started.
    if let [node] = silent.as_slice() {
        let declare = NextStep::new(Actor::OtherOperators, format!("only if {node} is lost, declare it gone"));
        steps.push(declare.command(peer_tallyd_command(&format!("--accept-node {node}=none"))));
    }
    let check = NextStep::new(Actor::Admin, "the nodes keep voting automatically; to check the result, run");
    steps.push(check.command(format!("tally policy activate {version}")));
    steps
}

/// Reports the outcome of a proposal. `known_proposals` lists the bundles known beforehand. `until` is the proposed
/// bundle's expiry time, after which no node votes for it.
fn outcome(proposed: &Proposed, known_proposals: &[ProposalInfo], until: Option<UnixMillis>) -> CommandOutput {
    let p = &proposed.proposal;
    let competing = competing(known_proposals, p);
    let mut lines = vec![headline(p)];
    lines.extend(competing.iter().filter_map(|competitor| competition_line(p, competitor)));
    lines.extend(proposed.not_active.iter().map(|blocker| field("not active", blocker_text(blocker))));
    let waits_for = || proposed.not_active.iter().flat_map(|blocker| &blocker.waits_for);
    lines.extend(waits_for().map(|node| field("waits for", node)));
    let until = until.filter(|_| proposed.not_active.is_some());
    lines.extend(until.map(|end| field("until", format!("{}, when this bundle expires", utc(end)))));
    lines.extend(detail_lines(p));
    lines.push(field("stored by", "the node that was called"));
    lines.extend(delivery_lines(&proposed.told));
    // A vetoed or overtaken bundle never becomes active, even if proposed again. A time lock is expected for a
    // permissive change, and counts as success.
    let exit = match p.state.as_str() {
        "active" | "waiting" | "scheduled" => Exit::Done,
        READY | "held" => Exit::Unavailable,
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
    proposals.iter().filter(|other| is_pending(other) && other.name != p.name && other.previous == p.previous).collect()
}

fn competition_line(p: &ProposalInfo, other: &ProposalInfo) -> Option<String> {
    let competitor = other.name.version;
    let is_renewal = matches!(other.state.as_str(), "scheduled" | "held");
    let warning = |text: String| {
        Some(field("warning", format!("{text}; if it is still needed, sign a new one with `tally policy renew`")))
    };
    match p.state.as_str() {
        "active" if is_renewal => warning(format!("renewal version {competitor} is now void")),
        "waiting" | READY if is_renewal => {
            warning(format!("renewal version {competitor} is void once this bundle is active"))
        }
        "scheduled" | "held" => {
            Some(field("warning", format!("this renewal is void if version {competitor} becomes active first")))
        }
        "active" => Some(field(
            "supersedes",
            format!(
                "version {competitor}, which was pending: sign its changes again under a free version number; \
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
    Ok(activation_output(version, profile.client()?.activate(version).await))
}

/// Reports a vote that `tally policy renew` has resumed instead of renewing. This is never a success, because the
/// activated bundle may be about to expire.
pub fn resumed_output(version: u64, outcome: Result<ProposalInfo, ClientError>) -> CommandOutput {
    let text = format!("No new renewal was signed, because version {version} was waiting for votes.");
    let resumed = CommandOutput::success(text, json!(version));
    if let Err(error) = &outcome
        && let Some(refused) = error.refused()
        && let Some(waits_for) = refused.metadata.get("waits_for")
    {
        // The reason's usual advice mentions a request ID, which a bundle does not have.
        let details = metadata_lines(refused).join("\n");
        let text = format!("NOT RENEWED: too few nodes have voted ({})\n{details}", refused.reason.as_str());
        let output = CommandOutput::with_exit(Exit::Unavailable, text, refusal_json(refused));
        return output.with_part("resumed", resumed).next_steps(missing_vote_steps(version, waits_for.split(" | ")));
    }
    if outcome.is_err() {
        return activation_output(version, outcome).with_part("resumed", resumed);
    }
    let step = NextStep::new(Actor::Admin, format!("version {version} may expire soon; to renew it, run"))
        .command("tally policy renew --key ADMIN_KEY");
    activation_output(version, outcome).with_part("resumed", resumed).exit_with(Exit::Unavailable).next_steps([step])
}

/// Reports an activation, or the steps that get the bundle its missing votes.
fn activation_output(version: u64, outcome: Result<ProposalInfo, ClientError>) -> CommandOutput {
    let activated = match outcome {
        Ok(activated) => activated,
        Err(error) => {
            let waits_for = error.refused().and_then(|refused| refused.metadata.get("waits_for"));
            let steps = waits_for.map(|all| missing_vote_steps(version, all.split(" | "))).unwrap_or_default();
            return CommandOutput::failure(&error.into()).next_steps(steps);
        }
    };
    let lines: Vec<_> = std::iter::once(headline(&activated)).chain(detail_lines(&activated)).collect();
    CommandOutput::success(lines.join("\n"), json!(activated))
}

/// `tally policy show --active`
pub async fn active(profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
    let client = profile.client()?;
    let active = client.policy().await?;
    let history = client.policy_history().await.unwrap_or_default();
    let renewal_start = history.iter().filter(|p| p.state == "scheduled").filter_map(|p| p.due).min();
    let expiry = active.not_after.and_then(|end| bundle_expiry(end, tally_cli_support::clock::now(), renewal_start));
    let mut lines: Vec<_> = expiry.iter().map(|finding| format!("WARNING: {finding}")).collect();
    lines.extend([format!("bundle {}", active.digest), field("version", active.version)]);
    lines.extend(active.not_after.map(|until| field("valid until", utc(until))));
    lines.extend(renewal_start.map(|start| field("renewal", format!("scheduled for {}", utc(start)))));
    let engine = ecdsa_engine(&client, active.digest).await.map(EcdsaEngine::as_str);
    lines.extend(engine.map(|engine| field("ECDSA engine", engine)));
    lines.extend(active.rules.iter().map(|rule| field(&rule.effect, &rule.id)));
    let mut nodes = Vec::new();
    let mut unanswered = Vec::new();
    for (index, endpoint) in client.endpoints().enumerate() {
        let Some(node) = node_status(&client, index).await else {
            lines.push(field("no answer", format!("{endpoint}: its version is unknown")));
            unanswered.push(endpoint.to_string());
            continue;
        };
        let comparison = if node.bundle_digest == active.digest { "the same" } else { "DIFFERENT" };
        lines.push(field(node.node.as_str(), format!("version {}, {comparison}", node.bundle_version)));
        let digest = node.bundle_digest.to_string();
        nodes.push(json!({ "node": node.node, "version": node.bundle_version, "digest": digest }));
    }
    let json = merge(json!(active), json!({ "nodes": nodes, "unanswered": unanswered, "ecdsa_engine": engine }));
    Ok(CommandOutput::success(lines.join("\n"), json))
}

/// The engine that the active bundle selects. It is unknown if the bundle is unsigned, or the client may not fetch it.
async fn ecdsa_engine(client: &Client, active: Digest) -> Option<EcdsaEngine> {
    let bundle = read::from_bytes(&client.signed_policy().await.ok()??, "the node's bundle").ok()?.bundle;
    (bundle.digest() == active).then(|| bundle.ecdsa_engine())
}

async fn node_status(client: &Client, index: usize) -> Option<NodeInfo> {
    client.only(index)?.once().node().await.ok()
}

fn headline(p: &ProposalInfo) -> String {
    let version = p.name.version;
    match (p.state.as_str(), p.due) {
        ("active", _) => format!("ACTIVE version {version}"),
        ("waiting", Some(due)) => {
            format!("TIME-LOCKED version {version} until {}: the change is permissive, and can be vetoed", utc(due))
        }
        ("scheduled", Some(due)) => format!("SCHEDULED version {version} for {}: the nodes activate it then", utc(due)),
        ("held", _) => format!("HELD version {version}: a renewal gets no vote while another bundle is pending"),
        (READY, _) => format!("READY version {version}, and NOT ACTIVE at any node: too few nodes have voted"),
        (state, _) => format!("{} version {version}", state.to_uppercase()),
    }
}

pub fn detail_lines(p: &ProposalInfo) -> Vec<String> {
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
    fn several_silent_nodes_are_not_taken_for_lost() {
        let steps = missing_vote_steps(3, ["node-2: does not answer", "node-3: does not answer"].into_iter());
        let output = format!("{:?}", CommandOutput::success("", json!({})).next_steps(steps));
        assert!(output.contains("starting or busy") && !output.contains("--accept-node"), "{output}");
    }

    #[test]
    fn ready_but_inactive_bundle_is_reported_with_what_is_missing_and_the_next_step() {
        let blocker = NotActive {
            reason: "PARTICIPANTS".into(),
            votes_needed: 3,
            votes: 2,
            waits_for: vec!["node-3: does not answer".into()],
        };
        let blocked = proposed("ready", Some(blocker));
        let output = format!("{:?}", outcome(&blocked, &[], None).next_steps(next_steps(&blocked)));
        for part in [
            "NOT ACTIVE at any node",
            "PARTICIPANTS: 2 of the 3 votes that it needs",
            "acknowledged by  node-2",
            "not received by  node-3",
            "tally policy activate 3",
            "--accept-node node-3=none",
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
