//! The console's view of the active bundle and its proposed successors.

pub(super) mod changes;
mod summary;

pub use summary::{RuleInContext, rule_in_context};

use super::Console;
use super::drafts::{self, ListedDraft};
use super::response::{ApiError, ApiResult};
use super::sessions::ConsoleUser;
use crate::blocking;
use changes::{Hidden, ShownChange};
use serde::Serialize;
use std::collections::BTreeMap;
use summary::{List, Summary, Vocabulary};
use tally_channel::console::{KnownBundle, ListBundles, ProposalState};
use tally_domain::{Digest, Reason};
use tally_policy::{Screen, SignedBundle};

/// The longest search text, which is longer than any address or payee name.
const SEARCH_MAX_BYTES: usize = 512;

/// Bundle files as the browser handles them: text by path.
pub type FileTexts = BTreeMap<String, String>;

#[derive(Serialize)]
pub struct Active {
    version: u64,
    digest: String,
    until: Option<u64>,
    time_lock: u64,
    words: Summary,
    vocabulary: Vocabulary,
    proposals: Vec<Proposal>,
    drafts: Vec<ListedDraft>,
}

#[derive(Serialize)]
pub struct ActiveFiles {
    files: FileTexts,
}

#[derive(Serialize)]
pub struct FoundPayees {
    lists: Vec<List>,
}

#[derive(Serialize)]
pub struct Vetoable {
    proposals: Vec<Proposal>,
}

#[derive(Serialize)]
pub struct Proposal {
    version: u64,
    digest: String,
    due: u64,
    state: ProposalState,
    vetoes: usize,
    changes: Vec<ShownChange>,
    hidden: Hidden,
}

/// The files of a bundle as text. Fails if one is not UTF-8.
pub fn file_texts(signed: &SignedBundle) -> Result<FileTexts, ApiError> {
    let text = |(path, content): (String, Vec<u8>)| match String::from_utf8(content) {
        Ok(text) => Ok((path, text)),
        Err(_) => Err(ApiError::invalid_parameter(format!("{path} is not UTF-8, so the console cannot show it"))),
    };
    signed.files().map_err(ApiError::invalid_parameter)?.into_iter().map(text).collect()
}

/// Describes the active bundle. Its files are left out, because long lists make them many megabytes.
pub async fn active_bundle(console: &Console, user: &ConsoleUser) -> ApiResult<Active> {
    user.check_access(Screen::Rules)?;
    let bundle = &user.bundle;
    Ok(Active {
        version: bundle.version(),
        digest: bundle.digest().to_string(),
        until: bundle.header().validity.map(|valid| valid.not_after.0),
        time_lock: bundle.header().time_lock_ms,
        words: blocking::run(|| summary::of(bundle)),
        vocabulary: summary::vocabulary(bundle),
        proposals: proposals(console, user).await?,
        drafts: drafts::list(console, bundle)?,
    })
}

/// The files of the active bundle, from which a draft starts.
pub fn active_files(console: &Console, user: &ConsoleUser) -> ApiResult<ActiveFiles> {
    user.check_access(Screen::Rules)?;
    blocking::run(|| Ok(ActiveFiles { files: file_texts(&console.bundles.signed_blocking(user.bundle.digest())?)? }))
}

#[derive(serde::Deserialize)]
pub struct PayeeSearch {
    text: String,
}

/// Finds list entries by a part of their address or name.
pub fn search_payees(user: &ConsoleUser, PayeeSearch { text }: PayeeSearch) -> ApiResult<FoundPayees> {
    user.check_access(Screen::Rules)?;
    if text.len() > SEARCH_MAX_BYTES {
        return Err(ApiError::invalid_parameter(format!("the search text is longer than {SEARCH_MAX_BYTES} bytes")));
    }
    Ok(FoundPayees { lists: blocking::run(|| summary::lists(&user.bundle, text.trim())) })
}

/// The proposals alone, for a user who may veto but may not read the policy.
pub async fn vetoable(console: &Console, user: &ConsoleUser) -> ApiResult<Vetoable> {
    if user.access.clients.is_empty() {
        return Err(Reason::Acl.into());
    }
    Ok(Vetoable { proposals: proposals(console, user).await? })
}

/// The bundles that can still be vetoed, with the changes that the user may read.
pub async fn proposals(console: &Console, user: &ConsoleUser) -> ApiResult<Vec<Proposal>> {
    let mut open = Vec::new();
    for KnownBundle { version, digest, state, due_ms, vetoes, .. } in console.node.call(ListBundles).await? {
        let Some(state) = state else { continue };
        let digest = Digest(digest);
        let (changes, hidden) = blocking::run(|| changes::of_proposal(console, digest, user))?;
        open.push(Proposal { version, digest: digest.to_string(), due: due_ms, state, vetoes, changes, hidden });
    }
    Ok(open)
}
