//! The files of a release's `tally send` and `tally reconcile`, with the chain that they have worked on.

mod chain;
mod exchange;
mod reconciler;
mod sender;

use super::site::Site;
use super::{RECORDING, unpack, versions};
use crate::harness::anvil::{CHAIN, ERC20_ADDRESS};
use crate::harness::cluster::Cluster;
use crate::harness::processor::append;
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Serialize, Deserialize)]
pub struct Facts {
    sender: sender::Facts,
    /// The reconciler's last report.
    report: Value,
}

pub fn prepare(cluster: &Cluster) {
    let asset = format!("\n[[asset]]\nchain = \"eip155:{CHAIN}\"\n");
    let coin = format!("{asset}symbol = \"ETH\"\ndecimals = 18\n");
    let token = format!("{asset}symbol = \"USDC\"\ndecimals = 6\ncontract = \"{ERC20_ADDRESS}\"\n");
    append(&cluster.file("policy/assets.toml"), &(coin + &token));
}

pub async fn record(site: &Site) -> Facts {
    let anvil = chain::start(site).await;
    let sender = sender::record(site, &anvil).await;
    let report = reconciler::record(site);
    chain::save(site, &anvil).await;
    Facts { sender, report }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_payments_of_a_release_land_once_and_its_reconciler_continues() {
    // An installation of anvil must not use up the validity of the recorded intents.
    crate::harness::stock::anvil();
    if std::env::var_os("TALLY_RECORD").is_some() {
        super::record().await;
    }

    let _alone = RECORDING.lock();
    for version in versions() {
        let (cluster, facts) = unpack(version);
        let mut site = Site::updated_at(cluster, facts.ended_at_ms);
        let anvil = chain::load(&site, facts.ended_at_ms).await;
        site.start().await;
        let transactions = sender::check(&site, &anvil, &facts.payments.sender).await;
        reconciler::check(&site, &facts.payments.report, &transactions);
        site.verify_logs().await;
        site.stop();
    }
}
