//! Keeps the progress of `tally reserves prove` in a file of JSON lines, so that a second run continues the first.
//!
//! Nothing in the file is trusted. A line that is cut off, or that answers another challenge, is ignored, which only
//! causes an address to be signed again.

use anyhow::Context as _;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use tally_chain_tools::reserves::{FILE_MAX_BYTES, Proof};
use tally_chains::reserves::Challenge;
use tally_cli_support::input;
use tally_client::{Profile, SignedIntent};

/// A line has a proof or a request, so the file can be larger than the proof file.
const JOURNAL_MAX_BYTES: u64 = 4 * FILE_MAX_BYTES as u64;

#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    Proof(Proof),
    /// The signed intent that is pending approval for an address, in hex. It is empty once that request has ended.
    Pending {
        address: String,
        intent: String,
    },
}

/// The proofs that are done, and the requests that are pending approval, by address.
pub struct Journal {
    path: PathBuf,
    proofs: BTreeMap<String, Proof>,
    pending: BTreeMap<String, String>,
}

impl Journal {
    /// Reads the file, or creates it, so that a folder that cannot be written is found before anything is signed.
    pub fn open(path: PathBuf, challenge: &Challenge) -> anyhow::Result<Self> {
        let mut journal = Self { path, proofs: BTreeMap::new(), pending: BTreeMap::new() };
        // This also ends a line that was cut off.
        journal.append("")?;
        for line in input::file(&journal.path, JOURNAL_MAX_BYTES)?.split(|byte| *byte == b'\n') {
            match serde_json::from_slice(line) {
                Ok(Line::Proof(proof)) if proof.check(challenge).is_err() => {}
                Ok(line) => journal.apply(line),
                Err(_) => {}
            }
        }
        Ok(journal)
    }

    pub fn proof(&self, address: &str) -> Option<&Proof> {
        self.proofs.get(address)
    }

    pub fn pending(&self, address: &str, profile: &Profile) -> Option<SignedIntent> {
        SignedIntent::from_bytes(&hex::decode(self.pending.get(address)?).ok()?, profile).ok()
    }

    pub fn add_proof(&mut self, proof: Proof) -> anyhow::Result<()> {
        self.add(Line::Proof(proof))
    }

    /// Stores the request that is pending approval for an address, or that there is none.
    pub fn set_pending(&mut self, address: &str, intent: Option<&SignedIntent>) -> anyhow::Result<()> {
        let intent = intent.map(|intent| hex::encode(intent.to_bytes())).unwrap_or_default();
        if self.pending.get(address).map_or("", String::as_str) == intent {
            return Ok(());
        }
        self.add(Line::Pending { address: address.into(), intent })
    }

    /// Deletes the file if it is no longer needed, or holds nothing.
    pub fn close(&self, is_complete: bool) {
        let is_blank = || input::read_prefix(&self.path, 4096).is_ok_and(|start| start.trim_ascii().is_empty());
        if is_complete || is_blank() {
            // A leftover file is harmless.
            let _ = std::fs::remove_file(&self.path);
        }
    }

    fn add(&mut self, line: Line) -> anyhow::Result<()> {
        self.append(&serde_json::to_string(&line)?)?;
        self.apply(line);
        Ok(())
    }

    fn apply(&mut self, line: Line) {
        match line {
            Line::Proof(proof) => drop(self.proofs.insert(proof.address().into(), proof)),
            Line::Pending { address, intent } => drop(self.pending.insert(address, intent)),
        }
    }

    fn append(&self, line: &str) -> anyhow::Result<()> {
        let file = std::fs::OpenOptions::new().append(true).create(true).open(&self.path);
        file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()))
            .with_context(|| format!("cannot write {}", self.path.display()))
    }
}
