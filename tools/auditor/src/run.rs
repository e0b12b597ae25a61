//! One run of an audit: decides whether the state can be resumed and updated, and runs the passes.

use crate::catalog::Catalog;
use crate::database::{Database, Head};
use crate::log_file::{Log, Reader};
use crate::{AuditError, Observer, ScannedLogs, TrustedBundle, chain, pipeline};
use std::cell::Cell;
use std::path::{Path, PathBuf};
use tally_audit_verify::verify::{Coverage, Finding, Problem, Verified, Verifier};

/// The verified logs in the order in which they were given, or the findings.
pub type Outcome<'a> = Result<Verified<'a>, Vec<String>>;

/// An audit that is ready to run.
pub struct Audit<'a> {
    trusted: TrustedBundle,
    state: Option<Database>,
    /// Where a temporary state may go, in order of preference.
    directories: Vec<PathBuf>,
    observer: &'a dyn Observer,
}

/// The inputs that the passes share.
struct Run<'a> {
    logs: &'a [Log],
    db: &'a Database,
    catalog: &'a Catalog<'a>,
    observer: &'a dyn Observer,
    is_temporary: bool,
}

impl<'a> Audit<'a> {
    /// Opens or creates the state file, if there is one.
    ///
    /// # Errors
    /// [`AuditError`].
    pub fn new(trusted: TrustedBundle, state: Option<&Path>, observer: &'a dyn Observer) -> Result<Self, AuditError> {
        let beside_state = state.and_then(Path::parent).map(|directory| Path::new(".").join(directory));
        let directories =
            beside_state.into_iter().chain([std::env::temp_dir(), "/var/tmp".into(), ".".into()]).collect();
        let state = state.map(|path| Database::open(path, &trusted)).transpose()?;
        Ok(Self { trusted, state, directories, observer })
    }

    /// Verifies the logs, and passes the outcome to `report`, which can read its lists from the state.
    /// `end_tolerance_ms` is the time by which the logs' ends may differ.
    ///
    /// # Errors
    /// [`AuditError`].
    pub fn run<T>(
        self,
        ScannedLogs { logs, unreadable }: &ScannedLogs,
        coverage: Coverage,
        end_tolerance_ms: u64,
        report: impl FnOnce(Outcome<'_>) -> T,
    ) -> Result<T, AuditError> {
        let Self { trusted, state, directories, observer } = self;
        let mut findings: Vec<_> = unreadable.iter().map(|(node, error)| format!("log of {node}: {error}")).collect();
        let (mut unread, lost_heads) = match_heads(logs, state.as_ref().map_or(Ok(Vec::new()), Database::heads)?)?;
        for Head { node, size, .. } in &lost_heads {
            observer.note(&format!(
                "the state covers {size} entries of {node} that are not in this export, so all entries are verified \
                 again and the state is left unchanged"
            ));
        }
        let (db, is_temporary) = match state.filter(|_| lost_heads.is_empty()) {
            Some(db) => (db, false),
            None => (Database::temporary(directories, &trusted, observer)?, true),
        };
        if let Some(version) = db.other_version()? {
            observer.note(&format!(
                "the state was written by version {version:?}, whose checks may differ, so all entries are verified again"
            ));
            db.keep_only_heads(&trusted)?;
            unread = logs.iter().map(|log| log.reader(0)).collect();
        }
        let catalog = match trusted {
            TrustedBundle::Unsigned(bundle) => Catalog::unsigned(&db, *bundle),
            TrustedBundle::Signed(signed) => match chain::extend(&db, signed, unread, observer)? {
                Ok(first) => Catalog::signed(&db, first)?,
                Err(finding) => return Ok(report(Err(findings.into_iter().chain([finding]).collect()))),
            },
        };
        db.enlarge_cache()?;
        let run = Run { logs, db: &db, catalog: &catalog, observer, is_temporary };
        let (verifier, readers) = run.resume()?;
        let heads = run.heads(&verifier);
        let is_given =
            |lost: &&Head| heads.iter().any(|head| (&head.node, &head.identity) == (&lost.node, &lost.identity));
        findings.extend(lost_heads.iter().filter(is_given).map(not_extended));
        let found = match run.verify(verifier, readers, coverage, end_tolerance_ms)? {
            Ok(verified) if findings.is_empty() && lost_heads.is_empty() => return Ok(report(Ok(verified))),
            // The state has not recorded this run. If it passed, its entries could later be rewritten unnoticed.
            Ok(_) if findings.is_empty() => return Ok(report(Err(lost_heads.iter().map(left_out).collect()))),
            Ok(_) => Vec::new(),
            Err(found) => found,
        };
        // An unreadable log already has a finding, so do not also report it as missing.
        let is_new =
            |f: &&Finding| f.problem != Problem::LogMissing || unreadable.iter().all(|(node, _)| *node != f.node);
        findings.extend(found.iter().filter(is_new).map(ToString::to_string));
        Ok(report(Err(findings)))
    }
}

/// Returns readers for the entries that the state has not seen, and the heads that no log extends. If there is such a
/// head, the readers cover all entries.
fn match_heads(logs: &[Log], mut heads: Vec<Head>) -> Result<(Vec<Reader<'_>>, Vec<Head>), AuditError> {
    let mut offsets = Vec::new();
    for log in logs {
        let mut offset = 0;
        for head in std::mem::take(&mut heads) {
            let mark = if head.node == log.source.node.as_str() { log.seek(head.size)? } else { None };
            match mark.filter(|mark| mark.tree.root() == head.root) {
                Some(mark) => offset = mark.offset,
                None => heads.push(head),
            }
        }
        offsets.push(offset);
    }
    let readers = logs.iter().zip(offsets).map(|(log, offset)| log.reader(if heads.is_empty() { offset } else { 0 }));
    Ok((readers.collect(), heads))
}

fn not_extended(Head { node, size, root, .. }: &Head) -> String {
    format!(
        "log of {node}: it does not begin with the {size} entries that an earlier audit saw, whose root hash is \
         {root}; the log was changed or restored from a copy, or this is an older export"
    )
}

fn left_out(Head { node, size, .. }: &Head) -> String {
    format!(
        "log of {node}: an earlier audit saw {size} entries of a log that this export lacks; add that log, as \
         {node}@old if its machine was replaced, or pass a new state file"
    )
}

impl<'a> Run<'a> {
    /// Returns the verifier, and readers for the entries that it has not verified.
    fn resume(&self) -> Result<(Verifier<'a>, Vec<Reader<'a>>), AuditError> {
        let verifier = self.verifier()?;
        let mut readers = Vec::new();
        let mut verified = 0;
        for (index, log) in self.logs.iter().enumerate() {
            let tree = verifier.frontier(index);
            verified += tree.size();
            readers.extend(log.seek(tree.size())?.filter(|mark| mark.tree == tree).map(|mark| log.reader(mark.offset)));
        }
        let is_current = readers.len() == self.logs.len() && !verifier.is_outdated();
        verifier.save()?;
        if is_current || !verifier.duplicates().is_empty() {
            if verified > 0 {
                let total: u64 = self.logs.iter().map(|log| log.end.tree.size()).sum();
                self.observer.note(&format!("resuming the audit: {verified} of {total} entries were checked before"));
            }
            return Ok((verifier, readers));
        }
        self.observer.note("these logs affect checks that the state has recorded, so all entries are verified again");
        self.db.clear_items()?;
        Ok((self.verifier()?, self.logs.iter().map(|log| log.reader(0)).collect()))
    }

    fn verifier(&self) -> Result<Verifier<'a>, AuditError> {
        let mut verifier = Verifier::new(self.catalog, self.db);
        for log in self.logs {
            let first_entry = (log.end.offset > 0).then(|| log.reader(0).entry()).transpose()?;
            verifier.add_log(&log.source.node, first_entry.as_deref(), &log.source.checkpoint);
        }
        Ok(verifier)
    }

    fn heads(&self, verifier: &Verifier<'_>) -> Vec<Head> {
        let head = |(index, log): (usize, &Log)| Head {
            node: log.source.node.to_string(),
            identity: verifier.identity(index).map(ToString::to_string).unwrap_or_default(),
            size: log.end.tree.size(),
            root: log.end.tree.root(),
        };
        self.logs.iter().enumerate().map(head).collect()
    }

    fn verify(
        &self,
        mut verifier: Verifier<'a>,
        readers: Vec<Reader<'_>>,
        coverage: Coverage,
        end_tolerance_ms: u64,
    ) -> Result<Result<Verified<'a>, Vec<Finding>>, AuditError> {
        let duplicates = verifier.duplicates();
        if !duplicates.is_empty() {
            return self.catalog.status().map(|()| Err(duplicates));
        }
        // If the state took in entries that no node has signed, a damaged copy would make the true log look rewritten.
        let is_signed = self.logs.iter().enumerate().all(|(index, log)| verifier.is_signed(index, &log.end.tree));
        if !is_signed && !self.is_temporary {
            self.observer.note("a log does not match its checkpoint, so the state is left unchanged");
        }
        let commit = || -> Result<(), AuditError> {
            self.catalog.status()?;
            if is_signed || self.is_temporary {
                self.db.commit()?;
            }
            Ok(())
        };
        self.db.set_heads(&self.heads(&verifier))?;
        pipeline::feed(&mut verifier, readers, self.observer, &commit)?;
        if let Some((_, log)) =
            self.logs.iter().enumerate().find(|(index, log)| verifier.frontier(*index) != log.end.tree)
        {
            return Err(log.source.changed());
        }
        let finished = verifier.finish()?;
        commit()?;
        let failure = Cell::new(None);
        let root_at =
            |log: usize, size| self.logs.get(log)?.root_at(size).map_err(|error| failure.set(Some(error))).ok()?;
        let outcome = finished.conclude(coverage, end_tolerance_ms, &root_at)?;
        self.catalog.status()?;
        failure.take().map_or(Ok(outcome), Err)
    }
}
