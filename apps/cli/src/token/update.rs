//! `tally token update`: changes the details of a stored card.
//!
//! Its salt is never stored, so a second process cannot repeat the request. Making the same change again does no harm.

use super::details::{DetailsArgs, not_repeatable};
use super::{Common, render};
use crate::intents::IntentStore;
use serde_json::json;
use tally_cli_support::output::{CommandOutput, field};
use tally_client::cards::CardUpdate;
use tally_client::{Client, RequestParams};
use tally_domain::Subject;
use tally_domain::token::CardToken;
use tally_tokenization::Call;

/// `tally token update`
#[derive(Debug, clap::Args)]
#[command(mut_arg("request_id", |arg| arg.hide(true)))]
#[command(mut_group("card_details", |group| group.conflicts_with("request_id")))]
pub struct Update {
    /// The card token.
    token: CardToken,
    #[command(flatten)]
    common: Common,
    /// The subject (cardholder) that the card is stored with, if it has one.
    #[arg(long)]
    subject: Option<Subject>,
    /// Update the card only if it has this revision. Defaults to the current one, as `tally token show` reads it.
    #[arg(long, value_name = "N")]
    revision: Option<u32>,
    #[command(flatten)]
    details: DetailsArgs,
}

impl Update {
    pub async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let Common { domain, note, .. } = self.common;
        let details = self.details.read_changes()?;
        let revision = match self.revision {
            Some(revision) => revision,
            None => {
                let show = RequestParams::tokens(domain.clone(), "", Call::Show { token: self.token.clone() });
                client.card(&client.sign_intent(show.note(&note))?).await?.revision
            }
        };
        let update = CardUpdate::new(self.token.clone(), revision, self.subject, details)?;
        let prepared = store.prepare(client, update.params(domain.clone()).note(&note), None)?;
        let updated = client.update_card(&prepared.intent, &update).await;
        let updated = store.finish(&prepared, updated).map_err(not_repeatable)?;
        let fields = vec![field("token", &self.token), field("revision", updated.revision)];
        let document = json!({ "token": self.token.as_str(), "revision": updated.revision });
        Ok(render(&domain, &prepared.intent.request_id(), &updated.by, fields, document))
    }
}
