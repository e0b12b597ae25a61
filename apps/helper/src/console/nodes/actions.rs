//! Submits the intents that a user signs on behalf of a client. That client's rules decide them.

use crate::console::Console;
use crate::console::response::{ApiError, ApiResult};
use crate::console::sessions::ConsoleUser;
use crate::console::webauthn::SignedPayloads;
use serde::Serialize;
use tally_channel::Proto;
use tally_channel::console::{Submit, Submitted, Unstopped};
use tally_domain::intent::PAYLOAD_TYPE;
use tally_domain::{Action, Intent, KeyName, Reason, Refusal};

#[derive(Serialize)]
pub struct Stopped {
    not_told: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unstopped: Option<VisibleUnstopped>,
}

#[derive(Serialize)]
struct VisibleUnstopped {
    names: Vec<KeyName>,
    has_hidden: bool,
    complete: bool,
}

#[derive(Serialize)]
pub struct Unfrozen {
    pending: bool,
    not_told: Vec<String>,
}

/// Freezes, or vetoes a proposal.
pub async fn freeze_or_veto(console: &Console, user: &ConsoleUser, signed: SignedPayloads) -> ApiResult<Stopped> {
    let Submitted { not_told, unstopped } =
        submit(console, user, signed, &[Action::Freeze, Action::VetoPolicy]).await?;
    let unstopped = unstopped.map(|Unstopped { keys, complete }| {
        let visible = keys.iter().filter(|key| user.sees_key(&key.tenant, &key.name));
        let names: Vec<_> = visible.map(|key| key.name.clone()).collect();
        VisibleUnstopped { has_hidden: names.len() < keys.len(), names, complete }
    });
    Ok(Stopped { not_told, unstopped })
}

/// Lifts freezes, or leaves the request pending if it needs approvals.
pub async fn unfreeze(console: &Console, user: &ConsoleUser, signed: SignedPayloads) -> ApiResult<Unfrozen> {
    match submit(console, user, signed, &[Action::Unfreeze]).await {
        Ok(Submitted { not_told, .. }) => Ok(Unfrozen { pending: false, not_told }),
        Err(ApiError::Refused(refusal)) if refusal.reason == Reason::ApprovalsRequired => {
            Ok(Unfrozen { pending: true, not_told: Vec::new() })
        }
        Err(error) => Err(error),
    }
}

async fn submit(
    console: &Console,
    user: &ConsoleUser,
    signed: SignedPayloads,
    expected: &[Action],
) -> ApiResult<Submitted> {
    let envelope = signed.envelope(user, PAYLOAD_TYPE)?;
    if !expected.contains(&Intent::read_unverified(&envelope).map_err(Refusal::from)?.action) {
        return Err(Refusal::malformed("action").into());
    }
    Ok(console.node.call(Submit(Proto(envelope))).await?)
}
