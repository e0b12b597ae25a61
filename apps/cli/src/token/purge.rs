//! `tally token purge`: deletes a domain's expired card tokens, with one request for each batch.

use serde_json::json;
use tally_cli_support::output::{CommandOutput, Progress, field};
use tally_client::{Client, ClientError};
use tally_domain::{KeyName, Reason};

/// `tally token purge`
#[derive(Debug, clap::Args)]
pub struct Purge {
    /// The name of the token domain.
    #[arg(long, value_name = "DOMAIN")]
    domain: KeyName,
    /// Delete the tokens permanently. After an interruption, run the command again.
    #[arg(long)]
    yes: bool,
}

impl Purge {
    pub async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let Self { domain, yes } = self;
        let _progress = Progress::start(if yes { "deleting expired tokens" } else { "counting expired tokens" }, None);
        let mut batch = client.purge_tokens(&domain, None, !yes).await.map_err(explain_old_node)?;
        let mut expired = batch.expired;
        while let Some(after) = batch.next {
            batch = client.purge_tokens(&domain, Some(&after), !yes).await?;
            expired += batch.expired;
        }

        let deleted = if yes { expired } else { 0 };
        let mut lines = vec![field("domain", &domain), field("expired", expired), field("deleted", deleted)];
        if deleted < expired {
            lines.push("this was a dry run; add --yes to delete these tokens permanently".into());
        }
        let document = json!({ "domain": domain.as_str(), "dry_run": !yes, "expired": expired, "deleted": deleted });
        Ok(CommandOutput::success(lines.join("\n"), document))
    }
}

/// A node of 0.4.0 takes the request for the deletion of a subject.
fn explain_old_node(error: ClientError) -> anyhow::Error {
    if error.refused().is_some_and(|refused| refused.reason == Reason::Malformed) {
        return anyhow::anyhow!("the home node cannot purge tokens: update all nodes, and use a bundle of edition 5");
    }
    error.into()
}
