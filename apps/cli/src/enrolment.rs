//! Enrolment files (`card.toml`), which the owner of a node or client sends to the admins for the roster. Each is a
//! `roster.toml` with one entry and no secrets. It is unsigned, so the admins must confirm its keys with its owner.

pub mod card;

pub use card::{Applicant, Card};
use serde_json::{Value, json};
use std::path::Path;
use tally_cli_support::input;
use tally_cli_support::output::{UsageError, field};
use tally_domain::ClusterId;
use tally_domain::quorum::NodeAssignment;
use tally_domain::roster::{RosterClient, RosterNode};

/// The group of the client on a node's machine.
pub const OPERATOR_GROUP: &str = "node-operators";
pub const ADMIN_GROUP: &str = "policy-admins";

/// An enrolment file: one entry for the roster of a cluster.
pub struct Enrolment {
    pub cluster: ClusterId,
    pub entry: Entry,
}

/// The node or client to enrol.
pub enum Entry {
    Node(RosterNode),
    Client(RosterClient),
}

impl Enrolment {
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        Self::parse(&input::text(path)?, path)
    }

    fn parse(text: &str, path: &Path) -> anyhow::Result<Self> {
        let invalid = |why: &str| UsageError(format!("{} is not a valid enrolment file: {why}", path.display()));
        let roster =
            tally_policy::read_roster(text).map_err(|e| invalid(e.to_string().trim_start_matches("roster.toml:")))?;
        let tables: toml::Table = toml::from_str(text).unwrap_or_default();
        let entry = match (roster.nodes.as_slice(), roster.clients.as_slice(), tables.len()) {
            ([node], [], 2) if node.next_tls_spki_sha256.is_none() => Entry::Node(node.clone()),
            ([], [client], 2) if !client.groups.is_empty() => {
                return Err(invalid("it contains `groups`, which only the admins can assign, with --group").into());
            }
            ([], [client], 2) if client.tls_spki_sha256.len() == 1 => Entry::Client(client.clone()),
            _ => {
                return Err(invalid(
                    "it must contain `cluster`, one [[node]] or [[client]] with one TLS key, and nothing else",
                )
                .into());
            }
        };
        Ok(Self { cluster: roster.cluster, entry })
    }

    /// Formats the content of the enrolment file.
    pub fn text(&self) -> String {
        let note = "# Enrolment file for the roster. It contains no secrets. Confirm its keys with its owner before \
             you use it.";
        format!("{note}\ncluster = \"{}\"\n{}", self.cluster, self.entry.table())
    }
}

impl Entry {
    /// Formats the entry as a TOML table for `roster.toml`, preceded by an empty line.
    pub fn table(&self) -> String {
        match self {
            Self::Node(RosterNode { name, role, address, identity, tls_spki_sha256, .. }) => format!(
                "\n[[node]]\nname = \"{name}\"\nrole = \"{}\"\naddress = \"{address}\"\nidentity = \"{identity}\"\n\
                 tls_spki_sha256 = \"{tls_spki_sha256}\"\n",
                role.as_str()
            ),
            Self::Client(RosterClient { id, tenant, intent_key, tls_spki_sha256, .. }) => format!(
                "\n[[client]]\nid = \"{id}\"\ntenant = \"{tenant}\"\nintent_key = \"{intent_key}\"\n\
                 tls_spki_sha256 = {tls_spki_sha256:?}\n"
            ),
        }
    }

    /// Formats the values that the owner and the admins compare.
    pub fn lines(&self) -> Vec<String> {
        match self {
            Self::Node(node) => vec![
                format!("{} {} at {}", node.role.as_str(), node.name, node.address),
                field("identity", &node.identity),
                field("TLS key", &node.tls_spki_sha256),
                field("--accept-node", accept_node_value(node)),
            ],
            Self::Client(client) => vec![
                format!("client {} of tenant {}", client.id, client.tenant),
                field("intent key", &client.intent_key),
                field("TLS key", client.tls_spki_sha256.join(", ")),
            ],
        }
    }

    pub fn to_json(&self) -> Value {
        match self {
            Self::Node(node) => json!({
                "name": node.name, "role": node.role.as_str(), "address": node.address,
                "identity": node.identity.to_string(), "tls_spki_sha256": node.tls_spki_sha256, "accept_node": accept_node_value(node),
            }),
            Self::Client(client) => json!({
                "id": client.id, "tenant": client.tenant, "intent_key": client.intent_key.to_string(),
                "tls_spki_sha256": client.tls_spki_sha256,
            }),
        }
    }
}

/// Returns the value that the other operators pass to `tallyd --accept-node`.
fn accept_node_value(node: &RosterNode) -> String {
    let machine = Some((node.identity.clone(), node.tls_spki_sha256.clone(), node.role));
    NodeAssignment { node: node.name.clone(), machine }.to_string()
}
