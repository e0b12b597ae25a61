//! Archives with small segments and a retention of seconds.

use super::cluster::Cluster;
use super::requests::key;
use super::wait::wait_for;
use futures_util::future::join_all;
use std::path::PathBuf;
use tally_client::{ArchiveInfo, RequestParams};

/// The number of entries in the segments of tests.
pub const SEGMENT: u64 = 256;

impl Cluster {
    /// The `dir` of the archive of node `i`.
    pub fn archive_dir(&self, i: usize) -> PathBuf {
        self.file(&format!("archive-{}", i + 1))
    }

    /// Sets `[archive]` for node `i`, from its next start on. The recipient is `archive.pem`, which any two of
    /// `archive.part-1` to `archive.part-3` unlock.
    pub fn enable_archive(&self, i: usize, retention: Option<&str>) {
        std::fs::create_dir_all(self.archive_dir(i)).unwrap();
        if !self.file("archive.pem").exists() {
            let parts = [1, 2, 3].map(|part| format!("--part archive.part-{part}")).join(" ");
            let keygen =
                format!("tally-recover keygen --development --node node-1 --out archive.pem --needed 2 {parts}");
            self.run_json(0, &keygen);
        }
        self.set_archive(i, "dir", Some(&format!("\"../archive-{}\"", i + 1)));
        self.set_archive(i, "recipients", Some("[\"../archive.pem\"]"));
        self.set_archive(i, "segment_entries", Some(&SEGMENT.to_string()));
        self.set_archive(i, "interval", Some("\"1s\""));
        self.set_archive(i, "retention", retention.map(|retention| format!("\"{retention}\"")).as_deref());
    }

    /// Sets one setting of `[archive]` to a TOML value, or removes it. An empty name removes the section.
    pub fn set_archive(&self, i: usize, name: &str, value: Option<&str>) {
        let file = self.nodes[i].dir.join("node.toml");
        let start = format!("archive.{name}");
        let text = std::fs::read_to_string(&file).unwrap();
        let others: String = text.split_inclusive('\n').filter(|line| !line.starts_with(&start)).collect();
        std::fs::write(file, value.map(|value| format!("{start} = {value}\n")).unwrap_or_default() + &others).unwrap();
    }

    /// Makes the archive of node `i` unreachable.
    pub fn unmount_archive(&self, i: usize) {
        std::fs::rename(self.archive_dir(i), self.archive_dir(i).with_extension("away")).unwrap();
    }

    /// Undoes [`Self::unmount_archive`].
    pub fn mount_archive(&self, i: usize) {
        std::fs::rename(self.archive_dir(i).with_extension("away"), self.archive_dir(i)).unwrap();
    }

    pub async fn archive_status(&self, i: usize) -> ArchiveInfo {
        self.at(i).archive(None).await.unwrap()
    }

    /// Waits until the archive status of node `i` satisfies `wanted`.
    pub async fn wait_for_archive(&self, i: usize, wanted: impl Fn(&ArchiveInfo) -> bool) -> ArchiveInfo {
        let client = self.at(i);
        let mut last = String::new();
        wait_for(&format!("node {i} reports the expected archive status"), async || {
            let status = client.archive(None).await;
            // The output of a failed test then ends with the status that did not fit.
            let text = format!("{status:?}");
            if text != last {
                println!("archive of node {i}: {text}");
                last = text;
            }
            status.ok().filter(&wanted)
        })
        .await
    }

    /// Adds at least `entries` entries to the log of signer `i` alone, by requests that the policy denies.
    pub async fn fill_log(&self, i: usize, entries: u64) {
        let auditor = self.at(i);
        let client = self.client_at("reader", i);
        let log_size = async || auditor.archive(None).await.unwrap().log_size;
        let deny = async |_| {
            let spec = super::requests::in_hsm_of(i, tally_domain::HsmScheme::Ed25519, tally_domain::Purpose::Message);
            let intent = client.sign_intent(RequestParams::create_hsm_key(key("filler"), &spec)).unwrap();
            client.create_key(&intent).await.unwrap_err()
        };
        let mut size = log_size().await;
        let wanted = size + entries;
        while size < wanted {
            let errors = join_all((0..(wanted - size).div_ceil(2).min(8)).map(deny)).await;
            let before = std::mem::replace(&mut size, log_size().await);
            assert!(before < size, "node {i} logs nothing: {errors:?}");
        }
    }

    /// Fills the current segment of node `i`, and returns its end.
    pub async fn fill_segment(&self, i: usize) -> u64 {
        let size = self.archive_status(i).await.log_size;
        let end = size.next_multiple_of(SEGMENT);
        // An event sink keeps the last few entries on the node.
        self.fill_log(i, end - size + 4).await;
        end
    }

    /// Waits until the archive of node `i` has everything that was logged before this call. Returns how much it has.
    pub async fn archive_log(&self, i: usize) -> u64 {
        let size = self.archive_status(i).await.log_size;
        self.wait_for_archive(i, |status| status.archived_entries >= size).await.archived_entries
    }

    /// Makes node `i` drop everything that was logged before this call. Returns the first entry that it still has.
    pub async fn drop_log(&self, i: usize) -> u64 {
        let end = self.fill_segment(i).await;
        self.wait_for_archive(i, |status| status.dropped_entries >= end).await.dropped_entries
    }
}
