//! The console's reads of bundles, and the replay of a draft.

use crate::blocking;
use crate::clock::now;
use crate::features::bundle::{self, BundleState, consents, editions, renewal};
use crate::features::log::history::LoggedDecision;
use crate::features::log::replay::replay_with;
use crate::net::helper::NamedFile;
use crate::node::Node;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_channel::Proto;
use tally_channel::console::{
    ActiveBundle, BundleContent, CheckEdition, GetActiveBundle, GetBundle, KnownBundle, ListBundles, ListKeyTenants,
    ProposalState, Replay, Replayed,
};
use tally_domain::{Digest, Edition, KeyName, Reason, Refusal, Tenant};
use tally_policy::{Files, Screen};

/// How far back a replay goes, and how many of its changes are shown.
const REPLAY_WINDOW_MS: u64 = 30 * 24 * 60 * 60 * 1_000;
const CHANGES_SHOWN: usize = 200;

pub fn active(node: &Arc<Node>, _: GetActiveBundle) -> Result<ActiveBundle, Refusal> {
    let bundle = node.bundle();
    // The helper learns of new users here, so this is also when it may begin to read their trial keys.
    let trial_keys = node.config.console.as_ref().and_then(|section| section.trial_keys.as_ref());
    if let Some((folder, console)) = trial_keys.zip(bundle.console()) {
        let paths = console.passkeys.iter().map(|enrolled| folder.join(format!("{}.key", enrolled.user)));
        node.helpers.console.allow_files("trial", paths.map(|path| NamedFile { path, is_secret: false }).collect());
    }
    let renews_at_ms = renewal::scheduled_renewal(&node.bundles).map(|(start, _)| start.0);
    Ok(ActiveBundle { digest: bundle.digest().0, renews_at_ms })
}

pub async fn content(
    node: Arc<Node>,
    directory: Arc<Option<Files>>,
    call: GetBundle,
) -> Result<BundleContent, Refusal> {
    Ok(match &*directory {
        Some(files) => BundleContent::Directory(files.clone()),
        None => BundleContent::Signed(Proto(blocking::run(|| bundle::bytes(&node.bundles, &Digest(call.0)))?)),
    })
}

pub fn list(node: &Arc<Node>, _: ListBundles) -> Result<Vec<KnownBundle>, Refusal> {
    let describe = |known: &bundle::KnownBundle| {
        Ok(KnownBundle {
            version: known.row.bundle.version,
            digest: known.row.bundle.digest.0,
            state: match known.state {
                BundleState::TimeLocked => Some(ProposalState::Waiting),
                BundleState::Ready => Some(ProposalState::Ready),
                BundleState::Scheduled => Some(ProposalState::Scheduled),
                BundleState::Held { .. } => Some(ProposalState::Held),
                _ => None,
            },
            due_ms: known.row.vote_due_at.0,
            vetoes: known.vetoes.len(),
            is_pending: renewal::is_pending(&node.bundles, known)?,
        })
    };
    bundle::all(&node.bundles)?.iter().map(describe).collect()
}

pub fn key_tenants(node: &Arc<Node>, _: ListKeyTenants) -> Result<BTreeMap<KeyName, Tenant>, Refusal> {
    let in_hsms = node.hsm_keys.all().into_iter().map(|key| (key.record.name.clone(), key.record.tenant.clone()));
    let threshold = node.keys.all().into_iter().map(|key| (key.record.name.clone(), key.record.tenant.clone()));
    Ok(in_hsms.chain(threshold).collect())
}

pub fn check_edition(node: &Arc<Node>, CheckEdition(number): CheckEdition) -> Result<(), Refusal> {
    let edition = Edition::from_number(number).ok_or(Reason::BundleEdition)?;
    let active = node.bundle();
    editions::check(&node.bundles, &active, edition, &consents::declared_gone(&node.bundles, active.roster()))
}

/// A replay runs in the node because it needs each request's full content, which the helper must not have.
pub async fn replay(node: Arc<Node>, Replay { draft, user }: Replay) -> Result<Replayed, Refusal> {
    let access = Some(node.bundle().user_access(&user)).filter(|access| access.can_open(Screen::Rules));
    let access = access.ok_or(Reason::Acl)?;
    let is_visible = |logged: &LoggedDecision| {
        logged.intent.as_ref().is_some_and(|intent| access.views(&intent.tenant, &intent.key))
    };
    blocking::run(|| {
        let draft = bundle::simulate::load_draft(&node.bundles, &draft.0)?;
        let mut first_changes = Vec::new();
        let counts = replay_with(&node.log, &draft, now().minus(REPLAY_WINDOW_MS), is_visible, |change| {
            if first_changes.len() < CHANGES_SHOWN {
                // The console does not show limit buckets, whose names are made of a request's content.
                first_changes.push(Proto(tally_proto::v1::ReplayChange { limits: Vec::new(), ..change }));
            }
            Ok(true)
        })?;
        Ok(Replayed { counts: Proto(counts), first_changes })
    })
}
