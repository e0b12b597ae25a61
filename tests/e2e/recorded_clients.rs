//! The current programs continue the work that a release's clients have begun, and do none of it twice.
//!
//! `tests/compat/<version>/clients.tar.gz` holds a cluster, the files of its clients and an EVM chain, as that release's
//! programs left them. `exchange.tar.gz` holds the same for an exchange. This command writes the newest release's
//! archives, and then tests their payments:
//!
//! ```text
//! TALLY_RECORD=1 cargo xtask test recorded_clients::payments
//! ```
//!
//! Each module has a function `record`, which runs the release's programs, beside the checks of what they have left.

mod archive;
mod cards;
mod payments;
mod site;

use crate::harness::admins;
use crate::harness::cluster::Cluster;
use crate::harness::processor::{TestProcessor, Tls};
use crate::harness::recorded::{PORT, Recording};
use serde::{Deserialize, Serialize};

const RECORDING: Recording = Recording { archive: "clients.tar.gz", subnet: 78, port: PORT };

/// The first release that has these clients.
const FIRST_RELEASE: &str = "0.3.0";

/// What the release's programs have answered. A field that is added later must be optional.
#[derive(Serialize, Deserialize)]
struct Facts {
    ended_at_ms: u64,
    cards: cards::Facts,
    payments: payments::Facts,
}

fn versions() -> impl Iterator<Item = &'static str> {
    archive::versions_since(FIRST_RELEASE)
}

fn unpack(version: &str) -> (Cluster, Facts) {
    archive::unpack(&RECORDING, version)
}

async fn record() {
    let _alone = RECORDING.lock();
    let mut site = archive::prepare(&RECORDING);
    let processor = TestProcessor::start(Tls::Modern).unwrap();
    cards::prepare(&site, &processor);
    payments::prepare(&site.cluster);
    archive::sign_bundle(&site);
    site.start().await;

    let payments = payments::record(&site).await;
    let cards = cards::record(&mut site, &processor).await;

    archive::stop(&mut site).await;
    archive::pack(&RECORDING, &site, &Facts { ended_at_ms: admins::now().0, cards, payments });
}
