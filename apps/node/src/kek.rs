//! Changes this node's KEKs. `wrap` uses the KEKs, and `maintain` does their background maintenance.

pub mod maintain;
pub mod wrap;

use crate::home_backup;
use crate::life::{self, Admitted, Call, Running, Turn, Work};
use crate::node::{Node, fresh_rng, now};
use crate::wire::reply;
use rand::Rng as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::ports::hsm::{HsmError, KekId, KekMade};
use tally_domain::{Action, Intent, KekVersion, KeyName, Reason, Refusal};
use tally_signer::admit::Opened;
use tally_signer::kek::{KekChanging, KekView, Plan, admit_change_kek, new_version};
use tally_signer::request::Started;

/// Maximum attempts to generate a key in the HSM. An attempt that timed out may have left a key behind. That key has
/// wrapped nothing, and its ID is not recorded anywhere.
const TOKEN_TRIES_MAX: u32 = 3;

/// Changes a KEK for a client and returns the encoded response. The same intent always gets the same bytes.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when another node has the KEK: this node then logs nothing.
pub async fn change(call: Call) -> Result<Vec<u8>, Refusal> {
    let request = call.open(Action::ChangeKek).await?;
    let (node, key) = (request.node.clone(), request.opened.intent().key.clone());
    let answer = life::run(request, admit).await?;
    home_backup::saved(&node, &key).await.map(|()| answer)
}

fn admit(node: &Node, opened: Opened, _: Option<&[u8]>) -> Admitted<ChangeKek> {
    let delay = node.config.wrap.destroy_delay_min.ms;
    with_kek(node, opened, |opened, kek| {
        Ok((admit_change_kek(opened, kek, delay, node.name(), &node.bundle(), now())?, ChangeKek))
    })
}

struct ChangeKek;

impl Work for ChangeKek {
    type Ask = KekChanging;
    type Answer = Vec<u8>;

    /// Covers [`TOKEN_TRIES_MAX`] attempts that each run until the HSM's deadline.
    const TIME_MAX: Duration = Duration::from_secs(20);

    async fn prepare<'a>(node: &'a Arc<Node>, _: &Intent) -> Turn<'a> {
        Some(node.keks.change().await)
    }

    fn repeat(_: &Node, _: &Intent, result: &[u8]) -> Result<Option<Self::Answer>, Refusal> {
        Ok(Some(result.to_vec()))
    }

    async fn work(
        self,
        node: &Arc<Node>,
        started: Started<Self::Ask>,
        running: &Running,
    ) -> Result<Self::Answer, Refusal> {
        let kek = &started.intent().key;
        let (version, transfer) = match started.ask().plan {
            Plan::Make(number) => {
                let (id, made) = on_token(node).await?;
                (new_version(number, id, &made, now()), made.transfer)
            }
            Plan::Replicate(version) => {
                replicate(node, kek, &version).await?;
                (version, None)
            }
            Plan::Move { from, to, .. } => (KekVersion { state: to, ..from }, None),
        };
        running.record(started.step(&version, transfer.clone(), &node.boot, now())).await?;
        node.keks.put(kek, version, transfer);
        tracing::info!(%kek, version = %version.number, state = version.state.as_str(), "the KEK was changed");
        Ok(started.answer(&version))
    }
}

/// Copies a version to the standby HSM. If the check values differ, that HSM holds a different key under the same ID.
async fn replicate(node: &Arc<Node>, kek: &KeyName, version: &KekVersion) -> Result<(), Refusal> {
    let rows = node.store.kek_versions(Some(kek))?;
    let transfer = rows.into_iter().find(|row| row.version.number == version.number).and_then(|row| row.transfer);
    let transfer = transfer.ok_or(Reason::KekNotReplicable)?;
    match node.hsm.replicate_kek(version.id, transfer).await {
        Ok(check_value) if check_value == version.check_value => {
            node.keks.note_transferred(version.id);
            Ok(())
        }
        Ok(check_value) => {
            tracing::error!(kek = %kek, version = %version.number, %check_value, "the standby HSM holds a different key under this ID");
            Err(Reason::Hsm.into())
        }
        Err(HsmError::Configuration { what }) => {
            tracing::warn!(kek = %kek, version = %version.number, what, "the KEK version is in only one HSM");
            Err(Reason::KekNotReplicable.into())
        }
        Err(error) => Err(reply::of_hsm(&error)),
    }
}

/// Calls `admit` with the KEK that the intent names.
///
/// # Errors
/// `KEY_NOT_FOUND`; `KEY_PURPOSE` when the name belongs to a threshold key; any error of `admit`.
fn with_kek<T>(
    node: &Node,
    opened: Opened,
    admit: impl FnOnce(Opened, KekView<'_>) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let Intent { key, tenant, .. } = opened.intent();
    let held = node.hsm_keys.get(key).ok_or_else(|| match node.keys.get(key) {
        Some(held) if held.record.tenant == *tenant => {
            Refusal::new(Reason::KeyPurpose).with("purpose", held.record.purpose.as_str())
        }
        _ => Reason::KeyNotFound.into(),
    })?;
    let (versions, freezes) = (node.keks.versions(key), node.freezes.known());
    admit(opened, KekView { record: &held.record, state: held.state(), versions: &versions, freezes: &freezes })
}

/// Generates the key for a KEK version in the HSM.
///
/// # Errors
/// `HSM`.
pub async fn on_token(node: &Arc<Node>) -> Result<(KekId, KekMade), Refusal> {
    let mut error = HsmError::Busy;
    for _ in 0..TOKEN_TRIES_MAX {
        let mut id = KekId([0; 16]);
        fresh_rng().fill_bytes(&mut id.0);
        match home_backup::make::kek(node, id).await? {
            Ok(made) => return Ok((id, made)),
            Err(late @ HsmError::Deadline { .. }) => error = late,
            Err(other) => return Err(reply::of_hsm(&other)),
        }
    }
    Err(reply::of_hsm(&error))
}
