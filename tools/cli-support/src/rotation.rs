//! Waits for the key rotations of a token domain.
//!
//! Shredding is a rotation of all the domain's keys, followed by the destruction of their old versions. `doomed_keys`
//! counts the keys that the HSM has yet to destroy.

use crate::output::Progress;
use std::time::{Duration, Instant};
use tally_client::{Client, DomainInfo};
use tally_domain::KeyName;

/// Timeout for a rotation, including any shredding. A million cards take several minutes.
const SHRED_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The polling interval for the progress of a rotation.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits until all of the domain's rotations have finished and, with `shred`, its old keys are destroyed.
pub async fn wait_for_rotations(client: &Client, name: &KeyName, shred: bool) -> anyhow::Result<DomainInfo> {
    let start_time = Instant::now();
    let progress = Progress::start(&format!("rotating {name}"), None);
    loop {
        let domain = client.domain(name).await?;
        let rotating = domain.rotations.iter().any(|rotation| rotation.state != "finished");
        let has_old_keys = shred && (domain.doomed_keys > 0 || domain.keys.iter().any(|key| key.state == "previous"));
        if !rotating && !has_old_keys {
            drop(progress);
            return Ok(domain);
        }
        let paused = domain.rotations.iter().any(|rotation| rotation.state == "paused");
        if paused || start_time.elapsed() > SHRED_TIMEOUT {
            let how = if paused { "is paused" } else { "takes longer than an hour" };
            anyhow::bail!("the rotation of {name} {how}; see `tally domain show {name}`");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
