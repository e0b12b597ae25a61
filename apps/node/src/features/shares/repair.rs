//! The operator's consent to a repair. Without it, a machine could obtain a second share by claiming to have lost its
//! own.

use crate::config::Config;
use crate::state::consent;
use tally_domain::{KeyName, NodeName, Reason, Refusal};

fn consent_topic(key: Option<&KeyName>, node: &NodeName) -> String {
    format!("repair {} {node}", key.map_or("*", KeyName::as_str))
}

/// Allows this node to contribute its share to a repair of `node`'s share of one key, or of every key. Returns a
/// message for the operator.
///
/// # Errors
/// A message for the operator.
pub fn accept_repair(config: &Config, key: Option<&KeyName>, node: &NodeName) -> anyhow::Result<String> {
    anyhow::ensure!(
        *node != config.name,
        "{node} cannot consent to its own repair: the operators of the other nodes that hold shares must run this \
         command"
    );
    consent::record(config, &consent_topic(key, node), "")?;
    let scope = key.map_or_else(|| "every key".into(), |key| format!("key {key}, once"));
    Ok(format!(
        "for the next {} days, {} will help to repair {node}'s share of {scope}",
        consent::VALID_DAYS,
        config.name
    ))
}

/// Withdraws the consent given by [`accept_repair`].
///
/// # Errors
/// A message for the operator.
pub fn withdraw_repair(config: &Config, key: Option<&KeyName>, node: &NodeName) -> anyhow::Result<String> {
    let consent_topic = consent_topic(key, node);
    Ok(format!(
        "{consent_topic}: {}",
        if consent::withdraw(config, &consent_topic)? { "withdrawn" } else { "was not accepted" }
    ))
}

pub fn check_accepted(config: &Config, key: &KeyName, node: &NodeName) -> Result<(), Refusal> {
    let is_given = [Some(key), None].into_iter().any(|key| consent::read(config, &consent_topic(key, node)).is_some());
    if is_given { Ok(()) } else { Err(Refusal::new(Reason::RepairNotAccepted).with("repaired", node.as_str())) }
}
