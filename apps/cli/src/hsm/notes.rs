//! What both status commands say about the limits of a node's HSM. None of it affects the exit code.

use tally_cli_support::output::field;
use tally_client::NodeStatus;
use tally_domain::HsmLevel;

/// The fields are members of the node's JSON object.
#[derive(serde::Serialize)]
pub struct HsmNotes {
    hsm_level: Option<HsmLevel>,
    hsm_modifiable_keys: bool,
    hsm_warnings: Vec<String>,
}

impl HsmNotes {
    pub fn of(status: &NodeStatus) -> Self {
        let hsm_level = status.hsm_levels.get(&status.info.node).copied();
        let mut hsm_warnings = status.hsm_warnings.clone();
        if hsm_level == Some(HsmLevel::Shares) {
            hsm_warnings.push(format!("at the level shares, {} {}", status.info.node, HsmLevel::CANNOT_ERASE));
        }
        Self { hsm_level, hsm_modifiable_keys: status.hsm_modifiable_keys, hsm_warnings }
    }

    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.hsm_warnings.iter().map(|warning| field("HSM warning", warning))
    }
}
