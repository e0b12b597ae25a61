//! Describes a draft, or the two bundles of a split draft, for the admins who review it.

use crate::api::console::response::{ApiError, ApiResult, to_base64};
use crate::api::console::rules::{self, file_texts};
use crate::clock::now;
use crate::features::bundle::{self, editions, propose};
use crate::node::Node;
use serde_json::{Value, json};
use tally_domain::{Reason, Refusal};
use tally_policy::{
    Bundle, BundleSource, Case, DeferredChange, Files, Review, SignedBundle, Split, Trust, changes, deferred_changes,
    interruptions, is_restrictive, split,
};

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
        let refusal = |error| propose::refusal(&error);
        let bundle = signed.verify(Trust::PreviouslyVerified(signed.digest()), now()).map_err(refusal)?;
        let files = signed.files().map_err(refusal)?;
        bundle.check_engine_follows(previous).map_err(refusal)?;
        bundle.check_size(&files, Some(previous)).map_err(refusal)?;
        Ok(Self { signed, bundle, files })
    }

    fn source(&self) -> BundleSource<'_> {
        BundleSource { bundle: &self.bundle, files: &self.files }
    }

    /// Splits a draft that follows the active bundle.
    pub fn split(&self, node: &Node, active: &Bundle) -> Result<Split, ApiError> {
        let signed = SignedBundle::from_bytes(&bundle::bytes(&node.bundles, &active.digest())?);
        let files = signed.and_then(|signed| signed.files()).map_err(|_| Reason::Tampered)?;
        Ok(split(BundleSource { bundle: active, files: &files }, self.source()))
    }

    /// Describes the draft's changes to the `active` bundle. Its own predecessor may be a first bundle in between.
    pub fn describe(&self, node: &Node, active: &Bundle, previous: &Bundle) -> ApiResult {
        let (draft, header) = (&self.bundle, self.signed.header());
        let review = Review::of_draft(Some(previous), draft, &self.files);
        // The review reports cases that cannot be read.
        let cases = Case::load_all(draft, &self.files).unwrap_or_default();
        let changed_cases = cases.iter().zip(review.cases.iter().flatten()).filter_map(|(case, is)| {
            let was = case.run(active);
            (was.actual != is.actual || is.mismatch.is_some())
                .then(|| json!({ "name": is.name, "was": was.actual, "is": is.actual, "expected": is.mismatch }))
        });
        let gone = bundle::consents::declared_gone(&node.bundles, active.roster());
        let edition_error = editions::check(&node.bundles, active, draft, &gone).err();
        // A split draft shows all changes of the second bundle, because a payee's old address is gone after the first.
        let all_changes = rules::changes::describe(node, active, draft);
        let checked = json!({
            "file": to_base64(&self.signed.to_bytes()), "version": header.version,
            "previous": previous.digest().to_string(), "delay": header.time_lock_ms,
            "limit_units": Vec::from_iter(&header.limit_decimals),
            "not_before": header.validity.map(|valid| valid.not_before.0),
            "not_after": header.validity.map(|valid| valid.not_after.0),
            "wait": (!is_restrictive(&changes(previous, draft))).then_some(previous.header().time_lock_ms),
            "changes": all_changes, "cases": cases.len(), "changed_cases": changed_cases.collect::<Vec<_>>(),
            "cases_error": review.cases.as_ref().err().map(ToString::to_string), "doubts": review.warnings,
            "review_failed": review.has_failed(), "nobody_can_unfreeze": review.nobody_can_unfreeze,
            "too_old": edition_error.map(|refusal| ApiError::from(refusal).to_http().1),
            "signed_by": self.signed.signers(previous.admins()).map_err(|error| propose::refusal(&error))?,
        });
        Ok(json!({ "files": file_texts(&self.signed)?, "checked": checked }))
    }
}

/// Describes a draft, and says whether it can be split.
pub fn single(node: &Node, active: &Bundle, signed: SignedBundle) -> ApiResult {
    let draft = LoadedDraft::new(signed, active)?;
    let Split { pair, deferred } = draft.split(node, active)?;
    let response = with(draft.describe(node, active, active)?, "separable", json!(pair.is_some()));
    Ok(with(response, "delayed", texts(&deferred)))
}

/// Describes the second bundle of a split draft, with the first one and with what stops working between them.
pub fn pair(node: &Node, active: &Bundle, first: &LoadedDraft, second: SignedBundle) -> ApiResult {
    let second = LoadedDraft::new(second, &first.bundle)?;
    let between = json!(interruptions(active, &first.bundle, second.source()));
    let first_json = with(first.describe(node, active, active)?, "interruptions", between);
    let response = with(second.describe(node, active, &first.bundle)?, "first", first_json);
    Ok(with(response, "delayed", texts(&deferred_changes(&first.bundle, &second.bundle))))
}

/// Adds a member to a JSON object.
pub fn with(mut object: Value, name: &str, value: Value) -> Value {
    if let Value::Object(members) = &mut object {
        members.insert(name.into(), value);
    }
    object
}

fn texts(deferred: &[DeferredChange]) -> Value {
    deferred.iter().map(ToString::to_string).collect()
}
