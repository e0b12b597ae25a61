//! Editing, testing and admin signing of draft bundles. A signed draft is stored in the format that `tally policy sign`
//! writes, so admins can mix the console and the CLI.
//!
//! A replay evaluates past requests from the audit log under a draft, to show which decisions would change.

use super::response::{ApiError, ApiResult, Bytes, run_blocking, to_base64};
use super::rules::{FileTexts, file_texts};
use super::sessions::ConsoleUser;
use super::webauthn::PasskeyResponse;
use crate::clock::now;
use crate::features::bundle::{self, BUNDLE_MAX_BYTES, editions, propose};
use crate::features::log::replay::replay_with;
use crate::node::Node;
use prost::Message as _;
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use tally_domain::dsse::Signature;
use tally_domain::passkey::PasskeySignature;
use tally_domain::{Digest, Reason, Refusal, RequestId, Tenant};
use tally_policy::{
    Bundle, Case, Direction, Edit, Files, Screen, SignedBundle, Trust, VALIDITY_MAX_MS, Validity, changes,
    is_restrictive,
};
use tokio::sync::Mutex;

/// The subdirectory of the data directory for signed drafts, and their maximum number. Drafts become obsolete when
/// their predecessor is replaced.
const DRAFTS_DIR: &str = "drafts";
const DRAFTS_MAX: usize = 32;

/// A draft's validity is backdated by this much, for nodes whose clocks are behind.
const BACKDATE_MS: u64 = 5 * 60 * 1_000;

/// How far back a replay goes, and how many of its changes are shown.
const REPLAY_WINDOW_MS: u64 = 30 * 24 * 60 * 60 * 1_000;
const CHANGES_SHOWN: usize = 200;

/// Signing is serialised so that no signature is lost. Only one replay runs at a time, because each reads a month of
/// the log.
static SIGNING: Mutex<()> = Mutex::const_new(());
static REPLAYING: Mutex<()> = Mutex::const_new(());

/// Where a draft comes from.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// Files from the browser, with an optional edit from a form.
    Files(FileTexts, Option<Edit>),
    /// A signed draft stored at this node, identified by its digest.
    Kept(String),
    /// The contents of an uploaded bundle file.
    File(Bytes),
}

/// A draft as a file.
#[derive(Deserialize)]
pub struct Draft {
    file: Bytes,
}

/// An admin's passkey assertions over a draft.
#[derive(Deserialize)]
pub struct SignParams {
    file: Bytes,
    touch: PasskeyResponse,
}

fn path(node: &Node, digest: Digest) -> PathBuf {
    node.config.data_dir.join(DRAFTS_DIR).join(format!("{digest}.bundle"))
}

/// The drafts that can still follow the active bundle. The others are removed.
fn stored_drafts(node: &Node, active: &Bundle) -> Vec<SignedBundle> {
    let files = std::fs::read_dir(node.config.data_dir.join(DRAFTS_DIR)).into_iter().flatten().flatten();
    let load_if_current = |file: std::fs::DirEntry| {
        let signed = SignedBundle::from_bytes(&std::fs::read(file.path()).ok()?).ok()?;
        let is_valid = signed.header().validity.is_some_and(|valid| now() < valid.not_after);
        let is_live = is_valid && signed.header().version > active.version();
        if !is_live && let Err(error) = std::fs::remove_file(file.path()) {
            tracing::warn!(%error, "cannot remove an obsolete draft");
        }
        (is_live && signed.header().previous == Some(active.digest()) && file.path() == path(node, signed.digest()))
            .then_some(signed)
    };
    files.filter_map(load_if_current).collect()
}

/// The drafts that still need admin signatures.
pub fn list(node: &Node, active: &Bundle) -> Vec<Value> {
    let to_json = |signed: &SignedBundle| {
        let signed_by = signed.signers(active.admins()).unwrap_or_default();
        json!({ "digest": signed.digest().to_string(), "version": signed.header().version, "signed_by": signed_by })
    };
    // The final signature may have been added at another node, so skip drafts that are already proposed.
    let proposed = bundle::all(&node.bundles).unwrap_or_default();
    let is_draft = |signed: &&SignedBundle| proposed.iter().all(|known| known.row.bundle.digest != signed.digest());
    stored_drafts(node, active).iter().filter(is_draft).map(to_json).collect()
}

fn parse_draft(bytes: &[u8]) -> Result<SignedBundle, ApiError> {
    let signed = SignedBundle::from_bytes(bytes).map_err(|error| propose::refusal(&error))?;
    if bytes.len() > BUNDLE_MAX_BYTES { Err(Reason::Oversized.into()) } else { Ok(signed) }
}

/// Loads a draft, and checks that it follows the active bundle.
fn load_successor(signed: &SignedBundle, active: &Bundle) -> Result<Bundle, ApiError> {
    if signed.header().previous != Some(active.digest()) {
        return Err(Refusal::new(Reason::BundleChain)
            .with("detail", "another bundle has become active; start a new draft")
            .into());
    }
    Ok(signed.verify(Trust::PreviouslyVerified(signed.digest()), now()).map_err(|error| propose::refusal(&error))?)
}

/// Validates a draft and describes its changes. Files that fail to load are returned with the error, so that no edits
/// are lost.
pub async fn check(node: &Arc<Node>, user: ConsoleUser, source: Source) -> ApiResult {
    user.check_access(Screen::Rules)?;
    let node = node.clone();
    run_blocking(move || {
        let active = &user.bundle;
        let signed = match source {
            Source::File(Bytes(bytes)) => parse_draft(&bytes)?,
            Source::Kept(digest) => stored_drafts(&node, active)
                .into_iter()
                .find(|one| one.digest().to_string() == digest)
                .ok_or(Reason::BundleNotFound)?,
            Source::Files(before, edit) => {
                let version = bundle::all(&node.bundles)?
                    .iter()
                    .map(|known| known.row.bundle.version)
                    .fold(active.version(), u64::max)
                    + 1;
                let files: Files =
                    before.iter().map(|(path, text)| (path.clone(), text.clone().into_bytes())).collect();
                let files =
                    edit.iter().chain([&Edit::Version { version }]).try_fold(files, |files, edit| edit.apply(files));
                let not_before = now().minus(BACKDATE_MS);
                let validity = Validity { not_before, not_after: not_before.plus(VALIDITY_MAX_MS) };
                match files.map_err(Into::into).and_then(|files| SignedBundle::pack(&files, Some(active), validity)) {
                    Ok(signed) => parse_draft(&signed.to_bytes())?,
                    Err(problem) => return Ok(json!({ "files": before, "problem": problem.to_string() })),
                }
            }
        };
        describe(&node, active, &signed)
    })
    .await
}

fn describe(node: &Node, active: &Bundle, signed: &SignedBundle) -> ApiResult {
    let (draft, header, files) =
        (load_successor(signed, active)?, signed.header(), signed.files().map_err(ApiError::invalid_parameter)?);
    let all_changes = changes(active, &draft);
    let changes = all_changes.iter().map(
        |c| json!({ "looser": c.direction == Direction::Permissive, "file": c.file, "item": c.item, "words": c.description }),
    );
    // A test case sets its own time. So it runs on the unsigned policy files, which have no validity period, as in
    // `tally policy test`.
    let before =
        SignedBundle::from_bytes(&bundle::bytes(&node.bundles, &active.digest())?).map_err(|_| Reason::Tampered)?;
    let before = before.files().map_err(ApiError::invalid_parameter)?;
    let (before, after) = (
        Bundle::load(&before).map_err(ApiError::invalid_parameter)?,
        Bundle::load(&files).map_err(ApiError::invalid_parameter)?,
    );
    let cases = Case::load_all(&after, &files).map_err(ApiError::invalid_parameter)?;
    let changed = cases
        .iter()
        .map(|case| (case.run(&before), case.run(&after)))
        .filter(|(old_result, new_result)| old_result.actual != new_result.actual || new_result.mismatch.is_some());
    let changed = changed
        .map(|(old_result, new_result)| json!({ "name": new_result.name, "was": old_result.actual, "is": new_result.actual, "expected": new_result.mismatch }));
    let edition_error = editions::check(
        &node.bundles,
        active,
        &draft,
        &bundle::consents::declared_gone(&node.bundles, active.roster()),
    )
    .err();
    let checked = json!({
        "file": to_base64(&signed.to_bytes()), "version": header.version, "previous": active.digest().to_string(),
        "not_before": header.validity.map(|valid| valid.not_before.0), "not_after": header.validity.map(|valid| valid.not_after.0),
        "delay": header.time_lock_ms, "wait": (!is_restrictive(&all_changes)).then_some(active.header().time_lock_ms),
        "changes": changes.collect::<Vec<_>>(), "cases": cases.len(), "changed_cases": changed.collect::<Vec<_>>(),
        "doubts": draft.warnings().iter().map(ToString::to_string).collect::<Vec<_>>(),
        "too_old": edition_error.map(|refusal| ApiError::from(refusal).to_http().1),
        "signed_by": signed.signers(active.admins()).map_err(|error| propose::refusal(&error))?,
    });
    Ok(json!({ "files": file_texts(signed)?, "checked": checked }))
}

/// Replays the last 30 days of requests under a draft. Lists the changed decisions that the user may see.
pub async fn replay(node: &Arc<Node>, user: ConsoleUser, Draft { file }: Draft) -> ApiResult {
    user.check_access(Screen::Rules)?;
    let (guard, node) = (REPLAYING.try_lock().map_err(|_| Reason::Overloaded)?, node.clone());
    run_blocking(move || {
        let (_replay_guard, draft, mut visible) = (guard, bundle::simulate::load_draft(&node.bundles, &file.0)?, Vec::new());
        let counts = replay_with(&node.log, &draft, now().minus(REPLAY_WINDOW_MS), |change| {
            let name = Tenant::parse(&change.tenant).ok().zip(RequestId::from_slice(&change.request_id));
            let row = name.map(|(tenant, id)| node.store.request(&tenant, &id)).transpose()?.flatten();
            if visible.len() < CHANGES_SHOWN && row.is_some_and(|row| user.access.views(&row.reserved_id.tenant, &row.reserved_id.key)) {
                visible.push(json!({ "time": change.time_ms, "summary": change.summary, "was": change.was, "is": change.now }));
            }
            Ok(true)
        })?;
        let changed = counts.tightened + counts.loosened + counts.otherwise;
        Ok(json!({ "requests": counts.requests, "changed": changed, "tightened": counts.tightened, "loosened": counts.loosened, "shown": visible }))
    })
    .await
}

/// Adds an admin's signature and stores the draft. Proposes it once enough admins have signed.
pub async fn sign(
    node: &Arc<Node>,
    user: ConsoleUser,
    SignParams { file, touch: passkey_response }: SignParams,
) -> ApiResult {
    node.check_not_fenced()?;
    let (_signing_guard, task_node) = (SIGNING.lock().await, node.clone());
    let (signed, mut response, has_enough_signatures) = run_blocking(move || {
        let (active, mut signed) = (&user.bundle, parse_draft(&file.0)?);
        let saved_drafts = stored_drafts(&task_node, active);
        for signature in saved_drafts
            .iter()
            .filter(|other| other.digest() == signed.digest())
            .flat_map(SignedBundle::signatures)
            .collect::<Vec<_>>()
        {
            // Of two signatures by one passkey, the longer has assertions from more consoles.
            if !signed
                .signatures()
                .iter()
                .any(|own| own.key_id == signature.key_id && own.signature.len() >= signature.signature.len())
            {
                signed.attach(signature.clone());
            }
        }
        add_signature(&mut signed, &user, &passkey_response)?;
        let response = describe(&task_node, active, &signed)?;
        if saved_drafts.len() >= DRAFTS_MAX && !path(&task_node, signed.digest()).exists() {
            return Err(Reason::Overloaded.into());
        }
        store_draft(&task_node, &signed)
            .map_err(|error| Refusal::new(Reason::Storage).with("detail", error.to_string()))?;
        let signers = signed.signers(active.admins()).map_or(0, |names| names.len());
        Ok((signed, response, active.admins().needed().is_some_and(|needed| signers >= needed)))
    })
    .await?;
    if has_enough_signatures && let Value::Object(members) = &mut response {
        let proposed = propose::propose(&node.bundles, &signed.to_bytes()).await?;
        members.insert("proposed".into(), json!(proposed.proposal.map(|proposal| proposal.state)));
        if let Err(error) = std::fs::remove_file(path(node, signed.digest())) {
            tracing::warn!(%error, "cannot remove a draft that has been proposed");
        }
    }
    Ok(response)
}

/// Merges new assertions with those that the same passkey made at other nodes' consoles.
fn add_signature(signed: &mut SignedBundle, user: &ConsoleUser, credential: &PasskeyResponse) -> Result<(), ApiError> {
    let enrolled =
        Some(credential.own_passkey(user)?).filter(|enrolled| enrolled.admin).ok_or(ApiError::UnknownPasskey)?;
    let (key_id, digest) = (enrolled.passkey.to_string(), signed.digest());
    let before = signed.signatures().iter().find(|own| own.key_id == key_id);
    let before = before.and_then(|own| PasskeySignature::decode(own.signature.as_slice()).ok()).unwrap_or_default();
    let mut by_console = std::collections::BTreeMap::new();
    for assertion in before.assertions.into_iter().chain(credential.assertions(enrolled)) {
        by_console.insert(enrolled.passkey.check(digest.as_bytes(), &assertion).map_err(ApiError::Passkey)?, assertion);
    }
    let assertions = by_console.into_values().take(enrolled.passkey.relying_party.consoles_needed).collect();
    signed.attach(Signature { key_id, signature: PasskeySignature { assertions, batch: Vec::new() }.encode_to_vec() });
    Ok(())
}

fn store_draft(node: &Node, signed: &SignedBundle) -> std::io::Result<()> {
    let (folder, path) = (node.config.data_dir.join(DRAFTS_DIR), path(node, signed.digest()));
    std::fs::create_dir_all(&folder)?;
    std::fs::write(folder.join("new"), signed.to_bytes())?;
    std::fs::File::open(folder.join("new"))?.sync_all()?;
    std::fs::rename(folder.join("new"), path)
}
