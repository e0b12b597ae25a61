//! The next steps of a bundle, from its directory to its activation.

use super::fetch;
use super::nodes::operator::is_client_of;
use std::path::{Path, PathBuf};
use tally_client::ProposalInfo;
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_policy::{SignedBundle, read_roster};

const ROSTER: &str = "roster.toml";

const JOIN_OPTIONS: &str = "--digest DIGEST --cert CERT --ca CA_CERT";

fn sign_command(dir: &Path, previous: Option<&Path>, out: &Path) -> String {
    let previous = previous.map(|file| format!(" --previous {}", shell_quote(file))).unwrap_or_default();
    format!("tally policy sign {}{previous} --key ADMIN_KEY --out {}", shell_quote(dir), shell_quote(out))
}

/// The first signature of the bundle in `dir`.
pub fn sign(action: &str, dir: &Path, is_first_bundle: bool, out: &str) -> NextStep {
    let active = active_bundle(dir);
    let previous = (!is_first_bundle).then_some(active.as_path());
    NextStep::new(Actor::Admin, action).command(sign_command(dir, previous, out.as_ref()))
}

/// The first signature of a draft that brings in a new machine and its operator's client.
pub fn sign_node_and_client(dir: &Path, version: u64) -> NextStep {
    let out = format!("client-{}.bundle", version.saturating_add(1));
    let command = sign_command(dir, Some(&active_bundle(dir)), out.as_ref());
    NextStep::new(Actor::Admin, "sign one bundle for the node, and a time-locked one for its operator's client")
        .command(format!("{command} --split node-{version}.bundle"))
}

fn active_bundle(dir: &Path) -> PathBuf {
    Some(fetch::signed_path(dir)).filter(|file| file.exists()).unwrap_or_else(|| "ACTIVE_BUNDLE".into())
}

/// The step after an admin has signed the bundle in `dir` into `out`. `is_complete` means that enough admins have.
pub fn after_signing(
    dir: &Path,
    previous: Option<&Path>,
    out: &Path,
    is_complete: bool,
    review: &tally_policy_tools::Review,
) -> NextStep {
    let file = shell_quote(out);
    match (is_complete, previous) {
        (false, _) => {
            let task = if review.has_failed() {
                "read the failed review, and sign the bundle; add --ignore-review only if you accept its findings"
            } else {
                "review and sign the bundle"
            };
            NextStep::new(Actor::AnotherAdmin, task).command(sign_command(dir, previous, out))
        }
        (true, Some(_)) => {
            NextStep::new(Actor::Admin, "send the bundle to the nodes").command(format!("tally policy propose {file}"))
        }
        (true, None) => {
            NextStep::new(Actor::EachOperator, "read the bundle, confirm its digest with the other operators, and join")
                .command(format!("tally policy show {file}"))
                .command(format!("tally node join NODE_DIR {file} {JOIN_OPTIONS}"))
        }
    }
}

/// The step after the bundle in `file` was proposed, if it is active and has brought new machines into the roster.
pub fn after_proposal(proposal: &ProposalInfo, signed: &SignedBundle, file: &Path) -> Option<NextStep> {
    // A change of nodes is the only permissive change without a time lock.
    if proposal.state != "active" || proposal.tightens || proposal.due != Some(proposal.first_seen) {
        return None;
    }
    let roster = read_roster(std::str::from_utf8(signed.files().ok()?.get(ROSTER)?).ok()?).ok()?;
    let former = &roster.earlier.last()?.roster.nodes;
    let new = roster.nodes.iter().filter(|node| former.iter().all(|old| old.identity != node.identity));
    let names: Vec<_> = new.map(|node| node.name.clone()).filter(|name| !proposal.voted_by.contains(name)).collect();
    let action = "get the active bundle's digest from the other operators, and join on the new machine";
    let join = format!("tally node join NODE_DIR {} {JOIN_OPTIONS}", shell_quote(file));
    if names.iter().any(|name| roster.clients.iter().any(|client| is_client_of(name, client))) {
        let action = "have another operator read you the output of `tally cluster fingerprint`, and join";
        let join = format!("tally cluster join {} NODE_DIR --certs CERTS_DIR", shell_quote(file));
        return Some(NextStep::new(Actor::Operators(names), action).command(join));
    }
    (!names.is_empty()).then(|| NextStep::new(Actor::Operators(names), action).command(join))
}
