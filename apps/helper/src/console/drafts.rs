//! Editing, testing and admin signing of draft bundles. A signed draft is stored in the format that `tally policy sign`
//! writes, so admins can mix the console and the CLI.
//!
//! A split draft is two such files, of which the second follows the first. The browser signs them one after the other.
//!
//! A replay evaluates past requests from the audit log under a draft, to show which decisions would change.

mod files;
mod review;

use super::Console;
use super::response::{ApiError, ApiResult, Bytes};
use super::rules::FileTexts;
use super::sessions::ConsoleUser;
use super::webauthn::PasskeyResponse;
use crate::blocking;
use crate::clock::now;
use files::StoredDraft;
use prost::Message as _;
use review::{LoadedDraft, Reviewed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tally_channel::Proto;
use tally_channel::console::{ListBundles, Propose, Replay, Replayed};
use tally_domain::dsse::Signature;
use tally_domain::passkey::PasskeySignature;
use tally_domain::{Coded as _, Reason};
use tally_policy::renewal::BACKDATE_MS;
use tally_policy::{Bundle, BundleVerifyError, Files, Screen, SignedBundle, Validity};
use tally_policy_tools::Edit;
use tokio::sync::Mutex;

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

#[derive(Serialize)]
pub struct ListedDraft {
    digest: String,
    version: u64,
    /// The version of a split draft's first bundle.
    first: Option<u64>,
    signed_by: BTreeSet<String>,
}

#[derive(Serialize)]
pub struct ReplayResult {
    requests: u64,
    changed: u64,
    tightened: u64,
    loosened: u64,
    shown: Vec<ChangedDecision>,
}

#[derive(Serialize)]
struct ChangedDecision {
    time: u64,
    summary: String,
    was: String,
    is: String,
}

#[derive(Serialize)]
pub struct SignedDraft {
    #[serde(flatten)]
    review: Reviewed,
    /// The state as in gRPC's `Proposal`, if this was the last signature.
    #[serde(skip_serializing_if = "Option::is_none")]
    proposed: Option<String>,
}

/// The stored drafts that follow the active bundle.
pub(super) fn stored_drafts(active: &Bundle) -> Vec<SignedBundle> {
    let all = files::all(active).into_iter().map(|draft| draft.signed);
    all.filter(|signed| signed.header().previous == Some(active.digest())).collect()
}

/// The drafts that still need admin signatures. A split draft is listed once, as its second bundle.
pub fn list(console: &Console, active: &Bundle) -> ApiResult<Vec<ListedDraft>> {
    blocking::run(|| {
        let stored = files::all(active);
        // The final signature may have been added at another node, so skip drafts that are already proposed.
        let proposed = console.node.call_blocking(ListBundles)?;
        let is_listed = |draft: &&StoredDraft| {
            proposed.iter().all(|known| known.digest != draft.digest.0)
                && stored.iter().all(|other| other.signed.header().previous != Some(draft.digest))
        };
        let listed = |StoredDraft { digest, signed }: &StoredDraft| ListedDraft {
            digest: digest.to_string(),
            version: signed.header().version,
            first: first_of(signed, &stored).map(|first| first.header().version),
            signed_by: signed.signers(active.admins()).unwrap_or_default(),
        };
        Ok(stored.iter().filter(is_listed).map(listed).collect())
    })
}

/// The stored first bundle that this one follows, if it is the second bundle of a split draft.
fn first_of<'a>(second: &SignedBundle, stored: &'a [StoredDraft]) -> Option<&'a SignedBundle> {
    stored.iter().find(|first| Some(first.digest) == second.header().previous).map(|first| &first.signed)
}

fn pack(files: &Files, previous: &Bundle) -> Result<SignedBundle, BundleVerifyError> {
    SignedBundle::pack(files, Some(previous), Validity::longest(files, now().minus(BACKDATE_MS)))
}

/// Validates a draft and describes its changes. Files that fail to load are returned with the error, so that no edits
/// are lost.
pub async fn check(console: &Console, user: &ConsoleUser, source: Source) -> ApiResult<Reviewed> {
    user.check_access(Screen::Rules)?;
    let _checking_guard = CHECKING.lock().await;
    let active = &user.bundle;
    blocking::run(|| match source {
        Source::File(Bytes(bytes)) => describe(console, active, SignedBundle::from_bytes(&bytes)?, &files::all(active)),
        Source::Kept(digest) => {
            let stored = files::all(active);
            let draft = stored.iter().find(|draft| draft.digest.to_string() == digest);
            describe(console, active, draft.ok_or(Reason::BundleNotFound)?.signed.clone(), &stored)
        }
        Source::Pair(Bytes(one), Bytes(other)) => {
            let mut both = [SignedBundle::from_bytes(&one)?, SignedBundle::from_bytes(&other)?];
            both.sort_by_key(|signed| signed.header().version);
            match both {
                [first, second] if first.digest() == active.digest() => review::single(console, active, second),
                [first, second] => review::pair(console, active, &LoadedDraft::new(first, active)?, second),
            }
        }
        Source::Split(Bytes(bytes)) => {
            let pair = LoadedDraft::new(SignedBundle::from_bytes(&bytes)?, active)?.split(console, active)?.pair;
            let pair = pair.ok_or_else(|| ApiError::invalid_parameter("the draft cannot be split"))?;
            let first = LoadedDraft::new(pack(&pair.first_files, active)?, active)?;
            let version = Edit::Version { version: console.bundles.next_version_blocking(&first.bundle)? };
            let second_files = version.apply(pair.second_files).map_err(BundleVerifyError::from)?;
            review::pair(console, active, &first, pack(&second_files, &first.bundle)?)
        }
        Source::Files(before, edits) => {
            let version = Edit::Version { version: console.bundles.next_version_blocking(active)? };
            let files: Files = before.iter().map(|(path, text)| (path.clone(), text.clone().into_bytes())).collect();
            let files = edits.iter().chain([&version]).try_fold(files, |files, edit| edit.apply(files));
            match files.map_err(Into::into).and_then(|files| pack(&files, active)) {
                Ok(signed) => review::single(console, active, signed),
                Err(problem) => Ok(Reviewed::Invalid { files: before, problem: problem.text() }),
            }
        }
    })
}

/// Describes a draft, together with its stored first bundle if it has one.
fn describe(console: &Console, active: &Bundle, signed: SignedBundle, stored: &[StoredDraft]) -> ApiResult<Reviewed> {
    match first_of(&signed, stored) {
        Some(first) => review::pair(console, active, &LoadedDraft::new(first.clone(), active)?, signed),
        None => review::single(console, active, signed),
    }
}

/// Replays under a draft those requests of the last 30 days that the user's views cover.
pub async fn replay(console: &Console, user: &ConsoleUser, Draft { file }: Draft) -> ApiResult<ReplayResult> {
    user.check_access(Screen::Rules)?;
    let _replay_guard = REPLAYING.try_lock().map_err(|_| Reason::Overloaded)?;
    let call = Replay { draft: Proto(file.0), user: user.user_name.clone() };
    let Replayed { counts: Proto(counts), first_changes } = console.node.call(call).await?;
    let shown = first_changes.into_iter().map(|Proto(change)| ChangedDecision {
        time: change.time_ms,
        summary: change.summary,
        was: change.was,
        is: change.now,
    });
    Ok(ReplayResult {
        requests: counts.requests,
        changed: counts.tightened + counts.loosened + counts.otherwise,
        tightened: counts.tightened,
        loosened: counts.loosened,
        shown: shown.collect(),
    })
}

/// Adds an admin's signature and stores the draft. Proposes it once enough admins have signed, unless it waits for
/// its first bundle.
pub async fn sign(
    console: &Console,
    user: &ConsoleUser,
    SignParams { file, touch: passkey_response }: SignParams,
) -> ApiResult<SignedDraft> {
    let _signing_guard = SIGNING.lock().await;
    let (signed, review, is_complete) = blocking::run(|| -> ApiResult<_> {
        let active = &user.bundle;
        let mut signed = SignedBundle::from_bytes(&file.0)?;
        let saved_drafts = files::all(active);
        let digest = signed.digest();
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
        add_signature(&mut signed, user, &passkey_response)?;
        let review = describe(console, active, signed.clone(), &saved_drafts)?;
        files::store(&signed, &saved_drafts)?;
        let signers = signed.signers(active.admins()).map_or(0, |names| names.len());
        let follows_active = signed.header().previous == Some(active.digest());
        Ok((signed, review, follows_active && active.admins().needed().is_some_and(|needed| signers >= needed)))
    })?;
    if !is_complete {
        return Ok(SignedDraft { review, proposed: None });
    }
    let Proto(response) = console.node.call(Propose(Proto(signed.to_bytes()))).await?;
    let state = response.proposal.map(|proposal| proposal.state);
    // A bundle that still lacks votes stays, because it may be the first one of a split draft.
    if state.as_deref() != Some("ready") {
        blocking::run(|| files::remove(signed.digest()));
    }
    Ok(SignedDraft { review, proposed: state })
}

/// Merges new assertions with those that the same passkey made at other nodes' consoles.
fn add_signature(signed: &mut SignedBundle, user: &ConsoleUser, credential: &PasskeyResponse) -> Result<(), ApiError> {
    let enrolled =
        Some(credential.own_passkey(user)?).filter(|enrolled| enrolled.admin).ok_or(ApiError::UnknownPasskey)?;
    let key_id = enrolled.passkey.to_string();
    let digest = signed.digest();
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
