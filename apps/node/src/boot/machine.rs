//! Identifies the program, the HSM and the machine with which the node starts, for its `boot` entry.

use super::quote;
use crate::config::Config;
use anyhow::Context as _;
use aws_lc_rs::digest::{Context, SHA256};
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use tally_audit::event::BootMachine;
use tally_domain::dsse::Envelope;
use tally_domain::{Digest, EditionRule};
use tally_policy::Bundle;
use tally_ports::hsm::Hsm;

/// Opens the file that this process runs, even if an upgrade has since replaced it at its path.
const PROGRAM: &str = "/proc/self/exe";

/// Large enough that the system calls cost little beside the hashing.
const BUFFER_BYTES: usize = 256 * 1024;

/// Returns `None` under an edition whose nodes and auditors may be unable to read the description.
pub async fn describe(
    config: &Config,
    bundle: &Bundle,
    hsm: &dyn Hsm,
    boot_cert: &Envelope,
) -> anyhow::Result<Option<BootMachine>> {
    if bundle.edition().lacks(EditionRule::BootMachine) {
        return Ok(None);
    }
    let program = tokio::task::spawn_blocking(program_digest).await??;
    let quote = quote::take(config, bundle.edition(), boot_cert).await;
    let machine = BootMachine { program, hsm_serial: hsm.status().await.serial, hsm_level: config.hsm.level, quote };
    tracing::info!(program_sha256 = %machine.program, hsm_serial = machine.hsm_serial, "starting");
    Ok(Some(machine))
}

fn program_digest() -> anyhow::Result<Digest> {
    // A debug build is so large that hashing it is most of its start, so tests supply the digest.
    #[cfg(debug_assertions)]
    if let Ok(supplied) = std::env::var("TALLY_TEST_PROGRAM_SHA256") {
        let digest = hex::decode(supplied).ok().and_then(|bytes| Digest::from_slice(&bytes));
        return digest.context("TALLY_TEST_PROGRAM_SHA256 must be 64 hex digits");
    }
    hash_program()
        .with_context(|| format!("cannot read {PROGRAM} to log the program's digest; tallyd must be readable"))
}

fn hash_program() -> anyhow::Result<Digest> {
    let mut file = BufReader::with_capacity(BUFFER_BYTES, File::open(PROGRAM)?);
    let mut hash = Context::new(&SHA256);
    loop {
        let chunk = file.fill_buf()?;
        let length = chunk.len();
        if length == 0 {
            return Digest::from_slice(hash.finish().as_ref()).context("SHA-256 has another length");
        }
        hash.update(chunk);
        file.consume(length);
    }
}
