//! Reports this node's bans to its peers, which show them to operators. A node bans a peer only if it has itself
//! received an invalid message from that peer.
//!
//! A pending check is a record that a node stores before it verifies a peer's messages in threshold ECDSA, and deletes
//! afterwards. It reveals a verification that a crash interrupted.

pub mod state;

use crate::clock::now;
use crate::state::Core;
use crate::state::disk::commit;
use state::Bans;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{Digest, KeyName, NodeName};
use tally_ports::store::{BanRow, Write};
use tally_proto::v1;
use tally_signer::session::ban_batch;

/// Pause between attempts to store a ban. A restart before the write loses the ban, but a session leaves its pending
/// check on disk.
const WRITE_PAUSE: Duration = Duration::from_secs(5);

/// Maximum bans in one heartbeat. More than a few bans point to a common cause.
const REPORTED_MAX: usize = 64;

/// Returns this node's bans, for a heartbeat.
pub fn for_heartbeat(bans: &Bans) -> Vec<v1::ToldBan> {
    let out = |ban: BanRow| v1::ToldBan { key: ban.key.to_string(), node: ban.peer.to_string() };
    bans.all().into_iter().take(REPORTED_MAX).map(out).collect()
}

/// Parses the bans that a peer reports. They are only displayed, because no node may make others ban each other.
pub fn parse_reported(reported: &[v1::ToldBan]) -> Vec<(KeyName, NodeName)> {
    let read = |ban: &v1::ToldBan| Some((KeyName::parse(&ban.key).ok()?, NodeName::parse(&ban.node).ok()?));
    reported.iter().take(REPORTED_MAX).filter_map(read).collect()
}

/// Writes a ban whose first write has failed, and retries for as long as it takes. `check` is the pending check of its
/// session; signing with a presignature, which takes one call, has none.
pub async fn write_until_stored(ctx: Arc<Core>, ban: BanRow, check: Option<Digest>) {
    loop {
        let mut batch = ban_batch(ban.clone(), &ctx.boot, now());
        batch.writes.extend(check.map(|session| Write::CheckDone { session }));
        match commit(&ctx, batch).await {
            Ok(_) => return,
            Err(refusal) => {
                tracing::error!(key = %ban.key, peer = %ban.peer, %refusal, "the ban is in force, but it is not on the disk yet");
            }
        }
        tokio::time::sleep(WRITE_PAUSE).await;
    }
}
