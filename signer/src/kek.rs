//! Changes to a key-encryption key (KEK). The home node admits the intent, the version changes state, and the audit log
//! names the request. The only change without a request is destroying a version whose scheduled destruction is due.

use crate::approval::unless_closed;
use crate::boot::BootIdentity;
use crate::freeze::unless_frozen;
use crate::freeze_ledger::Freezes;
use crate::hsm_sign::check_is_home;
use crate::intent::{VerifiedIntent, check_admin_times, check_bundle_version, expect_action};
use crate::kek_summary::describe;
use crate::operation::Operation;
use crate::request::{ClearedPermit, Permit, complete};
use prost::Message as _;
use tally_audit::event::{CausingRequest, EventBody, KekChanged, KekCreated};
use tally_domain::kek::{DESTROY_DELAY_MAX_MS, KEK_VERSIONS_MAX};
use tally_domain::key::KeyState;
use tally_domain::{
    Action, HsmKeyRecord, Intent, KekChange, KekEvent, KekNumber, KekSpec, KekState, KekVersion, KeyName, Material,
    NodeName, Purpose, Reason, Refusal, UnixMillis,
};
use tally_policy::{Bundle, PolicyAction};
use tally_ports::hsm::{self, KekId};
use tally_ports::store::{KekWrite, Write, WriteBatch};

/// A KEK as stored on its home node.
#[derive(Debug, Clone, Copy)]
pub struct KekView<'a> {
    pub record: &'a HsmKeyRecord,
    /// Active once a majority of nodes has registered its name.
    pub state: KeyState,
    /// All its versions, ordered by number. Empty except on the home node.
    pub versions: &'a [KekVersion],
    /// The freezes that this node knows.
    pub freezes: &'a Freezes,
}

impl<'a> KekView<'a> {
    /// One of its versions.
    ///
    /// # Errors
    /// `KEK_VERSION_UNKNOWN`.
    pub fn version(&self, number: KekNumber) -> Result<&'a KekVersion, Refusal> {
        let found = self.versions.iter().find(|v| v.number == number);
        found.ok_or_else(|| Refusal::new(Reason::KekVersionUnknown).with("version", number.to_string()))
    }

    /// Checks that an intent comes from the KEK's tenant, is for this KEK at its home node, and is valid now. Every
    /// call to a KEK begins with this.
    pub(crate) fn check(
        &self,
        intent: &Intent,
        me: &NodeName,
        bundle: &Bundle,
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        if self.record.tenant != intent.tenant || self.record.name != intent.key {
            return Err(Reason::KeyNotFound.into());
        }
        check_is_home(&self.record.home, me, bundle.roster())?;
        check_admin_times(intent, bundle, now)?;
        check_bundle_version(intent, bundle)?;
        if !matches!(self.record.material, Material::Kek { .. }) || intent.purpose != Purpose::Wrap {
            return Err(Refusal::new(Reason::KeyPurpose).with("purpose", self.record.purpose.as_str()));
        }
        if self.state != KeyState::Active {
            return Err(Reason::KeyNotActive.into());
        }
        intent.order(intent.action)?;
        self.freezes.check(&intent.key)
    }
}

/// A change of a KEK, planned against its versions.
#[derive(Debug)]
pub struct PlannedKekChange {
    change: KekChange,
    /// The change to carry out.
    pub plan: KekPlan,
}

impl Operation for PlannedKekChange {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        let number = match self.plan {
            KekPlan::Generate(number) => number,
            KekPlan::Replicate(version) | KekPlan::Transition { from: version, .. } => version.number,
        };
        PolicyAction::ChangeKek(self.change, number)
    }

    fn summary(&self, intent: &Intent, _: &Bundle) -> String {
        describe(intent).unwrap_or_default()
    }
}

/// The change to carry out.
#[derive(Debug, Clone, Copy)]
pub enum KekPlan {
    /// The HSM generates a version with this number.
    Generate(KekNumber),
    /// A version is copied to the standby HSM. Its state does not change.
    Replicate(KekVersion),
    /// A version changes its state.
    Transition {
        /// The version as it is.
        from: KekVersion,
        /// The event that changes it.
        event: KekEvent,
        /// Its state afterwards.
        to: KekState,
    },
}

impl ClearedPermit<PlannedKekChange> {
    /// Returns the write batch with the change, its audit log entry and its response. The batch fails if the KEK is
    /// frozen by commit time. `version` is the version after the change. For a new version, `standby_copy` is its key
    /// material encrypted for the node's standby HSM, if there is one.
    pub fn batch(
        &self,
        version: &KekVersion,
        standby_copy: Option<Vec<u8>>,
        boot: &BootIdentity,
        now: UnixMillis,
    ) -> WriteBatch {
        let kek = &self.intent().key;
        let number = version.number;
        let changed_event = |event| {
            EventBody::KekChanged(KekChanged {
                cause: Some(request_ref(self.verified())),
                kek: kek.clone(),
                number,
                event,
            })
        };
        let (write, entry) = match self.operation().plan {
            KekPlan::Generate(_) => {
                let put = KekWrite::Put { kek: kek.clone(), version: *version, wrapped_for_standby: standby_copy };
                (Some(put), EventBody::KekCreated(created_event(self.verified(), version)))
            }
            KekPlan::Replicate(_) => (None, changed_event(KekEvent::Replicated)),
            KekPlan::Transition { from, event, to } => (
                Some(KekWrite::Change { kek: kek.clone(), number, from: from.state, to, at: now }),
                changed_event(event),
            ),
        };
        let writes = write.map(Write::Kek).into_iter().chain([complete(self.intent(), self.response(version), now)]);
        let batch = WriteBatch { writes: writes.collect(), log_entries: vec![boot.log_entry(now, entry)] };
        unless_frozen(unless_closed(batch, self.verified()), kek)
    }

    /// The answer, byte for byte as it is stored.
    pub fn response(&self, version: &KekVersion) -> Vec<u8> {
        KekResult { version: Some(version.into()), rule: self.rule().into() }.encode_to_vec()
    }
}

/// The answer to a change; field numbers are those of `ChangeKekResponse` in `proto/`.
#[derive(Clone, PartialEq, prost::Message)]
struct KekResult {
    #[prost(message, optional, tag = "1")]
    version: Option<WireVersion>,
    #[prost(string, tag = "2")]
    rule: String,
}

/// A version as clients see it; field numbers are those of `KekVersion` in `proto/`.
#[derive(Clone, PartialEq, prost::Message)]
struct WireVersion {
    #[prost(uint32, tag = "1")]
    number: u32,
    #[prost(string, tag = "2")]
    state: String,
    #[prost(bytes = "vec", tag = "3")]
    id: Vec<u8>,
    #[prost(string, tag = "4")]
    check_value: String,
    #[prost(uint64, tag = "5")]
    made_at_ms: u64,
    #[prost(uint64, tag = "6")]
    destroy_at_ms: u64,
}

impl From<&KekVersion> for WireVersion {
    fn from(v: &KekVersion) -> Self {
        Self {
            number: v.number.0,
            state: v.state.as_str().into(),
            id: v.id.0.to_vec(),
            check_value: v.check_value.to_string(),
            made_at_ms: v.created_at.0,
            destroy_at_ms: match v.state {
                KekState::PendingDestruction { at } => at.0,
                _ => 0,
            },
        }
    }
}

/// Decides whether this node changes one of its KEKs. `delay_min_ms` is the shortest wait before a destruction.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the KEK lives elsewhere, `FROZEN`.
pub fn admit_change_kek(
    verified: VerifiedIntent,
    kek: KekView<'_>,
    delay_min_ms: u64,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<PlannedKekChange>, Refusal> {
    let intent = verified.intent();
    expect_action(intent, Action::ChangeKek)?;
    kek.check(intent, me, bundle, now)?;
    let KekSpec::Change(change) = KekSpec::from_bytes(&intent.content)? else {
        return Err(Refusal::new(Reason::Malformed).with("field", "content"));
    };
    let plan = plan(kek, change, delay_min_ms, now)?;
    Permit::decide(verified, PlannedKekChange { change, plan }, me, bundle, now)
}

fn plan(kek: KekView<'_>, change: KekChange, delay_min_ms: u64, now: UnixMillis) -> Result<KekPlan, Refusal> {
    let range_error = |detail: String| Refusal::new(Reason::ParameterRange).with("detail", detail);
    let (number, event) = match change {
        KekChange::Rotate => {
            // A new machine knows the KEK's record before the KEK is restored. Creating another first version would
            // block the restore.
            let first = kek.version(KekNumber::FIRST)?;
            let number = kek.versions.last().unwrap_or(first).number.next();
            if number.0 > KEK_VERSIONS_MAX {
                return Err(range_error(format!(
                    "a KEK can have at most {KEK_VERSIONS_MAX} versions; create a new KEK"
                )));
            }
            return Ok(KekPlan::Generate(number));
        }
        KekChange::Disable(number) => (number, KekEvent::Disabled),
        KekChange::Enable(number) => (number, KekEvent::Enabled),
        KekChange::Cancel(number) => (number, KekEvent::DestructionCancelled),
        KekChange::Replicate(number) => (number, KekEvent::Replicated),
        KekChange::Destroy(number, _) => {
            let delay = change.delay_ms().unwrap_or_default();
            if !(delay_min_ms..=DESTROY_DELAY_MAX_MS).contains(&delay) {
                let min_seconds = delay_min_ms / 1_000;
                let max_seconds = DESTROY_DELAY_MAX_MS / 1_000;
                return Err(range_error(format!(
                    "the destruction delay must be {min_seconds} to {max_seconds} seconds"
                )));
            }
            (number, KekEvent::DestructionScheduled { at: now.plus(delay) })
        }
    };
    let from = *kek.version(number)?;
    match from.state.after(event) {
        Some(_) if event == KekEvent::Replicated => Ok(KekPlan::Replicate(from)),
        Some(to) => Ok(KekPlan::Transition { from, event, to }),
        None if matches!(from.state, KekState::Destroying | KekState::Destroyed) => Err(version_refusal(&from)),
        None => {
            Err(Refusal::new(Reason::KekState).with("version", number.to_string()).with("state", from.state.as_str()))
        }
    }
}

/// The refusal for a version that cannot be used.
pub(crate) fn version_refusal(version: &KekVersion) -> Refusal {
    let reason = match version.state {
        KekState::Destroying | KekState::Destroyed => Reason::KekDestroyed,
        KekState::Enabled | KekState::Disabled | KekState::PendingDestruction { .. } => Reason::KekDisabled,
    };
    Refusal::new(reason).with("version", version.number.to_string()).with("state", version.state.as_str())
}

/// Describes a version that the HSM has just generated.
pub fn new_version(number: KekNumber, id: KekId, generated: &hsm::GeneratedKek, now: UnixMillis) -> KekVersion {
    KekVersion { number, id, check_value: generated.check_value, state: KekState::Enabled, created_at: now }
}

/// Adds the first version to the write batch that registers a KEK's name on its home node. The batch then fails if the
/// KEK is frozen.
pub fn with_first_version(
    mut batch: WriteBatch,
    verified: &VerifiedIntent,
    version: &KekVersion,
    standby_copy: Option<Vec<u8>>,
    boot: &BootIdentity,
    now: UnixMillis,
) -> WriteBatch {
    let kek = verified.intent().key.clone();
    batch.writes.push(Write::Kek(KekWrite::Put {
        kek: kek.clone(),
        version: *version,
        wrapped_for_standby: standby_copy,
    }));
    batch.log_entries.push(boot.log_entry(now, EventBody::KekCreated(created_event(verified, version))));
    unless_frozen(batch, &kek)
}

/// Returns the next write batch for a version whose destruction is due. The first event is [`KekEvent::Destroying`],
/// and [`KekEvent::Destroyed`] follows once the HSM has destroyed it. A restored node may instead record
/// [`KekEvent::DestructionCancelled`], at any time. Returns `None` if the version's state does not allow the event. The
/// store rejects the batch while the KEK is frozen.
pub fn destroy_batch(
    kek: &KeyName,
    version: &KekVersion,
    event: KekEvent,
    boot: &BootIdentity,
    now: UnixMillis,
) -> Option<(WriteBatch, KekVersion)> {
    let is_due = !matches!(version.state, KekState::PendingDestruction { at } if now < at);
    let to = version.state.after(event).filter(|_| is_due || event == KekEvent::DestructionCancelled)?;
    let number = version.number;
    let entry = boot.log_entry(now, EventBody::KekChanged(KekChanged { cause: None, kek: kek.clone(), number, event }));
    let change = KekWrite::Change { kek: kek.clone(), number, from: version.state, to, at: now };
    let batch = unless_frozen(WriteBatch { writes: vec![Write::Kek(change)], log_entries: vec![entry] }, kek);
    Some((batch, KekVersion { state: to, ..*version }))
}

fn created_event(verified: &VerifiedIntent, version: &KekVersion) -> KekCreated {
    let KekVersion { number, id, check_value, .. } = *version;
    KekCreated { cause: request_ref(verified), kek: verified.intent().key.clone(), number, id, check_value }
}

pub(crate) fn request_ref(verified: &VerifiedIntent) -> CausingRequest {
    let intent = verified.intent();
    CausingRequest { tenant: intent.tenant.clone(), request_id: intent.request_id, intent_digest: verified.digest() }
}
