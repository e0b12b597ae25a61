//! Editing, testing and admin signing of draft bundles. A signed draft is stored in the format that `tally policy sign`
//! writes, so admins can mix the console and the CLI.
//!
//! A split draft is two such files, of which the second follows the first. The browser signs them one after the other.
//!
//! A replay evaluates past requests from the audit log under a draft, to show which decisions would change.

mod files;
mod review;

use super::response::{ApiError, ApiResult, Bytes, run_blocking};
use super::rules::FileTexts;
use super::sessions::ConsoleUser;
use super::webauthn::PasskeyResponse;
use crate::blocking;
use crate::clock::now;
use crate::features::bundle::{self, propose};
use crate::features::log::history::LoggedDecision;
use crate::features::log::replay::replay_with;
use crate::node::Node;
use files::StoredDraft;
use prost::Message as _;
use review::LoadedDraft;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use tally_domain::Reason;
use tally_domain::dsse::Signature;
use tally_domain::passkey::PasskeySignature;
use tally_policy::renewal::BACKDATE_MS;
use tally_policy::{Bundle, BundleVerifyError, Edit, Files, Screen, SignedBundle, Validity};
use tokio::sync::Mutex;

/// How far back a replay goes, and how many of its changes are shown.
const REPLAY_WINDOW_MS: u64 = 30 * 24 * 60 * 60 * 1_000;
const CHANGES_SHOWN: usize = 200;

/// Signing is serialised so that no signature is lost. Only one replay runs at a time, because each reads a month of
/// the log.
static SIGNING: Mutex<()> = Mutex::const_new(());
static REPLAYING: Mutex<()> = Mutex::const_new(());

/// Only one draft is checked at a time, because one with long lists takes hundreds of megabytes.
static CHECKING: Mutex<()> = Mutex::const_new(());

/// Where a draft comes from.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// Files from the browser, with the edits from a form.
    Files(FileTexts, Vec<Edit>),
    /// A signed draft stored at this node, identified by its digest.
    Kept(String),
    /// The contents of an uploaded bundle file.
    File(Bytes),
    /// Both files of a split draft, in either order.
    Pair(Bytes, Bytes),
    /// A draft to split into two bundles.
    Split(Bytes),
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

/// The stored drafts that follow the active bundle.
pub(super) fn stored_drafts(node: &Node, active: &Bundle) -> Vec<SignedBundle> {
    let all = files::all(node, active).into_iter().map(|draft| draft.signed);
    all.filter(|signed| signed.header().previous == Some(active.digest())).collect()
}

/// The drafts that still need admin signatures. A split draft is listed once, as its second bundle.
pub fn list(node: &Node, active: &Bundle) -> Vec<Value> {
    blocking::run(|| {
        let stored = files::all(node, active);
        // The final signature may have been added at another node, so skip drafts that are already proposed.
        let proposed = bundle::all(&node.bundles).unwrap_or_default();
        let is_listed = |draft: &&StoredDraft| {
            proposed.iter().all(|known| known.row.bundle.digest != draft.digest)
                && stored.iter().all(|other| other.signed.header().previous != Some(draft.digest))
        };
        let to_json = |StoredDraft { digest, signed }: &StoredDraft| {
            json!({
                "digest": digest.to_string(), "version": signed.header().version,
                "first": first_of(signed, &stored).map(|first| first.header().version),
                "signed_by": signed.signers(active.admins()).unwrap_or_default(),
            })
        };
        stored.iter().filter(is_listed).map(to_json).collect()
    })
}

/// The stored first bundle that this one follows, if it is the second bundle of a split draft.
fn first_of<'a>(second: &SignedBundle, stored: &'a [StoredDraft]) -> Option<&'a SignedBundle> {
    stored.iter().find(|first| Some(first.digest) == second.header().previous).map(|first| &first.signed)
}

fn parse_draft(bytes: &[u8]) -> Result<SignedBundle, ApiError> {
    Ok(SignedBundle::from_bytes(bytes).map_err(|error| propose::refusal(&error))?)
}

fn pack(files: &Files, previous: &Bundle) -> Result<SignedBundle, BundleVerifyError> {
    SignedBundle::pack(files, Some(previous), Validity::longest(files, now().minus(BACKDATE_MS)))
}

/// Validates a draft and describes its changes. Files that fail to load are returned with the error, so that no edits
/// are lost.
pub async fn check(node: &Arc<Node>, user: ConsoleUser, source: Source) -> ApiResult {
    user.check_access(Screen::Rules)?;
    let (guard, node) = (CHECKING.lock().await, node.clone());
    run_blocking(move || {
        let (_checking_guard, active) = (guard, &user.bundle);
        match source {
            Source::File(Bytes(bytes)) => describe(&node, active, parse_draft(&bytes)?, &files::all(&node, active)),
            Source::Kept(digest) => {
                let stored = files::all(&node, active);
                let draft = stored.iter().find(|draft| draft.digest.to_string() == digest);
                describe(&node, active, draft.ok_or(Reason::BundleNotFound)?.signed.clone(), &stored)
            }
            Source::Pair(Bytes(one), Bytes(other)) => {
                let mut both = [parse_draft(&one)?, parse_draft(&other)?];
                both.sort_by_key(|signed| signed.header().version);
                match both {
                    [first, second] if first.digest() == active.digest() => review::single(&node, active, second),
                    [first, second] => review::pair(&node, active, &LoadedDraft::new(first, active)?, second),
                }
            }
            Source::Split(Bytes(bytes)) => {
                let pair = LoadedDraft::new(parse_draft(&bytes)?, active)?.split(&node, active)?.pair;
                let pair = pair.ok_or_else(|| ApiError::invalid_parameter("the draft cannot be split"))?;
                let refusal = |error| propose::refusal(&error);
                let first = LoadedDraft::new(pack(&pair.first_files, active).map_err(refusal)?, active)?;
                review::pair(&node, active, &first, pack(&pair.second_files, &first.bundle).map_err(refusal)?)
            }
            Source::Files(before, edits) => {
                let version = Edit::Version { version: bundle::next_version(&node.bundles)? };
                let files: Files =
                    before.iter().map(|(path, text)| (path.clone(), text.clone().into_bytes())).collect();
                let files = edits.iter().chain([&version]).try_fold(files, |files, edit| edit.apply(files));
                match files.map_err(Into::into).and_then(|files| pack(&files, active)) {
                    Ok(signed) => review::single(&node, active, signed),
                    Err(problem) => Ok(json!({ "files": before, "problem": problem.to_string() })),
                }
            }
        }
    })
    .await
}

/// Describes a draft, together with its stored first bundle if it has one.
fn describe(node: &Node, active: &Bundle, signed: SignedBundle, stored: &[StoredDraft]) -> ApiResult {
    match first_of(&signed, stored) {
        Some(first) => review::pair(node, active, &LoadedDraft::new(first.clone(), active)?, signed),
        None => review::single(node, active, signed),
    }
}

/// Replays under a draft those requests of the last 30 days that the user's views cover.
pub async fn replay(node: &Arc<Node>, user: ConsoleUser, Draft { file }: Draft) -> ApiResult {
    user.check_access(Screen::Rules)?;
    let (guard, node) = (REPLAYING.try_lock().map_err(|_| Reason::Overloaded)?, node.clone());
    run_blocking(move || {
        let _replay_guard = guard;
        let draft = bundle::simulate::load_draft(&node.bundles, &file.0)?;
        let is_visible = |logged: &LoggedDecision| {
            logged.intent.as_ref().is_some_and(|intent| user.access.views(&intent.tenant, &intent.key))
        };
        let mut shown = Vec::new();
        let counts = replay_with(&node.log, &draft, now().minus(REPLAY_WINDOW_MS), is_visible, |change| {
            if shown.len() < CHANGES_SHOWN {
                shown.push(json!({
                    "time": change.time_ms, "summary": change.summary, "was": change.was, "is": change.now,
                }));
            }
            Ok(true)
        })?;
        let changed = counts.tightened + counts.loosened + counts.otherwise;
        Ok(json!({
            "requests": counts.requests, "changed": changed, "tightened": counts.tightened,
            "loosened": counts.loosened, "shown": shown,
        }))
    })
    .await
}

/// Adds an admin's signature and stores the draft. Proposes it once enough admins have signed, unless it waits for
/// its first bundle.
pub async fn sign(
    node: &Arc<Node>,
    user: ConsoleUser,
    SignParams { file, touch: passkey_response }: SignParams,
) -> ApiResult {
    node.check_not_fenced()?;
    let (_signing_guard, task_node) = (SIGNING.lock().await, node.clone());
    let (signed, response, is_complete) = run_blocking(move || {
        let (active, mut signed) = (&user.bundle, parse_draft(&file.0)?);
        let (saved_drafts, digest) = (files::all(&task_node, active), signed.digest());
        for signature in
            saved_drafts.iter().filter(|other| other.digest == digest).flat_map(|other| other.signed.signatures())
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
        let response = describe(&task_node, active, signed.clone(), &saved_drafts)?;
        files::store(&task_node, &signed, &saved_drafts)?;
        let signers = signed.signers(active.admins()).map_or(0, |names| names.len());
        let follows_active = signed.header().previous == Some(active.digest());
        Ok((signed, response, follows_active && active.admins().needed().is_some_and(|needed| signers >= needed)))
    })
    .await?;
    if !is_complete {
        return Ok(response);
    }
    let state = propose::propose(&node.bundles, &signed.to_bytes()).await?.proposal.map(|proposal| proposal.state);
    // A bundle that still lacks votes stays, because it may be the first one of a split draft.
    if state.as_deref() != Some(bundle::BundleState::Ready.as_str()) {
        blocking::run(|| files::remove(node, signed.digest()));
    }
    Ok(review::with(response, "proposed", json!(state)))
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
