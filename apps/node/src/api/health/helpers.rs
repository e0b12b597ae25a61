//! Findings about the node's child processes. They are warnings, because the node signs without its helpers.

use crate::net::helper::{Role, State};
use crate::node::Node;
use tally_domain::health::{Finding, FindingKind};

pub fn findings(node: &Node) -> Vec<Finding> {
    let helpers = [(Role::Console, &node.helpers.console), (Role::Outgoing, &node.helpers.outgoing)];
    let found = helpers.into_iter().filter_map(|(role, helper)| match helper.state() {
        State::Unused | State::Starting => None,
        State::Running(_, confinement) => Some(unconfined(node, role.as_str(), confinement.missing()?)),
        State::Down => {
            let message = format!("the {} process of {} is not running", role.as_str(), node.name());
            let remedy = "see the node's log, and check that `tally-helper` of the same version is beside `tallyd`";
            Some(Finding::warning(FindingKind::HelperDown, role.as_str(), message, remedy))
        }
    });
    found.chain(node.outbound.missing_confinement().map(|missing| unconfined(node, "outbound", &missing))).collect()
}

fn unconfined(node: &Node, process: &str, missing: &str) -> Finding {
    let message = format!("the {process} process of {} runs without {missing}", node.name());
    let remedy = "use a kernel and a system call filter that permit Landlock and seccomp (docs/operate/install.md)";
    Finding::warning(FindingKind::Unconfined, process, message, remedy)
}
