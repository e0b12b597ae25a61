//! The first node's expiry mark, and three wrap calls: one is forgotten, one is a tombstone, and one is still whole.

use super::clock::Clock;
use super::{read, write};
use crate::harness::admins::{DAY_MS, now};
use crate::harness::cluster::Cluster;
use crate::harness::requests::{key, reason};
use crate::harness::states::{restart_ahead, wait_all_connected};
use crate::harness::vault::{home, wrap_request};
use tally_client::{RequestParams, SignedIntent};
use tally_domain::{Reason, UnixMillis};

/// The shortest `tombstone_expiry`, as a TOML value.
pub const PERIOD: &str = "\"2d\"";

/// An age at which a tombstone has expired.
pub const EXPIRED_MS: u64 = 3 * DAY_MS;

const FORGOTTEN: &str = "forgotten.intent";
const TOMBSTONE: &str = "tombstone.intent";
const WHOLE: &str = "whole.intent";

const KEK: &str = "vault";
const PLAINTEXT: &[u8] = b"wrapped once";

/// The cluster's first run is in the past, so that this call can expire although no clock ever runs ahead.
pub async fn record_old_call(cluster: &mut Cluster) {
    let clock = Clock::starting_at(now().minus(EXPIRED_MS));
    clock.start_nodes(cluster, &[0, 1, 2]).await;
    wait_all_connected(cluster).await;

    let client = cluster.at(0);
    let params = RequestParams::create_kek(key(KEK), home(0)).issued_at(clock.now());
    client.create_kek(&client.sign_intent(params).unwrap()).await.unwrap();
    wrap(cluster, FORGOTTEN, clock.now()).await;

    cluster.wait_for_backups(0, |backups| backups.missing_count == 0).await;
    (0..3).for_each(|i| cluster.stop(i));
}

pub async fn record_before_drop(cluster: &Cluster) {
    wrap(cluster, TOMBSTONE, now()).await;
}

pub async fn record_after_drop(cluster: &Cluster) {
    wait_for_mark(cluster, FORGOTTEN).await;
    wrap(cluster, WHOLE, now()).await;
    cluster.wait_for_backups(0, |backups| backups.missing_count == 0).await;
}

async fn wrap(cluster: &Cluster, file: &str, time: UnixMillis) {
    let client = cluster.at(0);
    let (params, plain) = wrap_request(&client, KEK, client.new_request_id().unwrap(), PLAINTEXT);
    let intent = client.sign_intent(params.issued_at(time)).unwrap();
    client.wrap(&intent, &plain).await.unwrap();
    write(cluster, file, intent.to_bytes());
}

fn intent(cluster: &Cluster, file: &str) -> SignedIntent {
    SignedIntent::from_bytes(&read(cluster, file), cluster.at(0).profile()).unwrap()
}

fn not_before_ms(cluster: &Cluster, file: &str) -> u64 {
    intent(cluster, file).intent().not_before.0
}

async fn wait_for_mark(cluster: &Cluster, file: &str) {
    let mark = not_before_ms(cluster, file);
    cluster.wait_for_archive(0, |status| status.expiry_mark_ms == Some(mark)).await;
}

async fn assert_replay_is_refused(cluster: &Cluster, file: &str, exact_reason: &str) {
    let client = cluster.at(0);
    let intent = intent(cluster, file);
    let (_, plain) = wrap_request(&client, KEK, intent.request_id(), PLAINTEXT);
    let error = client.wrap(&intent, &plain).await.map(drop).unwrap_err();
    assert_eq!(error.refused().map(|refused| refused.exact_reason()), Some(exact_reason), "{file}: {error:?}");
}

pub async fn forgotten_intent_is_refused(cluster: &Cluster) {
    let status = cluster.archive_status(0).await;
    assert_eq!(status.expiry_mark_ms, Some(not_before_ms(cluster, FORGOTTEN)));
    assert_eq!(status.oldest_expirable_ms, Some(not_before_ms(cluster, TOMBSTONE)));

    let id = intent(cluster, FORGOTTEN).request_id();
    assert_eq!(reason(cluster.at(0).request(id).await), Reason::RequestNotFound);
    assert_replay_is_refused(cluster, FORGOTTEN, "REQUEST_FORGOTTEN").await;
    assert_replay_is_refused(cluster, TOMBSTONE, "ALREADY_SIGNED").await;
}

/// Restarts the nodes after the period. Only what the release has stored tells them that these calls may expire. The
/// first node must have dropped all recorded entries.
pub async fn later_calls_expire(cluster: &mut Cluster) {
    restart_ahead(cluster, EXPIRED_MS).await;
    wait_for_mark(cluster, WHOLE).await;
    for file in [FORGOTTEN, TOMBSTONE, WHOLE] {
        assert_replay_is_refused(cluster, file, "REQUEST_FORGOTTEN").await;
    }
}
