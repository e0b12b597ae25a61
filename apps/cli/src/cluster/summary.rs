//! What people read before they sign or confirm a cluster file.

use super::file::ClusterFile;
use crate::policy::{header_lines, printable, review_text};
use serde_json::{Value, json};
use tally_cli_support::output::{CommandOutput, field};
use tally_cli_support::pem::CertDetails;
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_policy_tools::Review;

impl ClusterFile {
    /// The coordinator's free text is quoted and comes first, so that it can neither imitate nor displace the members.
    pub fn summary(&self) -> anyhow::Result<Vec<String>> {
        let files = self.signed.files()?;
        let mut lines = Vec::new();
        for (path, bytes) in files.iter().filter(|(path, _)| *path != "roster.toml" && !path.starts_with("tests/")) {
            // A carriage return also ends a comment in Cedar.
            let text = String::from_utf8_lossy(bytes).replace('\t', "    ");
            lines.push(format!("--- {path}"));
            lines.extend(text.lines().flat_map(|line| line.split('\r')).map(|line| format!("  | {line}")));
        }
        lines.extend(review_text(&Review::of_draft(None, &self.bundle, &files)).lines().map(String::from));

        lines.push("--- members".into());
        lines.extend(header_lines(self.bundle.header()));
        for ca in self.ca.certificates.iter().filter_map(|der| CertDetails::parse(der)) {
            lines.push(field("CA", format!("key {}, {}", ca.spki_sha256, ca.subject)));
        }
        for node in &self.bundle.roster().nodes {
            lines.push(field(node.role.as_str(), format!("{} at {}", node.name, node.address)));
        }
        for client in &self.bundle.roster().clients {
            lines.push(field("client", format!("{} of {}, groups {:?}", client.id, client.tenant, client.groups)));
        }

        let admins = self.bundle.admins();
        let signers = self.signed.signers(admins)?;
        let state = |name: &str| if signers.contains(name) { "has signed" } else { "has not signed" };
        lines.extend(admins.names().into_iter().map(|name| field("admin", format!("{name} {}", state(name)))));
        lines.extend(admins.needed().map(|needed| field("admins needed", needed)));
        lines.push(format!("fingerprint {}", self.fingerprint()));
        Ok(lines.iter().map(|line| printable(line)).collect())
    }

    pub fn to_json(&self) -> anyhow::Result<Value> {
        Ok(json!({
            "cluster": self.bundle.header().cluster, "fingerprint": self.fingerprint().to_string(),
            "digest": self.signed.digest().to_string(), "summary": self.summary()?,
            "signed_by": self.signed.signers(self.bundle.admins())?, "missing": self.missing_signatures()?,
        }))
    }

    /// The summary, and the next step with the file at `path`.
    pub fn report(&self, path: &std::path::Path) -> anyhow::Result<CommandOutput> {
        let is_unsigned = self.signed.signers(self.bundle.admins())?.is_empty();
        let admin = if is_unsigned { Actor::Admin } else { Actor::AnotherAdmin };
        let step = match self.missing_signatures()? {
            0 => NextStep::new(Actor::You, "send the file to every member and the CA's holder, who join in one call")
                .command(format!("tally cluster join {} DIR", shell_quote(path))),
            _ => NextStep::new(admin, "read the members and rules, and sign")
                .command(format!("tally cluster sign {} DIR", shell_quote(path))),
        };
        Ok(CommandOutput::success(self.summary()?.join("\n"), self.to_json()?).next_steps([step]))
    }
}
