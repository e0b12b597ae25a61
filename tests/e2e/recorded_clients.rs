//! The current programs continue the work that a release's clients have begun, and do none of it twice.
//!
//! `tests/compat/<version>/clients.tar.gz` holds a cluster, the files of its clients and an EVM chain, as that release's
//! programs left them. This command writes the newest release's archive, and then tests its payments:
//!
//! ```text
//! TALLY_RECORD=1 cargo xtask test recorded_clients::payments
//! ```
//!
//! Each module has a function `record`, which runs the release's programs, beside the checks of what they have left.

mod cards;
mod payments;
mod site;

use crate::harness::cluster::Cluster;
use crate::harness::processor::{TestProcessor, Tls, append};
use crate::harness::recorded::{PORT, Recording};
use crate::harness::{admins, released};
use serde::{Deserialize, Serialize};
use site::Site;

const RECORDING: Recording = Recording { archive: "clients.tar.gz", subnet: 78, port: PORT };

/// The releases that have none of these clients.
const EARLIER_RELEASES: [&str; 2] = ["0.1.0", "0.2.0"];

/// The validity of the recorded bundle. It covers the recording and a test that continues it, on a busy machine.
const VALID_MS: u64 = 30 * 60_000;

/// What the release's programs have answered. A field that is added later must be optional.
#[derive(Serialize, Deserialize)]
struct Facts {
    ended_at_ms: u64,
    cards: cards::Facts,
    payments: payments::Facts,
}

fn versions() -> impl Iterator<Item = &'static str> {
    let recorded = released::VERSIONS.lines().filter(|version| !EARLIER_RELEASES.contains(version));
    assert_eq!(recorded.clone().next_back(), Some(released::newest()));
    recorded.inspect(|version| println!("opening the clients of {version}"))
}

fn unpack(version: &str) -> (Cluster, Facts) {
    let cluster = RECORDING.unpack(version);
    let facts = serde_json::from_slice(&std::fs::read(cluster.file("facts.json")).unwrap()).unwrap();
    (cluster, facts)
}

async fn record() {
    let _alone = RECORDING.lock();
    let mut site = Site::of_release(released::prepare_unsigned());
    RECORDING.fix_addresses(&site.cluster);
    for node in &site.cluster.nodes {
        // Presignatures would be most of the archive, and of each test's work.
        append(&node.dir.join("node.toml"), "[signing]\npresignatures = 0\n");
    }
    let processor = TestProcessor::start(Tls::Modern).unwrap();
    cards::prepare(&site, &processor);
    payments::prepare(&site.cluster);
    admins::sign_first(&site.cluster, VALID_MS);
    site.start().await;

    let payments = payments::record(&site).await;
    let cards = cards::record(&mut site, &processor).await;
    site.stop();
    let facts = Facts { ended_at_ms: admins::now().0, cards, payments };
    site.write("facts.json", &serde_json::to_string_pretty(&facts).unwrap());
    RECORDING.pack(&site.cluster, &["*.log", "*.sock", "*.reached", "intents", "payouts-2", "reader"]);
}
