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
    let outbound = node.outbound.missing_confinement().map(|missing| unconfined(node, "outbound", &missing));
    found.chain(outbound).chain(console_off(node)).collect()
}

fn console_off(node: &Node) -> Option<Finding> {
    node.health.measurements().is_console_off.then(|| {
        let message = format!("the console of {} is off, because its `key` is the node's own TLS key", node.name());
        let remedy = "give the console a key and a certificate of its own, and restart the node";
        Finding::warning(FindingKind::HelperDown, "console key", message, remedy)
    })
}

fn unconfined(node: &Node, process: &str, missing: &str) -> Finding {
    let message = format!("the {process} process of {} runs without {missing}", node.name());
    let remedy = "use a kernel and a system call filter that permit Landlock and seccomp (docs/operate/install.md)";
    Finding::warning(FindingKind::Unconfined, process, message, remedy)
}
