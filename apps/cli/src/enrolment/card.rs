//! What an enrolment file holds in addition to its roster entry, so that each person hands over only one file.

use super::{Enrolment, Entry};
use anyhow::{Context as _, bail};
use std::path::Path;
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_domain::ClusterId;
use tally_domain::dsse::VerifyingKey;
use tally_domain::roster::{RosterClient, RosterNode};

/// Starts each line of the attachment. It is a comment, because `tally` 0.4.0 refuses unknown fields.
const PREFIX: &str = "#> ";

/// A whole enrolment file.
pub struct Card {
    pub cluster: ClusterId,
    pub version: String,
    pub node: Option<Applicant<RosterNode>>,
    /// Beside a node, this is its operator's client.
    pub client: Option<Applicant<RosterClient>>,
    /// The admin has the client's name.
    pub admin_key: Option<VerifyingKey>,
}

/// A roster entry, and an unverified certificate signing request in PEM.
pub struct Applicant<T> {
    pub entry: T,
    pub csr: String,
}

/// The part of the file that follows the roster entry.
#[derive(serde::Serialize, serde::Deserialize)]
pub struct Attachment {
    pub version: String,
    pub csr: String,
    pub admin_key: Option<String>,
    /// The enrolment file of the operator's client.
    pub operator: Option<String>,
}

impl Attachment {
    pub fn text(&self) -> anyhow::Result<String> {
        Ok(toml::to_string(self)?.lines().flat_map(|line| [PREFIX, line, "\n"]).collect())
    }

    fn parse(text: &str) -> anyhow::Result<Self> {
        let lines: Vec<_> = text.lines().filter_map(|line| line.strip_prefix(PREFIX)).collect();
        toml::from_str(&lines.join("\n")).ok().context(
            "it has no signing request; its owner adds one with `tally node enrolment` or `tally client enrolment`",
        )
    }
}

impl Card {
    /// Reads an enrolment file, which must have an attachment.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let card = Self::parse(&input::text(path)?, path);
        Ok(card.map_err(|why| UsageError(format!("cannot use {}: {why:#}", path.display())))?)
    }

    fn parse(text: &str, path: &Path) -> anyhow::Result<Self> {
        let Enrolment { cluster, entry } = Enrolment::parse(text, path)?;
        let Attachment { version, csr, admin_key, operator } = Attachment::parse(text)?;
        let admin_key = admin_key.map(|key| VerifyingKey::parse(&key).context("invalid admin key")).transpose()?;

        let (node, client) = match (entry, operator, &admin_key) {
            (Entry::Client(entry), None, _) => (None, Some(Applicant { entry, csr })),
            (Entry::Node(entry), operator, None) => {
                let client = operator.map(|text| operator_client(&text, path, &cluster)).transpose()?;
                (Some(Applicant { entry, csr }), client)
            }
            _ => bail!("only a node's file can have an operator, and only a client's file an admin key"),
        };
        Ok(Self { cluster, version, node, client, admin_key })
    }

    /// The group of an operator's or admin's client.
    pub fn client_group(&self) -> Option<&'static str> {
        if self.node.is_some() {
            Some(super::OPERATOR_GROUP)
        } else {
            self.admin_key.as_ref().map(|_| super::ADMIN_GROUP)
        }
    }
}

fn operator_client(text: &str, path: &Path, cluster: &ClusterId) -> anyhow::Result<Applicant<RosterClient>> {
    let enrolment = Enrolment::parse(text, path)?;
    match enrolment.entry {
        Entry::Client(entry) if enrolment.cluster == *cluster => {
            Ok(Applicant { entry, csr: Attachment::parse(text)?.csr })
        }
        _ => bail!("its operator is not a client of the cluster `{cluster}`, which the file names for its node"),
    }
}
