//! Puts an archive's segments in order. Segments overlap, because the unfinished segment is archived in pieces and
//! later as a whole. They also fork if the node was restored from a backup.

use super::{OfflineArchive, list};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use tally_archive::ArchiveError;
use tally_archive::internals::Claim;
use tally_domain::{Digest, UnixMillis};

/// A defect of an archive.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("the segment with entries {} to {} is missing", entries.start, entries.end.saturating_sub(1))]
    Gap { entries: Range<u64> },
    #[error("the segment with entries {} to {} cannot be read: {error}", entries.start, entries.end.saturating_sub(1))]
    Unreadable { entries: Range<u64>, error: ArchiveError },
    #[error("the segment {name} does not continue the segments before it")]
    OutOfOrder { name: String },
}

/// The summary of a seal.
#[derive(Debug, Clone)]
pub(super) struct Link {
    pub name: String,
    pub entries: Range<u64>,
    /// The roots of the log before and after the segment.
    before: Digest,
    after: Digest,
    written_at: UnixMillis,
    has_attachments: bool,
}

/// One version of the log.
#[derive(Debug)]
pub struct History {
    /// The start of the log's root hash, by which a user selects this history.
    pub id: String,
    /// The number of entries.
    pub size: u64,
    /// When its last segment was archived.
    pub written_at: UnixMillis,
    /// The segments to read, in order.
    pub(super) chain: Vec<Link>,
    /// The names of all of its seals that have attachments.
    pub(super) with_attachments: Vec<String>,
}

/// The contents of an archive.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The versions of the log, longest first. There are several only after a restore or a rewrite.
    pub histories: Vec<History>,
    /// Seals that cannot be read.
    pub problems: Vec<Problem>,
    /// Entries after the longest history that have an index but no seal. The node was still writing them, or the seal
    /// was removed.
    pub unsealed: Option<Range<u64>>,
}

impl OfflineArchive {
    /// Reads all seals. It keeps about 200 bytes for each.
    ///
    /// # Errors
    /// When a directory cannot be listed.
    pub fn catalog(&self) -> Result<Catalog, ArchiveError> {
        let mut catalog = Catalog::default();
        let mut links = Vec::new();
        let mut indexed = 0;
        for group in list(&self.dir.join("log"))? {
            let mut seen = BTreeSet::new();
            for file in list(&self.dir.join("log").join(&group))? {
                let mut parts = file.split('.');
                let (Some(stem), Some(kind)) = (parts.next(), parts.next()) else { continue };
                let Some(entries) = entries_in_name(stem) else { continue };
                if kind == "index" {
                    indexed = entries.end.max(indexed);
                } else if kind == "seal" && seen.insert(stem.to_owned()) {
                    match self.link(format!("log/{group}/{stem}.seal")) {
                        Ok(link) => links.push(link),
                        Err(error) => catalog.problems.push(Problem::Unreadable { entries, error }),
                    }
                }
            }
        }
        // Searching backwards then finds the longest of the segments that end together.
        links.sort_by_key(|link| (link.entries.end, Reverse(link.entries.start)));
        let mut placed = BTreeSet::new();
        for head in links.iter().rev() {
            if !placed.contains(&head.name) {
                let chain = chain_to(head, &links);
                let members = self.members(&chain, &links);
                placed.extend(members.iter().copied().map(|link| &link.name));
                let with_attachments = members.iter().filter(|link| link.has_attachments);
                catalog.histories.push(History {
                    id: hex::encode(head.after.0.split_at(8).0),
                    size: head.entries.end,
                    written_at: head.written_at,
                    chain,
                    with_attachments: with_attachments.map(|link| link.name.clone()).collect(),
                });
            }
        }
        let sealed = links.last().map_or(0, |link| link.entries.end);
        catalog.unsealed = (sealed < indexed).then_some(sealed..indexed);
        Ok(catalog)
    }

    fn link(&self, name: String) -> Result<Link, ArchiveError> {
        let stored = self.archive.seal(&name)?;
        Ok(Link {
            after: Claim::parse(&stored.seal.checkpoint).ok_or_else(|| self.archive.changed(&name))?.root,
            name,
            entries: stored.id.entries,
            before: stored.before.root(),
            written_at: stored.seal.written_at,
            has_attachments: !stored.seal.attachments.is_empty(),
        })
    }

    /// The segments whose checkpoints agree with the log of `chain`.
    fn members<'a>(&self, chain: &[Link], links: &'a [Link]) -> Vec<&'a Link> {
        let mut members = Vec::new();
        for segment in chain {
            let up_to_end = ending_by(links, segment.entries.end);
            let within = up_to_end.split_at(ending_by(up_to_end, segment.entries.start).len()).1;
            match (within.len() > 1).then(|| self.agreeing(segment, within)) {
                Some(Ok(agreeing)) => members.extend(agreeing),
                // An unreadable index is no evidence of a fork. Extracting the segment reports it.
                _ => members.extend(within),
            }
        }
        members
    }

    fn agreeing<'a>(&self, segment: &Link, within: &'a [Link]) -> Result<Vec<&'a Link>, ArchiveError> {
        let stored = self.archive.seal(&segment.name)?;
        let mut records = self.archive.index(&stored)?.into_iter();
        let mut log = stored.before;
        let agrees = |link: &&Link| {
            (log.size()..link.entries.end).zip(&mut records).for_each(|(_, record)| log.append(record.leaf_hash));
            log.root() == link.after
        };
        Ok(within.iter().filter(agrees).collect())
    }
}

fn entries_in_name(stem: &str) -> Option<Range<u64>> {
    let mut numbers = stem.split('-');
    Some(numbers.next()?.parse().ok()?..numbers.next()?.parse().ok()?)
}

fn ending_by(links: &[Link], end: u64) -> &[Link] {
    links.split_at(links.partition_point(|link| link.entries.end <= end)).0
}

/// Follows the roots backwards. Where a segment is missing, continues with the nearest earlier one, so that the
/// entries before the gap can still be extracted.
fn chain_to(head: &Link, links: &[Link]) -> Vec<Link> {
    let previous = |next: &&Link| {
        let start = next.entries.start;
        let mut adjacent = ending_by(links, start).iter().rev().take_while(|link| link.entries.end == start);
        let mut earlier = ending_by(links, next.entries.end).iter().rev();
        let nearest = || earlier.find(|link| link.entries.start < start && link.entries.end != start);
        adjacent.find(|link| link.after == next.before).or_else(nearest)
    };
    let mut chain: Vec<_> = std::iter::successors(Some(head), previous).cloned().collect();
    chain.reverse();
    chain
}
