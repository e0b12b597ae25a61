//! The cards of a release, and the calls with which its clients have stored and charged them.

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
}

pub fn prepare(site: &Site, processor: &TestProcessor) {
    route::prepare(&site.cluster, processor);
    backups::prepare(site);
}

pub async fn record(site: &mut Site, processor: &TestProcessor) -> Facts {
    import::record(site).await;
    let tokens = stored::record(site);
    let forward = forward::record(site, processor, &tokens[DOMAIN]).await;
    // A submission can be repeated for only four minutes, so it is recorded last and checked first.
    let ticket = ticket::record(site, processor).await;
    backups::record(site, &tokens).await;
    Facts { tokens, forward, ticket }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ticket_forward_and_import_of_a_release_are_not_carried_out_again() {
    let _alone = RECORDING.lock();
    for version in versions() {
        let (cluster, facts) = unpack(version);
        let processor = route::reconnect(&cluster).await;
        let mut site = Site::updated_at(cluster, facts.ended_at_ms);
        site.start().await;
        ticket::check(&site, &processor, &facts.cards.ticket).await;
        forward::check(&site, &processor, &facts.cards.tokens[DOMAIN], &facts.cards.forward).await;
        import::check(&site).await;
        stored::check(&site, &facts.cards.tokens);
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
        stored::check(&Site::updated(cluster), &facts.cards.tokens);
    }
}
