//! A bundle with every kind of file, and its scheduled renewal.

use super::clock::Clock;
use super::record::command;
use super::released_bundles::{self, ADMINS};
use super::{append, assert_prints, ceremony, console, expiry, limits, read};
use crate::harness::admins::{self, TestBundle, admin, now, wait_active};
use crate::harness::approvers::poll_request;
use crate::harness::cluster::Cluster;
use crate::harness::states::{restart_ahead, wait_all_connected, wait_for_clock};
use tally_client::Client;
use tally_domain::UnixMillis;
use tally_policy::SignedBundle;

const RULES: &str = r#"
@id("imports-and-trials")
permit (principal in Group::"operators",
        action in [Action::"import_key", Action::"import_hsm_key", Action::"sign_trial"], resource);

@id("service-tokens")
permit (principal in Group::"payouts", action == Action::"sign_jwt", resource)
when { context.jwt.iss == "https://auth.example.com" };
"#;

/// The files that are taken from `policy/examples`: the example's name, and the file's. Equal names are concatenated.
const EXAMPLE_FILES: [(&str, &str); 5] = [
    ("vault", "abi/erc4626.json"),
    ("vault", "contracts.toml"),
    ("exchange", "contracts.toml"),
    ("exchange", "wallets.toml"),
    ("cards", "recipients.toml"),
];

/// No node has this processor, so nothing is ever sent.
const ROUTES: &str = r#"[[route]]
name = "save"
domain = "cards"
processor = "test"
url = "https://processor.example/cards"
body = "routes/save.json"
response = { id = "/id" }
"#;

pub fn sign_first(cluster: &Cluster) {
    append(cluster, "policy/policy.cedar", RULES);
    limits::add_to_first_bundle(cluster);
    released_bundles::sign_first(cluster, expiry::EXPIRED_MS);
}

/// Activates `2.bundle`, which adds the files that the first bundle lacks.
pub async fn record_every_file(cluster: &Cluster) {
    let mut files = TestBundle::read(&cluster.file("first.bundle")).files;
    for (example, file) in EXAMPLE_FILES {
        let path = tally_checkout::path("policy/examples").join(example).join(file);
        files.entry(file.into()).or_default().extend(std::fs::read(path).unwrap());
    }
    let provider = admin(77).verifying_key();
    for (file, text) in [
        ("assets.toml", limits::FINER_ASSET),
        ("bundle.toml", "max_validity = '90d'\n"),
        ("ceremonies.toml", &ceremony::bundle_entry(cluster)),
        ("console.toml", &console::bundle_file()),
        ("networks.toml", "[[key]]\nname = 'cold'\nnetwork = 'eip155:1'\n"),
        ("routes.toml", ROUTES),
        ("routes/save.json", r#"{ "number": "{{card.number}}" }"#),
        (
            "sources.toml",
            &format!("[[provider]]\nname = 'risk'\nkeys = ['{provider}']\nmodels = ['a']\nmax_score = 9\n"),
        ),
    ] {
        files.entry(file.into()).or_default().extend(text.bytes());
    }

    let second = released_bundles::sign(cluster, &files, 2, 0, &format!("--transcript transcript {ADMINS}"));
    admins::propose(&cluster.at(0), &second).await.unwrap();
    for i in 0..3 {
        wait_active(cluster, i, &second).await;
    }
}

pub async fn schedule_renewal(cluster: &Cluster) {
    command(cluster, &format!("tally policy renew 3.bundle --start 1m {ADMINS}"));
    wait_for_state(cluster, 3, "scheduled").await;
}

/// The renewal starts just after the nodes have stopped. No later test then has to run their clocks ahead of its own.
pub async fn stop_before_renewal(cluster: &mut Cluster) {
    (0..3).for_each(|i| cluster.stop(i));
    assert!(now() < renewal_start(cluster), "the nodes may have activated the renewal; record again");
    wait_for_clock(renewal_start(cluster)).await;
}

fn envelope(cluster: &Cluster, file: &str) -> SignedBundle {
    SignedBundle::from_bytes(&read(cluster, file)).unwrap()
}

fn renewal_start(cluster: &Cluster) -> UnixMillis {
    start_of(cluster, "3.bundle")
}

/// The start of a bundle's validity period.
pub fn start_of(cluster: &Cluster, file: &str) -> UnixMillis {
    envelope(cluster, file).header().validity.unwrap().not_before
}

async fn wait_for_state(cluster: &Cluster, version: u64, wanted: &str) {
    for i in 0..3 {
        let has_state = async |c: Client| {
            let history = c.policy_history().await.ok()?;
            history.into_iter().find(|bundle| bundle.name.version == version && bundle.state == wanted)
        };
        poll_request(cluster, i, &format!("version {version} is {wanted}"), has_state).await;
    }
}

/// A clock that continues where the recording has ended.
pub fn end_of_recording(cluster: &Cluster) -> Clock {
    Clock::starting_at(renewal_start(cluster))
}

/// Starts the nodes with their clocks at the renewal's start, because it may have expired by today.
pub async fn scheduled_renewal_starts(cluster: &mut Cluster) {
    end_of_recording(cluster).start_nodes(cluster, &[0, 1, 2]).await;
    wait_for_state(cluster, 3, "active").await;
}

/// Restarts the nodes with this machine's clock, and renews the bundle with all of its files.
pub async fn renew_today(cluster: &mut Cluster) {
    restart_ahead(cluster, 0).await;
    assert_prints(cluster, 0, &format!("tally policy renew 4.bundle {ADMINS}"), "ACTIVE version 4");
    wait_for_state(cluster, 4, "active").await;
    wait_all_connected(cluster).await;
    let [recorded, renewed] = ["2.bundle", "4.bundle"].map(|file| envelope(cluster, file).files().unwrap());
    assert_eq!(renewed, tally_policy_tools::renewal::files(recorded, 4).unwrap());
}
