//! The operator's consent to membership changes. It is given with `tallyd --accept-node`, required before a vote, and
//! consumed by the activation.
//!
//! Each consent is stored under a topic, which names what changes: `node NAME` for one roster entry, or `voting` for
//! the fault tolerance. An operator declares a machine gone by consenting to its removal or replacement.

use crate::config::Config;
use crate::features::bundle::BundleContext;
use crate::state::consent;
use std::collections::BTreeSet;
use tally_domain::quorum::{Consent, NodeAssignment, consents};
use tally_domain::roster::Roster;
use tally_domain::{NodeName, Reason, Refusal};

/// Suffix of a consent that applies even if the old machine is still reachable.
const EVEN_IF_ALIVE: &str = " --even-if-alive";

fn node_topic(node: &NodeName) -> String {
    format!("node {node}")
}

/// The text of the operator's consent on a topic.
fn consent_text(config: &Config, topic: &str) -> Option<String> {
    consent::read(config, topic).map(|text| text.trim_end_matches(EVEN_IF_ALIVE).to_owned())
}

fn topic_and_text(change: &Consent) -> (String, String) {
    match change {
        Consent::NodeAssignment(assignment) => (node_topic(&assignment.node), assignment.to_string()),
        Consent::Voting(tolerance) => ("voting".into(), format!("{} {}", tolerance.faulty, tolerance.restored)),
    }
}

/// Records the operator's consent to a membership change, and returns a confirmation message. The node may be running.
///
/// # Errors
/// An error message for the operator.
pub fn accept_change(config: &Config, change: &Consent, even_if_alive: bool) -> anyhow::Result<String> {
    let (topic, text) = topic_and_text(change);
    consent::record(config, &topic, &format!("{text}{}", if even_if_alive { EVEN_IF_ALIVE } else { "" }))?;
    Ok(format!(
        "accepted for {} days: {text}\n{} will vote for a signed bundle that makes this change; no restart is needed. To undo this, run the same command with --withdraw",
        consent::VALID_DAYS,
        config.name
    ))
}

/// Withdraws a consent, and returns a confirmation message.
///
/// # Errors
/// An error message for the operator.
pub fn withdraw_change(config: &Config, change: &Consent) -> anyhow::Result<String> {
    let (topic, _) = topic_and_text(change);
    anyhow::ensure!(
        consent::withdraw(config, &topic)?,
        "there is no consent to withdraw for {topic}: either none was given, or a bundle has used it"
    );
    Ok(format!("withdrawn for {topic}; a vote that has already begun is still finished"))
}

/// Checks that the operator has consented to every part of a change.
///
/// # Errors
/// `NODE_NOT_ACCEPTED`.
pub fn check(ctx: &BundleContext, before: &Roster, after: &Roster) -> Result<(), Refusal> {
    for change in consents(before, after) {
        let (topic, wanted) = topic_and_text(&change);
        let detail = match consent_text(&ctx.config, &topic) {
            Some(text) if text == wanted => continue,
            Some(_) => format!("its operator has accepted a change for {topic} that differs from the bundle"),
            None => format!("its operator has accepted nothing for {topic}"),
        };
        return Err(Refusal::new(Reason::NodeNotAccepted).with("detail", detail));
    }
    Ok(())
}

/// Checks that the operator has declared a peer's machine gone. Without `--even-if-alive` the machine must also be
/// unreachable, which only guards against operator mistakes.
///
/// # Errors
/// `NODE_NOT_ACCEPTED`, `NODE_ALIVE`.
pub fn check_gone(ctx: &BundleContext, roster: &Roster, peer: &NodeName) -> Result<(), Refusal> {
    let text = consent::read(&ctx.config, &node_topic(peer)).unwrap_or_default();
    let assignment = text.trim_end_matches(EVEN_IF_ALIVE).parse::<NodeAssignment>();
    if peer == ctx.name() || !assignment.is_ok_and(|assignment| assignment.removes_machine(roster)) {
        let detail = format!("its operator has not accepted that {peer} is gone");
        return Err(Refusal::new(Reason::NodeNotAccepted).with("detail", detail));
    }
    let status = ctx.peers.status(peer);
    if (status.reachable || status.is_one_way()) && !text.ends_with(EVEN_IF_ALIVE) {
        return Err(Refusal::new(Reason::NodeAlive)
            .with("detail", format!("{peer} is still reachable; stop it, or consent with --even-if-alive")));
    }
    Ok(())
}

/// The peers that the operator has declared gone.
pub fn declared_gone(ctx: &BundleContext, roster: &Roster) -> BTreeSet<NodeName> {
    roster.nodes.iter().map(|n| n.name.clone()).filter(|peer| check_gone(ctx, roster, peer).is_ok()).collect()
}

/// Removes the consents to a change that a quorum has certified, so that they cannot be reused.
pub fn consume(ctx: &BundleContext, before: &Roster, after: &Roster) {
    for change in consents(before, after) {
        let (topic, _) = topic_and_text(&change);
        // If the operator declared a machine gone while this change, which keeps the machine, was being voted on, that
        // declaration is unused. Keep it for the bundle that removes the machine.
        let applies_to_next_change = matches!(&change, Consent::NodeAssignment(assignment)
            if !assignment.removes_machine(before) && check_gone(ctx, before, &assignment.node).is_ok());
        if !applies_to_next_change && let Err(error) = consent::withdraw(&ctx.config, &topic) {
            tracing::warn!(
                error = format!("{error:#}"),
                "cannot remove a used consent; it remains valid until it expires"
            );
        }
    }
}
