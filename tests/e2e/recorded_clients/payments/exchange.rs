//! An exchange that is updated while it credits deposits, sweeps them and pays an approved withdrawal.
//!
//! It has its own archive, so that the tests of cards in the fast tier need not read its logs.

mod deposits;
mod outbox;
mod risk;
mod wallet;

use super::chain;
use crate::harness::recorded::{PORT, Recording};
use crate::harness::sinks::{Receiver, SECRET};
use crate::harness::{admins, stock};
use crate::recorded_clients::archive;
use crate::recorded_clients::site::Site;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const RECORDING: Recording = Recording { archive: "exchange.tar.gz", subnet: 78, port: PORT + 1 };

/// The first release that reports deposits, sweeps them and has a risk provider.
const FIRST_RELEASE: &str = "0.4.0";

/// What the release's programs have answered. A field that is added later must be optional.
#[derive(Serialize, Deserialize)]
struct Facts {
    ended_at_ms: u64,
    wallet: wallet::Wallet,
    requests: outbox::Requests,
    deposits: deposits::Facts,
    unsent_alert: Value,
}

async fn start_receiver(site: &Site) -> Receiver {
    let receiver = Receiver::start(None).await;
    for webhook in [deposits::WEBHOOK, risk::WEBHOOK] {
        site.write_secret(&format!("{webhook}.url"), &receiver.url(webhook));
    }
    receiver
}

async fn record() {
    let mut site = archive::prepare(&RECORDING);
    super::prepare(&site.cluster);
    wallet::prepare(&site);
    outbox::prepare(&site);
    deposits::prepare(&site);
    risk::prepare(&site);
    site.write_secret("webhook.secret", SECRET);
    archive::sign_bundle(&site);

    site.start().await;
    let anvil = chain::start(&site).await;
    let receiver = start_receiver(&site).await;

    // The work that is finished before the update.
    risk::record_history(&site);
    let wallet = wallet::Wallet::create(&site, &anvil).await;
    outbox::record_finished(&site, &anvil, &wallet).await;
    deposits::record_delivered(&site);

    // The work that the update interrupts.
    let requests = outbox::record_open(&site, &anvil, &wallet).await;
    let deposits = deposits::record_undelivered(&site, &anvil, &wallet, &receiver).await;
    let unsent_alert = risk::record(&site, &receiver).await;

    chain::save(&site, &anvil).await;
    archive::stop(&mut site).await;
    let facts = Facts { ended_at_ms: admins::now().0, wallet, requests, deposits, unsent_alert };
    archive::pack(&RECORDING, &site, &facts);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn updated_exchange_credits_and_pays_nothing_twice() {
    // An installation of anvil must not use up the validity of the recorded intents.
    stock::anvil();
    let _alone = RECORDING.lock();
    if std::env::var_os("TALLY_RECORD").is_some() {
        record().await;
    }

    for version in archive::versions_since(FIRST_RELEASE) {
        let (cluster, facts) = archive::unpack::<Facts>(&RECORDING, version);
        let mut site = Site::updated_at(cluster, facts.ended_at_ms);
        let anvil = chain::load(&site, facts.ended_at_ms).await;
        let receiver = start_receiver(&site).await;
        site.start().await;

        // A file stores its IDs, so only a client that has lost it depends on deriving the same ones. These checks
        // need the chain as it was recorded.
        deposits::check_rebuilt(&site, &facts.deposits);
        outbox::check_restored(&site, &facts.requests).await;

        let paid = outbox::check_continued(&site, &anvil, &facts.wallet, &facts.requests).await;
        deposits::check_continued(&site, &anvil, &receiver, &facts.deposits, &paid).await;
        deposits::check_new_deposit(&site, &anvil, &facts.wallet).await;
        risk::check(&site, &receiver, &facts.unsent_alert).await;

        site.verify_logs().await;
        site.stop();
    }
}
