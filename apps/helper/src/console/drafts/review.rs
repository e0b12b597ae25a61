//! Describes a draft, or the two bundles of a split draft, for the admins who review it.

use crate::clock::now;
use crate::console::Console;
use crate::console::response::{ApiError, ApiResult, Fault, to_base64};
use crate::console::rules::changes::ShownChange;
use crate::console::rules::{self, FileTexts, file_texts};
use serde::Serialize;
use std::collections::BTreeSet;
use tally_channel::console::CheckEdition;
use tally_domain::{Coded, LimitId, Reason, Refusal, Text};
use tally_policy::{Bundle, Files, SignedBundle, Trust, changes, is_restrictive};
use tally_policy_tools::{BundleSource, Case, Review, Split, deferred_changes, interruptions, split};

/// A draft's files, and what the admins should know of it.
#[derive(Serialize)]
#[serde(untagged)]
pub enum Reviewed {
    /// The files do not load.
    Invalid { files: FileTexts, problem: Text },
    /// The draft follows the active bundle.
    Single { files: FileTexts, checked: Box<Checked>, delayed: Vec<Text>, separable: bool },
    /// The draft is the second bundle of a split draft.
    Second { files: FileTexts, checked: Box<Checked>, delayed: Vec<Text>, first: First },
}

#[derive(Serialize)]
pub struct First {
    files: FileTexts,
    checked: Box<Checked>,
    /// What stops working until the second bundle is active.
    interruptions: Vec<Text>,
}

#[derive(Serialize)]
pub struct Checked {
    file: String,
    version: u64,
    previous: String,
    delay: u64,
    limit_units: Vec<(LimitId, u8)>,
    not_before: Option<u64>,
    not_after: Option<u64>,
    /// The time lock, unless the draft is restrictive.
    wait: Option<u64>,
    changes: Vec<ShownChange>,
    cases: usize,
    changed_cases: Vec<ChangedCase>,
    cases_error: Option<Text>,
    doubts: Vec<Text>,
    review_failed: bool,
    nobody_can_unfreeze: bool,
    /// Names the nodes that do not support the draft's edition.
    too_old: Option<Fault>,
    signed_by: BTreeSet<String>,
}

#[derive(Serialize)]
struct ChangedCase {
    name: String,
    was: Text,
    is: Text,
    expected: Option<Text>,
}

/// A draft that has been loaded as the successor of another bundle.
pub struct LoadedDraft {
    pub signed: SignedBundle,
    pub bundle: Bundle,
    files: Files,
}

impl LoadedDraft {
    pub fn new(signed: SignedBundle, previous: &Bundle) -> Result<Self, ApiError> {
        if signed.header().previous != Some(previous.digest()) {
            let detail = "the draft does not follow the active bundle; start a new draft or, if this one was split, \
                 open both of its files together";
            return Err(Refusal::new(Reason::BundleChain).with("detail", detail).into());
        }
        let bundle = signed.verify(Trust::PreviouslyVerified(signed.digest()), now())?;
        let files = signed.files()?;
        bundle.check_engine_follows(previous)?;
        bundle.check_admins_can_sign(Some(previous))?;
        bundle.check_size(&files, Some(previous))?;
        Ok(Self { signed, bundle, files })
    }

    fn source(&self) -> BundleSource<'_> {
        BundleSource { bundle: &self.bundle, files: &self.files }
    }

    /// Splits a draft that follows the active bundle.
    pub fn split(&self, console: &Console, active: &Bundle) -> Result<Split, ApiError> {
        let files = console.bundles.signed_blocking(active.digest())?.files().map_err(|_| Reason::Tampered)?;
        Ok(split(BundleSource { bundle: active, files: &files }, self.source()))
    }

    /// Describes the draft's changes to the `active` bundle. Its own predecessor may be a first bundle in between.
    fn describe(&self, console: &Console, active: &Bundle, previous: &Bundle) -> ApiResult<Box<Checked>> {
        let draft = &self.bundle;
        let header = self.signed.header();
        let review = Review::of_draft(Some(previous), draft, &self.files);
        // The review reports cases that cannot be read.
        let cases = Case::load_all(draft, &self.files).unwrap_or_default();
        let changed_cases = cases.iter().zip(review.cases.iter().flatten()).filter_map(|(case, is)| {
            let was = case.run(active);
            (was.actual != is.actual || is.mismatch.is_some()).then(|| ChangedCase {
                name: is.name.clone(),
                was: was.actual,
                is: is.actual.clone(),
                expected: is.mismatch.clone(),
            })
        });
        let edition_error = console.node.call_blocking(CheckEdition(draft.edition().number())).err();
        // A split draft shows all changes of the second bundle, because a payee's old address is gone after the first.
        let all_changes = rules::changes::describe(console, active, draft)?;
        Ok(Box::new(Checked {
            file: to_base64(&self.signed.to_bytes()),
            version: header.version,
            previous: previous.digest().to_string(),
            delay: header.time_lock_ms,
            limit_units: Vec::from_iter(header.limit_decimals.clone()),
            not_before: header.validity.map(|valid| valid.not_before.0),
            not_after: header.validity.map(|valid| valid.not_after.0),
            wait: (!is_restrictive(&changes(previous, draft))).then_some(previous.header().time_lock_ms),
            changes: all_changes,
            cases: cases.len(),
            changed_cases: changed_cases.collect(),
            cases_error: review.cases.as_ref().err().map(Coded::text),
            review_failed: review.has_failed(),
            doubts: review.warnings,
            nobody_can_unfreeze: review.nobody_can_unfreeze,
            too_old: edition_error.map(|refusal| ApiError::from(refusal).fault()),
            signed_by: self.signed.signers(previous.admins())?,
        }))
    }
}

/// Describes a draft, and says whether it can be split.
pub fn single(console: &Console, active: &Bundle, signed: SignedBundle) -> ApiResult<Reviewed> {
    let draft = LoadedDraft::new(signed, active)?;
    let Split { pair, deferred } = draft.split(console, active)?;
    Ok(Reviewed::Single {
        files: file_texts(&draft.signed)?,
        checked: draft.describe(console, active, active)?,
        delayed: deferred.iter().map(Coded::text).collect(),
        separable: pair.is_some(),
    })
}

/// Describes the second bundle of a split draft, with the first one and with what stops working between them.
pub fn pair(console: &Console, active: &Bundle, first: &LoadedDraft, second: SignedBundle) -> ApiResult<Reviewed> {
    let second = LoadedDraft::new(second, &first.bundle)?;
    Ok(Reviewed::Second {
        first: First {
            files: file_texts(&first.signed)?,
            checked: first.describe(console, active, active)?,
            interruptions: interruptions(active, &first.bundle, second.source()),
        },
        files: file_texts(&second.signed)?,
        checked: second.describe(console, active, &first.bundle)?,
        delayed: deferred_changes(&first.bundle, &second.bundle).iter().map(Coded::text).collect(),
    })
}
