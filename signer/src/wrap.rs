//! Wrapping and unwrapping with a KEK in this node's HSM. The home node admits a call like a signing request, and the
//! HSM does the work. The client gets the response only after the call is durable in the audit log.
//!
//! A plaintext is never stored. A repeated call that returns a plaintext goes through admission again, so a client that
//! has lost access does not get it.

mod as_voter;
mod outcome;

pub use crate::kek_summary::describe;
pub use crate::operation::FactsFromHome;
pub use as_voter::admit_wrap_as_voter;
pub use outcome::{WrapInProgress, WrapOutcome};

use crate::intent::{VerifiedIntent, expect_action};
use crate::kek::{KekView, version_refusal};
use crate::operation::Operation;
use crate::request::{ClearedPermit, Permit};
use tally_domain::wrap::{PLAINTEXT_MAX_BYTES, SALT_BYTES, commitment};
use tally_domain::{
    Digest, EncryptionContext, Intent, KekNumber, KekState, KekVersion, NodeName, Reason, Refusal, SecretBytes,
    UnixMillis, WrapCall, WrapFacts, WrapKind, WrapLabel, WrapSpec, WrappedKey,
};
use tally_policy::{Bundle, PolicyAction};
use tally_ports::hsm::SealParams;

/// Data that travels beside an intent, because it is secret or large. The signed intent contains its hash.
pub enum AttachedData {
    Nothing,
    Plaintext { salt: Vec<u8>, plaintext: SecretBytes },
    Wrapped(Vec<u8>),
}

/// The operation for the HSM.
pub enum Job {
    /// Generate a data key and encrypt it.
    Generate {
        /// The data key's length.
        bytes: usize,
        /// The key version to encrypt under, and the context to bind.
        params: SealParams,
        /// Whether the plaintext is also returned.
        plaintext: bool,
    },
    Encrypt {
        plaintext: SecretBytes,
        /// The key version to encrypt under, and the context to bind.
        params: SealParams,
    },
    Decrypt {
        /// The ciphertext.
        sealed: Vec<u8>,
        /// The key version and context that it was encrypted under.
        params: SealParams,
    },
    /// Decrypt and re-encrypt.
    Reencrypt {
        /// The ciphertext.
        sealed: Vec<u8>,
        /// The key version and context that it was encrypted under.
        from: SealParams,
        /// The key version and context to re-encrypt it under.
        to: SealParams,
    },
}

/// A call to a KEK, planned against its versions.
pub struct WrapOperation {
    spec: WrapSpec,
    planned: WrapPlan,
}

impl Operation for WrapOperation {
    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::Wrap(facts(&self.spec, (&self.planned.label).into()))
    }

    fn summary(&self, intent: &Intent, _: &Bundle) -> String {
        describe(intent).unwrap_or_default()
    }

    fn home_facts(&self) -> Option<FactsFromHome> {
        Some((&self.planned.label).into())
    }
}

impl ClearedPermit<WrapOperation> {
    /// Returns the HSM's job, and the state that turns the HSM's output into a result.
    pub fn into_job(self) -> (Job, WrapInProgress) {
        let (verified, WrapOperation { spec, planned: WrapPlan { job, label, from } }, work) = self.into_parts();
        (job, WrapInProgress { verified, work, call: spec.call, label, from })
    }
}

/// The facts of a call that rules decide on.
fn facts(spec: &WrapSpec, FactsFromHome { bytes, version }: FactsFromHome) -> WrapFacts<'_> {
    WrapFacts { kind: spec.call.kind(), context: &spec.context, bytes, plaintext: has_plaintext(&spec.call), version }
}

/// Decides whether a KEK of this node carries out a call. If this very intent was done before, `previous_result` is the
/// data that it wrapped, or empty if it wrapped nothing.
///
/// # Errors
/// A [`Refusal`]: `HOME_NODE` if the KEK is on another node, `FROZEN`, or `BLOB_TAMPERED` if the wrapped data cannot be
/// from this KEK.
pub fn admit_wrap(
    verified: VerifiedIntent,
    kek: KekView<'_>,
    attached: AttachedData,
    previous_result: Option<&[u8]>,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<WrapOperation>, Refusal> {
    let intent = verified.intent();
    WrapKind::of(intent.action).ok_or_else(|| Refusal::malformed("action"))?;
    kek.check(intent, me, bundle, now)?;
    let spec = read_spec(intent)?;
    let planned = plan(intent, &spec, kek, attached, previous_result)?;
    Ok(Permit::decide(verified, WrapOperation { spec, planned }, me, bundle, now)?
        .charged_unless(previous_result.is_some()))
}

/// The specification in an intent, if it is for generating a data key, wrapping, unwrapping or rewrapping.
fn read_spec(intent: &Intent) -> Result<WrapSpec, Refusal> {
    let spec = WrapSpec::from_bytes(&intent.content).map_err(|e| match e {
        tally_domain::intent::BadIntent::Field { field: field @ ("bytes" | "context") } => Refusal::new(
            Reason::ParameterRange,
        )
        .with("detail", format!("{field}: a data key must be 16 to 64 bytes, and a context at most 16 sorted pairs")),
        other => other.into(),
    })?;
    expect_action(intent, spec.call.kind().action())?;
    Ok(spec)
}

/// An HSM job, with the label (header) of the wrapped data. Rules can read the label's plaintext length and KEK
/// version.
struct WrapPlan {
    job: Job,
    /// Label of the wrapped data.
    label: WrapLabel,
    /// For a rewrap, the version that decrypts the old data.
    from: Option<KekNumber>,
}

fn plan(
    intent: &Intent,
    spec: &WrapSpec,
    kek: KekView<'_>,
    attached: AttachedData,
    previous_result: Option<&[u8]>,
) -> Result<WrapPlan, Refusal> {
    let params = |label: &WrapLabel| params(intent, label, &spec.context);
    let label = |version: &KekVersion, bytes: usize| WrapLabel {
        kek: intent.key.clone(),
        number: version.number,
        id: version.id,
        // At most 4,096.
        bytes: u16::try_from(bytes).unwrap_or(u16::MAX),
    };
    match (&spec.call, attached) {
        (WrapCall::GenerateDataKey { .. }, AttachedData::Nothing) if let Some(previous_result) = previous_result => {
            let wrapped = WrappedKey::from_bytes(previous_result).map_err(|_| Reason::Tampered)?;
            check_can_decrypt(kek, &wrapped.label)?;
            let job = Job::Decrypt { params: params(&wrapped.label), sealed: wrapped.sealed };
            Ok(WrapPlan { job, label: wrapped.label, from: None })
        }
        (WrapCall::GenerateDataKey { bytes, plaintext, version }, AttachedData::Nothing) => {
            let version = wrapping_version(kek, *version)?;
            let label = label(version, *bytes);
            let job = Job::Generate { bytes: *bytes, params: params(&label), plaintext: *plaintext };
            Ok(WrapPlan { job, label, from: None })
        }
        (WrapCall::Wrap { commitment, version }, AttachedData::Plaintext { salt, plaintext }) => {
            check_plaintext(commitment, &salt, &plaintext)?;
            let version = wrapping_version(kek, *version)?;
            let label = label(version, plaintext.len());
            let job = Job::Encrypt { plaintext, params: params(&label) };
            Ok(WrapPlan { job, label, from: None })
        }
        (WrapCall::Unwrap { blob }, AttachedData::Wrapped(bytes)) => {
            let wrapped = check_wrapped(blob, &bytes, kek)?;
            let job = Job::Decrypt { params: params(&wrapped.label), sealed: wrapped.sealed };
            Ok(WrapPlan { job, label: wrapped.label, from: None })
        }
        (WrapCall::Rewrap { blob, version }, AttachedData::Wrapped(bytes)) => {
            let wrapped = check_wrapped(blob, &bytes, kek)?;
            let version = wrapping_version(kek, *version)?;
            let bytes = usize::from(wrapped.label.bytes);
            let from = params(&wrapped.label);
            let to = label(version, bytes);
            let job = Job::Reencrypt { sealed: wrapped.sealed, from, to: params(&to) };
            let from = Some(wrapped.label.number);
            Ok(WrapPlan { job, label: to, from })
        }
        (_, _) => Err(Refusal::malformed("beside the intent")),
    }
}

/// The version that wraps: the one that is asked for, or the newest that is enabled.
fn wrapping_version(kek: KekView<'_>, requested: Option<KekNumber>) -> Result<&KekVersion, Refusal> {
    let enabled = |v: &&KekVersion| v.state == KekState::Enabled;
    let found = match requested {
        Some(number) => Some(kek.version(number)?),
        None => kek.versions.iter().rfind(enabled).or(kek.versions.last()),
    };
    let version = found.ok_or(Reason::KekVersionUnknown)?;
    if enabled(&version) { Ok(version) } else { Err(version_refusal(version)) }
}

/// Checks that the version in a label can decrypt the wrapped data. A label whose key ID and version number disagree
/// has been modified. A flipped bit is therefore always reported as tampering, never as an unknown version.
fn check_can_decrypt(kek: KekView<'_>, label: &WrapLabel) -> Result<(), Refusal> {
    let by_number = kek.versions.iter().find(|v| v.number == label.number);
    let by_id = kek.versions.iter().any(|v| v.id == label.id);
    match by_number {
        Some(version) if version.id == label.id && version.state == KekState::Enabled => Ok(()),
        Some(version) if version.id == label.id => Err(version_refusal(version)),
        None if !by_id => Err(Refusal::new(Reason::KekVersionUnknown).with("version", label.number.to_string())),
        Some(_) | None => Err(Reason::BlobTampered.into()),
    }
}

fn check_plaintext(expected: &Digest, salt: &[u8], plaintext: &SecretBytes) -> Result<(), Refusal> {
    let salt: &[u8; SALT_BYTES] = salt.try_into().map_err(|_| Refusal::malformed("salt"))?;
    if !(1..=PLAINTEXT_MAX_BYTES).contains(&plaintext.len()) {
        let detail =
            format!("the plaintext must be 1 to {PLAINTEXT_MAX_BYTES} bytes; encrypt larger data with a data key");
        return Err(Refusal::new(Reason::ParameterRange).with("detail", detail));
    }
    if commitment(salt, plaintext.expose()) == *expected { Ok(()) } else { Err(Refusal::malformed("plaintext")) }
}

fn check_wrapped(expected: &Digest, bytes: &[u8], kek: KekView<'_>) -> Result<WrappedKey, Refusal> {
    if Digest::of(bytes) != *expected {
        return Err(Refusal::malformed("wrapped"));
    }
    let wrapped = WrappedKey::from_bytes(bytes).map_err(|_| Reason::BlobTampered)?;
    if wrapped.label.kek != kek.record.name {
        return Err(Reason::BlobTampered.into());
    }
    check_can_decrypt(kek, &wrapped.label)?;
    Ok(wrapped)
}

fn params(intent: &Intent, label: &WrapLabel, context: &EncryptionContext) -> SealParams {
    SealParams { kek: label.id, aad: label.aad(&intent.cluster, &intent.tenant, context).0.to_vec() }
}

/// Whether the answer contains a plaintext.
pub fn returns_plaintext(intent: &Intent) -> bool {
    WrapSpec::from_bytes(&intent.content).is_ok_and(|spec| has_plaintext(&spec.call))
}

fn has_plaintext(call: &WrapCall) -> bool {
    match call {
        WrapCall::GenerateDataKey { plaintext, .. } => *plaintext,
        WrapCall::Unwrap { .. } => true,
        WrapCall::Wrap { .. } | WrapCall::Rewrap { .. } => false,
    }
}
