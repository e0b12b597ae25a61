//! The cards of a release, and the calls with which its clients have stored and charged them.

mod agent;
mod backups;
mod forward;
mod import;
mod route;
mod stored;
mod ticket;

use super::site::Site;
use super::{RECORDING, unpack, versions};
use crate::harness::processor::{DOMAIN, TestProcessor};
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Serialize, Deserialize)]
pub struct Facts {
    tokens: stored::Tokens,
    /// The agent's response.
    forward: Value,
    ticket: ticket::Facts,
    /// A ticket that asks only for a saved card's CVV. Release 0.3.0 lacks this and the following fields.
    cvv_ticket: Option<ticket::Facts>,
    /// The Transaction Link ID of the cards in `tokens`.
    link_id: Option<String>,
    /// The import's file `OUT.runs`.
    import_runs: Option<String>,
}

pub fn prepare(site: &Site, processor: &TestProcessor) {
    route::prepare(&site.cluster, processor);
    agent::prepare(site);
    backups::prepare(site);
}

pub async fn record(site: &mut Site, processor: &TestProcessor) -> Facts {
    let import_runs = Some(import::record(site).await);
    let tokens = stored::record(site);
    let forward = forward::record(site, processor, &tokens[DOMAIN]).await;
    // A submission can be repeated for only four minutes, so it is recorded last and checked first.
    let [ticket, cvv_ticket] = ticket::record(site, processor).await;
    backups::record(site, &tokens).await;

    let link_id = Some(stored::LINK_ID.into());
    Facts { tokens, forward, ticket, cvv_ticket: Some(cvv_ticket), link_id, import_runs }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ticket_forward_and_import_of_a_release_are_not_carried_out_again() {
    let _alone = RECORDING.lock();
    for version in versions() {
        let (cluster, facts) = unpack(version);
        let processor = route::reconnect(&cluster).await;
        let mut site = Site::updated_at(cluster, facts.ended_at_ms);
        site.start().await;
        ticket::check(&site, &processor, &facts.cards.ticket, facts.cards.cvv_ticket.as_ref()).await;
        forward::check(&site, &processor, &facts.cards.tokens[DOMAIN], &facts.cards.forward).await;
        import::check(&site, facts.cards.import_runs.as_deref()).await;
        stored::check(&site, &facts.cards.tokens, facts.cards.link_id.as_deref());
        site.verify_logs().await;
        site.stop();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_machine_restores_whole_cards_from_the_backups_of_a_release() {
    let _alone = RECORDING.lock();
    for version in versions() {
        let (mut cluster, facts) = unpack(version);
        backups::restore_on_a_new_machine(&mut cluster).await;
        stored::check(&Site::updated(cluster), &facts.cards.tokens, facts.cards.link_id.as_deref());
    }
}
