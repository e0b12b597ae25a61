//! Entries that must exist because of other entries.
//!
//! A question that has been answered stays answered, whatever is logged later, so it can be forgotten. An open question
//! is saved as a question, not as a finding, because the next export may have the answer.

use super::claims::{self, Subject};
use super::{CERTIFIED, Completion, HSM_KEY_RECORDS, KEY_RECORDS, LogCoverage, Position, RequestKey};
use crate::verify::conclusion::{Conclusion, Stage};
use crate::verify::context::Context;
use crate::verify::finding::{KekProblem, Problem};
use crate::verify::machines::MachineId;
use crate::verify::omissions::{self, Participation};
use crate::verify::peer_messages;
use crate::verify::signature::{self, KeyKind};
use crate::verify::state::{Blob, Table, Tag, codec, encode};
use crate::verify::warning::WarningKind;
use std::cell::RefCell;
use std::collections::VecDeque;
use tally_domain::hsm_object::{KekId, KeyCheckValue};
use tally_domain::{Attempt, Digest, HsmKeyRecord, KeyName, Material, RequestId, UnixMillis};

/// The number of questions that wait in memory. Nearly all are answered within a second of log time, and never reach
/// the storage.
const RECENT_MAX: usize = 8_192;

/// The open questions, by the only log that can answer them, if there is one.
const OPEN: Table<(Option<MachineId>, Blob), (Question, Evidence)> = Table::new(Tag::Questions);

/// A KEK's first version, if the log has it.
type FirstVersion = Option<(KekId, KeyCheckValue)>;

pub(in crate::verify) enum Question {
    /// A signature needs a certificate for the same content.
    Certificate { request: RequestKey, content: Digest, voted: bool },
    /// A signature needs a certified key.
    SigningKey { request: RequestId, kind: KeyKind, completion: Completion },
    /// A KEK that was used needs a certificate for its first version.
    Kek { kek: KeyName, first: FirstVersion },
    /// A vote in a certificate must be in the voter's log.
    Vote { voter: MachineId, request: RequestKey, attempt: Attempt },
    /// A signature needs an attempt whose signers have all logged their releases.
    Releases { request: RequestKey },
    /// A signed message must be in its signer's log.
    Message { signer: MachineId, digest: Digest },
}
codec!(enum Question {
    0 Certificate { request, content, voted },
    1 SigningKey { request, kind, completion },
    2 Kek { kek, first },
    3 Vote { voter, request, attempt },
    4 Releases { request },
    5 Message { signer, digest },
});

/// The entry that raises a question.
#[derive(Clone, Copy)]
pub(in crate::verify) struct Evidence {
    pub(in crate::verify) time: UnixMillis,
    pub(in crate::verify) position: Position,
}
codec!(struct Evidence { time, position });

impl Evidence {
    pub(in crate::verify) fn is_before(self, other: Self, cx: &Context<'_>) -> bool {
        self.time.cmp(&other.time).then_with(|| cx.compare(self.position, other.position)).is_lt()
    }
}

#[derive(Default)]
pub(in crate::verify) struct Questions {
    recent: RefCell<VecDeque<(Question, Evidence)>>,
}

impl Questions {
    pub(super) fn ask(&self, cx: &Context<'_>, question: Question, evidence: Evidence) {
        // Signatures can be too large to wait in memory.
        if matches!(question, Question::SigningKey { .. }) {
            return store_if_open(cx, question, evidence);
        }
        if is_answered(cx, &question, evidence) {
            return;
        }
        let mut recent = self.recent.borrow_mut();
        recent.push_back((question, evidence));
        if recent.len() > RECENT_MAX {
            recent.drain(..RECENT_MAX / 2).for_each(|(question, evidence)| store_if_open(cx, question, evidence));
        }
    }

    pub(in crate::verify) fn save(&self, cx: &Context<'_>) {
        self.recent.take().into_iter().for_each(|(question, evidence)| store_if_open(cx, question, evidence));
    }

    /// Removes the saved questions that these logs have answered.
    pub(in crate::verify) fn forget_answered(cx: &Context<'_>, logs: impl Iterator<Item = MachineId>) {
        for (key, (question, evidence)) in logs.map(Some).chain([None]).flat_map(|log| OPEN.scan(&cx.db, log)) {
            if is_answered(cx, &question, evidence) {
                OPEN.remove(&cx.db, &key);
            }
        }
    }

    /// Reports the saved questions. The answered ones must have been removed.
    pub(in crate::verify) fn report(out: &mut Conclusion<'_, '_>) {
        let cx = out.cx;
        let logs = out.walks.iter().map(|walk| Some(walk.id));
        for (_, (question, evidence)) in logs.chain([None]).flat_map(|log| OPEN.scan(&cx.db, log)) {
            report(out, question, evidence);
        }
    }
}

fn store_if_open(cx: &Context<'_>, question: Question, evidence: Evidence) {
    if is_answered(cx, &question, evidence) {
        return;
    }
    // An omission is reported once, with its earliest evidence. Other questions are reported for each entry.
    let (log, key) = match &question {
        Question::Vote { voter: log, .. } | Question::Message { signer: log, .. } => (Some(*log), encode(&question)),
        Question::Releases { request } => (None, encode(&(true, request.clone()))),
        _ => (None, encode(&(false, evidence.position))),
    };
    let key = (log, Blob(key));
    // The accused node could date its own entry into a period that a restore excuses, so a peer's entry comes first.
    let is_own = |evidence: Evidence| Some(evidence.position.log) == log;
    let is_better =
        |known| if is_own(known) == is_own(evidence) { evidence.is_before(known, cx) } else { is_own(known) };
    if OPEN.get(&cx.db, &key).is_none_or(|(_, known)| is_better(known)) {
        OPEN.set(&cx.db, &key, &(question, evidence));
    }
}

fn is_answered(cx: &Context<'_>, question: &Question, evidence: Evidence) -> bool {
    let is_home = |record: &HsmKeyRecord| Some(&record.home) == cx.node(evidence.position.log).as_ref();
    match question {
        Question::Certificate { request, content, .. } => CERTIFIED.has(&cx.db, request, content),
        Question::SigningKey { kind: KeyKind::Hsm, completion, .. } => HSM_KEY_RECORDS
            .items(&cx.db, completion.key.clone())
            .any(|record| has_signed(&record, completion) && is_home(&record)),
        Question::SigningKey { kind, completion, .. } => {
            let mut records = KEY_RECORDS.items(&cx.db, completion.key.clone());
            let parent = records.find(|record| cx.preparer.are_children(record, *kind, &completion.signatures));
            parent.map(|record| cx.preparer.remember_key(record)).is_some()
        }
        Question::Kek { kek, first } => HSM_KEY_RECORDS.items(&cx.db, kek.clone()).any(|record| {
            is_home(&record)
                && matches!(record.material, Material::Kek { id, check_value } if *first == Some((id, check_value)))
        }),
        Question::Vote { voter, request, attempt } => {
            omissions::is_logged(cx, request, *attempt, *voter, Participation::Vote)
        }
        Question::Releases { request } => omissions::has_all_releases(cx, request),
        Question::Message { signer, digest } => peer_messages::OWN_MESSAGES.has(&cx.db, &(*signer, *digest)),
    }
}

fn has_signed(record: &HsmKeyRecord, completion: &Completion) -> bool {
    completion.signatures.iter().all(|logged| signature::matches_hsm_key(record, logged))
}

fn report(out: &mut Conclusion<'_, '_>, question: Question, evidence: Evidence) {
    let cx = out.cx;
    let at = evidence.position;
    let has_all_signers = out.scope == LogCoverage::AllSigners;
    // The home node's own log must contain an HSM key's record, so a missing one is a fault in every scope. Among
    // several, the choice must not depend on the order of the logs.
    let hsm_record = |key: &KeyName| HSM_KEY_RECORDS.items(&cx.db, key.clone()).min_by_key(HsmKeyRecord::to_bytes);
    match question {
        Question::Certificate { request: key, voted, .. } => {
            let request = key.1;
            if claims::exists(cx, &Subject::Digest { request: key }) {
                out.find_at(Stage::Signatures, at, Problem::NotCertified { request });
            } else if has_all_signers {
                out.find_at(Stage::Signatures, at, Problem::NoCertificate { request });
            } else if voted {
                // Another attempt, of other signers, may have completed what this node voted for.
                out.warn_at(Stage::Signatures, at, WarningKind::CertificateElsewhere { request });
            }
        }
        Question::SigningKey { request, kind: KeyKind::Hsm, completion } => {
            let key = completion.key.clone();
            let problem = match hsm_record(&key) {
                None => Problem::NoKey { request, key },
                Some(record) if has_signed(&record, &completion) => {
                    Problem::NotHome { request, key, home: record.home }
                }
                Some(_) => Problem::OtherKey { request, key },
            };
            out.find_at(Stage::Signatures, at, problem);
        }
        Question::SigningKey { request, completion: Completion { key, .. }, .. } => {
            if KEY_RECORDS.count(&cx.db, &key) > 0 {
                out.find_at(Stage::Signatures, at, Problem::OtherKey { request, key });
            } else if has_all_signers {
                out.find_at(Stage::Signatures, at, Problem::NoKey { request, key });
            } else {
                out.warn_at(Stage::Signatures, at, WarningKind::KeyElsewhere { key });
            }
        }
        Question::Kek { kek, .. } => {
            let problem = match hsm_record(&kek).map(|record| record.home) {
                None => KekProblem::NoKek { kek },
                Some(home) if Some(&home) != cx.node(at.log).as_ref() => KekProblem::NotHome { kek, home },
                Some(_) => KekProblem::OtherKek { kek },
            };
            out.find_at(Stage::Keks, at, problem.into());
        }
        Question::Vote { voter, request, attempt } => {
            omissions::report(out, voter, (request, attempt), evidence, Participation::Vote);
        }
        Question::Releases { request } if has_all_signers => omissions::report_releases(out, &request),
        // With fewer logs, the attempt that led to a signature may be in none of them.
        Question::Releases { .. } => {}
        Question::Message { signer, digest } => peer_messages::report(out, signer, digest, evidence),
    }
}
