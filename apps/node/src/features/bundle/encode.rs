//! Encodes a bundle's state for clients.

use crate::features::bundle::{self, BundleContext, KnownBundle};
use prost::Message as _;
use tally_domain::activation::{BundleCertificate, BundleVote};
use tally_policy::{Change, Direction, changes};
use tally_proto::v1;

/// Encodes a bundle's state for clients, with its votes, its vetoes and, while it can still become active, its changes.
pub fn proposal_to_proto(ctx: &BundleContext, known: &KnownBundle) -> v1::Proposal {
    let row = &known.row;
    // Expired proposals stay open, and loading them all would outlast the call.
    let is_pending = known.has_vote || bundle::renewal::is_pending(ctx, known).unwrap_or(true);
    let changes = if is_pending { changes_from_active(ctx, known) } else { Vec::new() };
    v1::Proposal {
        version: row.bundle.version,
        digest: row.bundle.digest.0.to_vec(),
        previous: row.previous.map(|p| p.0.to_vec()).unwrap_or_default(),
        state: known.state.as_str().into(),
        first_seen_ms: row.first_seen.0,
        due_ms: row.previous.map_or(0, |_| row.vote_due_at.0),
        activated_ms: row.activated.as_ref().map_or(0, |(_, at)| at.0),
        tightens: row.restrictive,
        vetoed_by: known.vetoes.iter().map(|v| v.vetoed_by.to_string()).collect(),
        voted_by: voters(ctx, known),
        changes: changes.iter().map(change_to_proto).collect(),
    }
}

fn changes_from_active(ctx: &BundleContext, known: &KnownBundle) -> Vec<Change> {
    bundle::load_stored(ctx, &known.row.bundle.digest).map(|next| changes(&ctx.bundle(), &next)).unwrap_or_default()
}

fn voters(ctx: &BundleContext, known: &KnownBundle) -> Vec<String> {
    let certificate = known.row.activated.as_ref().map(|(bytes, _)| BundleCertificate::decode(bytes.as_slice()));
    let votes = certificate.and_then(Result::ok).map(|c| c.votes).unwrap_or_default();
    let bundle = ctx.bundle();
    votes
        .iter()
        .filter_map(|s| {
            Some(
                bundle
                    .roster()
                    .verify_with_history(|past_roster| BundleVote::verify(s, past_roster))
                    .ok()?
                    .0
                    .to_string(),
            )
        })
        .collect()
}

pub(super) fn change_to_proto(change: &Change) -> v1::Change {
    let direction = match change.direction {
        Direction::Restrictive => "tighter",
        Direction::Permissive => "looser",
    };
    let Change { file, item, description, .. } = change.clone();
    v1::Change { direction: direction.into(), file, item, words: description.into() }
}
