//! Reads public checkpoints from an export and from the auditor's own files, and verifies their signatures.

use super::{VerifiedLog, WitnessCheck};
use crate::input;
use crate::output::{UsageError, error_chain};
use crate::proof::{self, INTENT_EXTENSION};
use anyhow::{Context as _, ensure};
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use tally_audit::origin::{IdentityFingerprint, PublicOrigin};
use tally_audit::witness::files::{
    COSIGNED_DIR, EXPECTED_EXTENSION, NOTE_EXTENSION, TIMESTAMP_EXTENSION, TIMESTAMPS_DIR,
};
use tally_audit::witness::{SIGNED_NOTE_MAX_BYTES, SignedNote, TIMESTAMP_MAX_BYTES, VerifierKey};
use tally_audit_verify::proof::{PROOF_MAX_BYTES, parse_proof};
use tally_audit_verify::timestamp;
use tally_audit_verify::witness::Witnessed;
use tally_domain::{Digest, UnixMillis};

/// A checkpoint that the auditor has obtained elsewhere. It is not yet verified.
pub(super) struct Supplied {
    pub(super) path: PathBuf,
    pub(super) origin: PublicOrigin,
    note: SignedNote,
}

/// A checkpoint that a log's machine has signed.
pub(super) struct Claim {
    pub(super) path: PathBuf,
    pub(super) origin: PublicOrigin,
    pub(super) size: u64,
    pub(super) root: Digest,
    pub(super) witnessed: Witnessed,
    pub(super) source: Source,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Cosigned,
    /// A time stamp that states this time. Its signature is not verified.
    Timestamp(UnixMillis),
    Supplied,
}

/// One piece of evidence about a log.
pub(super) enum Item {
    Claim(Box<Claim>),
    /// The log's size at the start of an export.
    Expected(u64),
    /// A finding about a file.
    Invalid(String),
}

impl Supplied {
    pub(super) fn is_of(&self, log: &VerifiedLog) -> bool {
        self.origin.fingerprint == IdentityFingerprint::of(&log.identity)
    }

    fn read(path: PathBuf) -> anyhow::Result<Self> {
        let text = proof::as_text(&input::file(&path, PROOF_MAX_BYTES as u64)?, &path)?;
        let parse = || {
            let text = format!("{}\n", text.trim());
            let is_proof = text.starts_with("c2sp.org/tlog-proof");
            let note = if is_proof { parse_proof(&text)?.checkpoint } else { SignedNote::parse(&text)? };
            anyhow::Ok((public_origin(&note)?, note))
        };
        let (origin, note) = parse().map_err(|error| UsageError(format!("{}: {error}", path.display())))?;
        Ok(Self { path, origin, note })
    }
}

/// Reads the files and directories of `--checkpoint`.
pub(super) fn read_supplied(paths: &[PathBuf]) -> anyhow::Result<Vec<Supplied>> {
    let mut all = Vec::new();
    for path in paths {
        let before = all.len();
        if path.is_dir() {
            for_each_file(path, |file| {
                if !matches!(extension(&file), EXPECTED_EXTENSION | TIMESTAMP_EXTENSION | INTENT_EXTENSION) {
                    all.push(Supplied::read(file)?);
                }
                Ok(())
            })?;
        } else {
            all.push(Supplied::read(path.clone())?);
        }
        ensure!(all.len() > before, UsageError(format!("{} contains no checkpoint or proof", path.display())));
    }
    Ok(all)
}

/// Visits all evidence about a log, one file at a time and in no particular order.
pub(super) fn for_each(check: &WitnessCheck, log: &VerifiedLog, mut visit: impl FnMut(Item)) -> anyhow::Result<()> {
    let claim = |path: &Path, note: &SignedNote, source| {
        let origin = public_origin(note)?;
        let checkpoint = note.verify(&VerifierKey::for_log(&origin.to_string(), &log.identity))?;
        let size = checkpoint.size;
        let root = checkpoint.root;
        let witnessed = check.policy.check(note)?;
        anyhow::Ok(Item::Claim(Box::new(Claim { path: path.to_owned(), origin, size, root, witnessed, source })))
    };
    let mut emit = |path: &Path, item: anyhow::Result<Item>| {
        visit(item.unwrap_or_else(|error| Item::Invalid(format!("{}: {}", path.display(), error_chain(&error)))));
    };
    for_each_file(&log.dir.join(COSIGNED_DIR), |path| {
        match extension(&path) {
            NOTE_EXTENSION => emit(&path, read_note(&path).and_then(|note| claim(&path, &note, Source::Cosigned))),
            EXPECTED_EXTENSION => emit(&path, expected_size(&path).map(Item::Expected)),
            _ => {}
        }
        Ok(())
    })?;
    for_each_file(&log.dir.join(TIMESTAMPS_DIR), |path| {
        if extension(&path) == TIMESTAMP_EXTENSION {
            emit(&path, read_timestamp(&path).and_then(|(note, time)| claim(&path, &note, Source::Timestamp(time))));
        }
        Ok(())
    })?;
    for Supplied { path, note, .. } in check.supplied.iter().filter(|supplied| supplied.is_of(log)) {
        emit(path, claim(path, note, Source::Supplied));
    }
    Ok(())
}

fn public_origin(note: &SignedNote) -> anyhow::Result<PublicOrigin> {
    let origin = PublicOrigin::parse(&note.unverified().origin);
    origin.context("this is not a node's public checkpoint, as in a proof or in an export's directory `cosigned`")
}

fn read_note(path: &Path) -> anyhow::Result<SignedNote> {
    Ok(SignedNote::parse(std::str::from_utf8(&input::file(path, SIGNED_NOTE_MAX_BYTES as u64)?)?)?)
}

fn read_timestamp(path: &Path) -> anyhow::Result<(SignedNote, UnixMillis)> {
    let note = read_note(&path.with_extension(NOTE_EXTENSION))?;
    let response = input::file(path, TIMESTAMP_MAX_BYTES as u64)?;
    let time = timestamp::stated_time(&response, note.to_string().as_bytes())?;
    Ok((note, time))
}

fn expected_size(path: &Path) -> anyhow::Result<u64> {
    path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()).context("the name is not a number of entries")
}

fn extension(path: &Path) -> &str {
    path.extension().and_then(OsStr::to_str).unwrap_or_default()
}

/// A missing directory counts as empty. Hidden files are skipped, because file managers and exports leave some.
fn for_each_file(dir: &Path, mut visit: impl FnMut(PathBuf) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let unreadable = |error: std::io::Error| UsageError(format!("cannot read {}: {error}", dir.display()));
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(unreadable)?,
    };
    for entry in entries {
        let entry = entry.map_err(unreadable)?;
        if entry.path().is_file() && !entry.file_name().as_encoded_bytes().starts_with(b".") {
            visit(entry.path())?;
        }
    }
    Ok(())
}
