//! Checks whether a follower could take over. A fault is only reported: every replica starts as a follower, and an
//! owner can serve despite some of these faults.

use crate::boot::{check, startup_bundle, store};
use crate::config::Config;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tally_ports::hsm::Hsm;
use tally_store_replica::Replica;

/// The pause between checks, and the time that one may take. A silent replica is reported as quickly.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Checks once, and waits until the next check is due.
pub async fn check_and_wait(config: Config, replica: &Arc<Replica>, hsm: &dyn Hsm) {
    let checked = replica.clone();
    let mut check = std::pin::pin!(async {
        store::run_blocking(move || check_files(&config, &checked)).await??;
        hsm.status().await.fault.map_or(Ok(()), |fault| Err(anyhow::anyhow!("[hsm]: {fault}")))
    });

    // A check that hangs is not started again, because each would keep a thread.
    let outcome = loop {
        match tokio::time::timeout(CHECK_INTERVAL, &mut check).await {
            Ok(outcome) => break outcome,
            Err(_) => report(replica, Err(anyhow::anyhow!("a file, a directory or the HSM does not respond"))),
        }
    };
    report(replica, outcome);
    tokio::time::sleep(CHECK_INTERVAL).await;
}

fn report(replica: &Replica, outcome: anyhow::Result<()>) {
    replica.is_failing.store(outcome.is_err(), Ordering::Relaxed);
    if let Err(fault) = outcome {
        tracing::warn!(fault = format!("{fault:#}"), "this replica is not ready to take over");
    }
}

fn check_files(config: &Config, replica: &Replica) -> anyhow::Result<()> {
    super::settings::report(replica, config);
    replica.settings.database.check_login()?;
    let bundle = startup_bundle::find(config, &*replica.store)?.bundle;
    let certificates = check::check_certificates(config, Some(&bundle));
    certificates.into_iter().chain(check::check_sections(config, Some(&bundle))).collect()
}
