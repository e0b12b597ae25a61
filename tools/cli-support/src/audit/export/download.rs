//! Downloads the entries that one exported log lacks.

use crate::output::Progress;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tally_archive_tools::export::{Exported, LogExport};
use tally_client::{Client, ClientError, Exit};
use tally_domain::NodeName;

/// The wait for the next entries. One entry can have 17 MiB, and the node may first read it from its archive.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// The pauses before an interrupted download continues. They start again whenever entries arrive, so a download of many
/// hours survives any number of short interruptions.
const RETRY_PAUSES: [Duration; 3] = [Duration::from_millis(100), Duration::from_millis(500), Duration::from_secs(2)];

/// Extends `export` to the checkpoint in `note`.
pub async fn extend(client: &Client, node: &NodeName, mut export: LogExport, note: &str) -> anyhow::Result<Exported> {
    let size = export.check_extends(note)?;
    export.resume(size)?;
    let resumed = export.next_entry() > export.committed();
    download(client, node, &mut export, size).await?;
    // The entries of an interrupted run may be damaged, so they are no evidence against the node.
    if resumed && !export.matches(note) {
        export.resume(0)?;
        download(client, node, &mut export, size).await?;
    }
    let _progress = Progress::start(&format!("saving the log of {node}"), None);
    Ok(export.commit(note)?)
}

async fn download(client: &Client, node: &NodeName, export: &mut LogExport, size: u64) -> anyhow::Result<()> {
    let missing = size.saturating_sub(export.next_entry());
    let (_progress, done) = Progress::counted(&format!("exporting {missing} entries of {node}"), missing);
    let mut pauses = RETRY_PAUSES.into_iter();
    loop {
        let start = export.next_entry();
        let push = |entry: Vec<u8>| {
            done.fetch_add(1, Ordering::Relaxed);
            export.push(&entry).map_err(anyhow::Error::from)
        };
        let Err(error) = client.read_log_range(start..size, CHUNK_TIMEOUT, push).await else { return Ok(()) };
        let advanced = export.next_entry() > start;
        if advanced {
            pauses = RETRY_PAUSES.into_iter();
        }
        // A stream that is cut can end with almost any status. If the cause is permanent, the next call shows that.
        let may_pass = error.downcast_ref::<ClientError>().is_some_and(|it| advanced || it.exit() == Exit::Unavailable);
        match pauses.next().filter(|_| may_pass) {
            Some(pause) => tokio::time::sleep(pause).await,
            None => return Err(error),
        }
    }
}
