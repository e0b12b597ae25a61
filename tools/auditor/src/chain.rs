//! Verifies the chain of signed bundles in exported logs, each against its predecessor. The bundles are kept in the
//! state, and at most two are in memory.
//!
//! A *candidate* is an envelope from a log. Several candidates can have the same digest and different signatures.

use crate::database::Database;
use crate::log_file::Reader;
use crate::{AuditError, Observer, Phase};
use rusqlite::{OptionalExtension as _, params};
use tally_audit::event::{BundleEvent, EventBody};
use tally_audit_verify::verify::{StateError, decode_entry};
use tally_domain::Digest;
use tally_domain::activation::BundleVote;
use tally_policy::{AuditBundle, BundleVerifyError, SignedBundle};

/// How much of a log is searched between two reports of progress.
const PROGRESS_BYTES: u64 = 1024 * 1024;

/// The policy that the auditor trusts.
pub enum TrustedBundle {
    /// The cluster's first bundle, or any that has been active since. Other bundles are read from the logs.
    Signed(SignedBundle),
    /// The policy directory of a cluster that runs without signed bundles.
    Unsigned(Box<AuditBundle>),
}

impl std::fmt::Display for TrustedBundle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Signed(signed) => write!(f, "bundle version {}, {}", signed.header().version, signed.digest()),
            Self::Unsigned(bundle) => write!(f, "unsigned policy {}", bundle.digest()),
        }
    }
}

/// A bundle's digest, and the hash of the stored envelope that contains it.
#[derive(Clone, Copy)]
pub(crate) struct Stored {
    pub(crate) digest: Digest,
    pub(crate) hash: Digest,
}

/// Adds the bundles in the unread entries to the chain. Returns the first bundle, or a finding if the logs do not fit
/// the trusted bundle.
pub(crate) fn extend(
    db: &Database,
    trusted: SignedBundle,
    readers: Vec<Reader<'_>>,
    observer: &dyn Observer,
) -> Result<Result<Digest, String>, AuditError> {
    let header = trusted.header().clone();
    let bytes = trusted.to_bytes();
    let mut first = Stored { digest: trusted.digest(), hash: Digest::of(&bytes) };
    drop(trusted);
    store_envelope(db, first.hash, bytes)?;
    observer.begin(Phase::FindingBundles, readers.iter().map(Reader::remaining).sum());
    for reader in readers {
        find_candidates(db, reader, first.digest, observer)?;
    }
    let (saved_first, is_active): (Option<[u8; 32]>, bool) =
        db.0.query_row("SELECT first, is_trusted_active FROM audit", [], |row| row.try_into())?;
    // The logs may be older than the bundle, or belong to a forged branch.
    if header.previous.is_some() && !is_active {
        return Ok(Err(format!(
            "the given bundle, version {}, is never active in these logs; pass an earlier bundle, or export the logs \
             again",
            header.version
        )));
    }
    // Each bundle contains the digest of the one before it, so trusting a later bundle means trusting all earlier ones.
    let mut select = db.0.prepare("SELECT hash, previous FROM candidate WHERE digest = ?")?;
    let mut previous = header.previous.map(|digest| digest.0);
    while let Some(digest) = previous
        && let Some((hash, earlier)) = select.query_row([digest], |row| Ok((row.get(0)?, row.get(1)?))).optional()?
    {
        first = Stored { digest: Digest(digest), hash: Digest(hash) };
        previous = earlier;
    }
    let mut last = None;
    if saved_first != Some(first.digest.0) {
        match AuditBundle::load(read(db, first)?, None) {
            Ok(bundle) => last = Some(bundle),
            Err(error) => return Ok(Err(format!("the first bundle in the logs: {error}"))),
        }
        if saved_first.is_some() {
            observer.note("the logs now begin with an earlier bundle, so all entries are verified again");
        }
        db.clear_items()?;
        db.0.execute_batch("DELETE FROM bundle; UPDATE candidate SET is_checked = 0")?;
        db.0.execute("UPDATE audit SET first = ?", [first.digest.0])?;
        accept(db, first, true)?;
    }
    verify_candidates(db, last, observer)?;
    Ok(Ok(first.digest))
}

/// Stores the bundles in a log's entries. Skips unreadable ones, which verification reports.
fn find_candidates(
    db: &Database,
    mut reader: Reader<'_>,
    trusted: Digest,
    observer: &dyn Observer,
) -> Result<(), AuditError> {
    let mut reported = reader.remaining();
    while let Some(head) = reader.head()? {
        if head.is_bundle_event {
            let body = decode_entry(&reader.entry()?).map(|event| event.body);
            if let Ok(EventBody::Bundle(event)) = body
                && add_event(db, event)? == Some(trusted)
            {
                db.0.execute_batch("UPDATE audit SET is_trusted_active = 1")?;
            }
        } else {
            reader.skip()?;
        }
        if reported - reader.remaining() >= PROGRESS_BYTES || reader.remaining() == 0 {
            observer.advance(std::mem::replace(&mut reported, reader.remaining()) - reader.remaining());
        }
    }
    Ok(())
}

/// Stores an event's bundle, and returns the bundle that the event activates. The votes are verified later, with the
/// rest of the log.
fn add_event(db: &Database, event: BundleEvent) -> Result<Option<Digest>, AuditError> {
    match event {
        BundleEvent::Pinned { envelope } => add_candidate(db, envelope),
        BundleEvent::Activated { certificate, envelope } => {
            add_candidate(db, envelope)?;
            let vote = certificate.votes.first().and_then(|vote| BundleVote::from_bytes(vote.claimed()?.1).ok());
            Ok(vote.map(|vote| vote.bundle.digest))
        }
        BundleEvent::Seen { envelope, .. } | BundleEvent::Forked { envelope } => {
            add_candidate(db, envelope).map(|_| None)
        }
        BundleEvent::Ready { .. }
        | BundleEvent::Voted { .. }
        | BundleEvent::VotedInRound { .. }
        | BundleEvent::VotesAnnulled { .. }
        | BundleEvent::Vetoed { .. }
        | BundleEvent::MachineLeft { .. } => Ok(None),
    }
}

/// Returns the digest of the bundle, if it is well-formed.
fn add_candidate(db: &Database, bytes: Vec<u8>) -> Result<Option<Digest>, AuditError> {
    let hash = Digest::of(&bytes);
    let known = db.0.query_row("SELECT digest FROM candidate WHERE hash = ?", [hash.0], |row| row.get(0));
    if let Some(digest) = known.optional()? {
        return Ok(Some(Digest(digest)));
    }
    let parsed = SignedBundle::from_bytes(&bytes).map(|signed| (signed.digest(), signed.header().clone()));
    let Ok((digest, header)) = parsed else { return Ok(None) };
    let previous = header.previous.map(|digest| digest.0);
    let version = header.version.to_be_bytes();
    db.0.execute(
        "INSERT INTO candidate VALUES (?, ?, ?, ?, ?, 0)",
        params![hash.0, digest.0, previous, version, bytes.len() as i64],
    )?;
    store_envelope(db, hash, bytes)?;
    Ok(Some(digest))
}

fn store_envelope(db: &Database, hash: Digest, bytes: Vec<u8>) -> rusqlite::Result<()> {
    db.0.execute("INSERT OR IGNORE INTO envelope VALUES (?, ?)", params![hash.0, bytes]).map(drop)
}

/// Verifies each unchecked candidate whose predecessor is verified. One pass in the order of versions is enough,
/// because a successor has a higher version. `last` is a verified bundle that is already in memory.
fn verify_candidates(db: &Database, mut last: Option<AuditBundle>, observer: &dyn Observer) -> Result<(), AuditError> {
    const UNCHECKED: &str = "FROM candidate WHERE is_checked = 0 AND previous IS NOT NULL";
    let total: i64 = db.0.query_row(&format!("SELECT coalesce(sum(size), 0) {UNCHECKED}"), [], |row| row.get(0))?;
    observer.begin(Phase::VerifyingBundles, total.cast_unsigned());
    let mut select = db.0.prepare(&format!(
        "SELECT version, hash, digest, previous, size {UNCHECKED} AND (version, hash) > (?, ?) ORDER BY version, hash"
    ))?;
    let mut after = ([0_u8; 8], [0_u8; 32]);
    while let Some((version, hash, digest, previous, size)) =
        select.query_row(after, |row| <(_, _, _, _, u32)>::try_from(row)).optional()?
    {
        after = (version, hash);
        observer.advance(size.into());
        let candidate = Stored { digest: Digest(digest), hash: Digest(hash) };
        let Some((previous, _)) = verified(db, Digest(previous))? else { continue };
        db.0.execute("UPDATE candidate SET is_checked = 1 WHERE hash = ?", [hash])?;
        if verified(db, candidate.digest)?.is_some() {
            continue;
        }
        let in_memory = last.take().filter(|last| last.digest() == previous.digest);
        let predecessor = in_memory.map_or_else(|| load(db, previous, |signed| AuditBundle::load(signed, None)), Ok)?;
        last = Some(match AuditBundle::load(read(db, candidate)?, Some(&predecessor)) {
            Ok(successor) => {
                accept(db, candidate, successor.is_restrictive_change_of(&predecessor))?;
                successor
            }
            Err(_) => predecessor,
        });
    }
    Ok(())
}

fn accept(db: &Database, bundle: Stored, is_restrictive: bool) -> rusqlite::Result<()> {
    db.0.execute("INSERT INTO bundle VALUES (?, ?, ?)", params![bundle.digest.0, bundle.hash.0, is_restrictive])
        .map(drop)
}

/// Finds a bundle of the chain, and says whether it is a restrictive change.
pub(crate) fn verified(db: &Database, digest: Digest) -> rusqlite::Result<Option<(Stored, bool)>> {
    let mut select = db.0.prepare_cached("SELECT hash, is_restrictive FROM bundle WHERE digest = ?")?;
    select.query_row([digest.0], |row| Ok((Stored { digest, hash: Digest(row.get(0)?) }, row.get(1)?))).optional()
}

/// Loads a bundle of the chain.
pub(crate) fn load(
    db: &Database,
    bundle: Stored,
    parse: fn(SignedBundle) -> Result<AuditBundle, BundleVerifyError>,
) -> Result<AuditBundle, AuditError> {
    parse(read(db, bundle)?).ok().filter(|loaded| loaded.digest() == bundle.digest).ok_or(StateError::Damaged.into())
}

fn read(db: &Database, bundle: Stored) -> Result<SignedBundle, AuditError> {
    let bytes: Vec<u8> =
        db.0.query_row("SELECT bytes FROM envelope WHERE hash = ?", [bundle.hash.0], |row| row.get(0))?;
    SignedBundle::from_bytes(&bytes)
        .ok()
        .filter(|_| Digest::of(&bytes) == bundle.hash)
        .ok_or(StateError::Damaged.into())
}
