//! Reads from an exported log the values that its evidence is compared with.

use super::{Restore, VerifiedLog};
use anyhow::{Context as _, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufReader, Read};
use tally_audit::event::ENTRY_MAX_BYTES;
use tally_audit::export::ENTRIES_FILE;
use tally_audit::merkle::leaf_hash;
use tally_audit::{Event, Frontier};
use tally_domain::{Digest, UnixMillis};

/// Large enough that system calls cost little beside hashing.
const BUFFER_BYTES: usize = 256 * 1024;

pub(super) struct Query {
    /// The sizes whose roots are needed.
    pub(super) sizes: BTreeSet<u64>,
    /// The first entry after those that are witnessed, if any are.
    pub(super) tail_from: Option<u64>,
    /// Entries from before this time should be witnessed.
    pub(super) since: UnixMillis,
}

/// What the log has.
#[derive(Default)]
pub(super) struct Scan {
    pub(super) roots: BTreeMap<u64, Digest>,
    /// The accepted restores, with the leaf hashes of their entries.
    pub(super) restores: Vec<(Restore, Digest)>,
    /// The index and time of the first entry that should be witnessed, but is not.
    pub(super) old_entry_in_tail: Option<(u64, UnixMillis)>,
}

pub(super) fn run(log: &VerifiedLog, query: &Query) -> anyhow::Result<Scan> {
    let path = log.dir.join(ENTRIES_FILE);
    let unreadable = || format!("cannot read {}", path.display());
    let mut file = BufReader::with_capacity(BUFFER_BYTES, File::open(&path).with_context(unreadable)?);
    let mut scan = Scan::default();
    let mut frontier = Frontier::new();
    let mut entry = Vec::new();
    let restores: BTreeMap<_, _> = log.restores.iter().map(|restore| (restore.entry_index, *restore)).collect();
    for index in 0..log.size {
        if query.sizes.contains(&index) {
            scan.roots.insert(index, frontier.root());
        }
        read_entry(&mut file, &mut entry).with_context(unreadable)?;
        let hash = leaf_hash(&entry);
        frontier.append(hash);
        scan.restores.extend(restores.get(&index).map(|restore| (*restore, hash)));
        if scan.old_entry_in_tail.is_none() && query.tail_from.is_some_and(|from| from <= index) {
            let time = Event::from_entry(&entry).with_context(unreadable)?.time;
            scan.old_entry_in_tail = (time < query.since).then_some((index, time));
        }
    }
    ensure!(frontier.root() == log.root, "{} has changed since it was verified", path.display());
    scan.roots.insert(log.size, log.root);
    Ok(scan)
}

fn read_entry(file: &mut impl Read, entry: &mut Vec<u8>) -> anyhow::Result<()> {
    let mut length = [0; 4];
    file.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    ensure!(length <= ENTRY_MAX_BYTES, "an entry is too large");
    entry.resize(length, 0);
    Ok(file.read_exact(entry)?)
}
