//! The steps with which the recording of every archive begins and ends.

use super::site::{Site, clock_from};
use crate::harness::admins::{self, ALICE, BOB, TestBundle};
use crate::harness::cluster::Cluster;
use crate::harness::processor::append;
use crate::harness::recorded::{Recording, replace};
use crate::harness::{released, stock};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::fs;
use tally_audit::event::EventBody;

/// How long the recorded bundle stays valid. It covers the recording and a test that continues it, on a busy machine.
/// A test with the real clock soon finds the bundle expired, as it will ever after.
const VALID_MS: u64 = 30 * 60_000;

const DAY_MS: u64 = 24 * 3_600_000;

/// The recorded releases from `first` on.
pub fn versions_since(first: &'static str) -> impl Iterator<Item = &'static str> {
    let recorded = released::VERSIONS.lines().skip_while(move |version| *version != first);
    assert!(recorded.clone().any(|version| version == released::newest()));
    recorded.inspect(|version| println!("opening the clients of {version}"))
}

/// Prepares a cluster of the newest release, with an unsigned policy.
pub fn prepare(recording: &Recording) -> Site {
    let site = Site::of_release(released::prepare_unsigned());
    recording.fix_addresses(&site.cluster);
    for node in &site.cluster.nodes {
        // Presignatures would be most of the archive, and of each test's work.
        append(&node.dir.join("node.toml"), "[signing]\npresignatures = 0\n");
    }
    site
}

/// Lets the release's `tally` pack and sign the first bundle, and pins it.
pub fn sign_bundle(site: &Site) {
    // The harness adds the admins and configures the nodes. Its own bundle is discarded, because current code packs it.
    let file = site.cluster.file("first.bundle");
    let draft = admins::sign_first(&site.cluster, VALID_MS);
    fs::write(site.cluster.file("policy/roster.toml"), &draft.files["roster.toml"]).unwrap();
    fs::remove_file(&file).unwrap();

    site.write_key("alice.key", [ALICE; 32]);
    site.write_key("bob.key", [BOB; 32]);
    let mut sign = site.command("tally policy sign policy --key alice.key --key bob.key --days 1 --out first.bundle");
    // The command takes only whole days, so the day begins in the past.
    let signed = sign.envs(clock_from(admins::now().0 + VALID_MS - DAY_MS)).output().unwrap();
    assert!(signed.status.success(), "{}", stock::output_text(&signed));

    let first = TestBundle::read(&file);
    assert_eq!(first.bundle.edition().number(), released::edition());
    for node in &site.cluster.nodes {
        replace(&node.dir.join("node.toml"), &draft.digest().to_string(), &first.digest().to_string());
    }
}

/// Stops the nodes. Their logs must show that only the release has run.
pub async fn stop(site: &mut Site) {
    let versions = site.logged(|event| match event {
        EventBody::Boot { version, .. } => Some(version),
        _ => None,
    });
    assert_eq!(BTreeSet::from_iter(versions.await), BTreeSet::from([released::newest().to_owned()]));
    site.stop();
}

pub fn pack(recording: &Recording, site: &Site, facts: &impl Serialize) {
    site.write("facts.json", &serde_json::to_string_pretty(facts).unwrap());
    recording.pack(&site.cluster, &["*.log", "*.sock", "*.reached", "*.url", "intents", "payouts-2", "reader"]);
}

pub fn unpack<Facts: DeserializeOwned>(recording: &Recording, version: &str) -> (Cluster, Facts) {
    let cluster = recording.unpack(version);
    let facts = serde_json::from_slice(&fs::read(cluster.file("facts.json")).unwrap()).unwrap();
    (cluster, facts)
}
