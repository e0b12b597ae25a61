//! Admission of a wrapping call on a node that votes on a limit but is not the KEK's home node. The voter has the
//! intent and the KEK's record. It has neither the KEK's versions nor the data to wrap or unwrap, which may be secret.

use super::{facts, read_spec};
use crate::freeze_ledger::Freezes;
use crate::intent::VerifiedIntent;
use crate::kek::KekView;
use crate::operation::FactsFromHome;
use crate::reservations::{HomeWork, decide_home};
use tally_domain::key::KeyState;
use tally_domain::wrap::PLAINTEXT_MAX_BYTES;
use tally_domain::{HsmKeyRecord, Reason, Refusal, UnixMillis, WrapCall, WrapKind};
use tally_policy::{Bundle, PolicyAction};

/// Makes the same decision as the home node, from the facts that are known here.
///
/// # Errors
/// A [`Refusal`]. `PROTOCOL_VIOLATION` if the home node's facts contradict the intent.
pub fn admit_wrap_as_voter(
    verified: &VerifiedIntent,
    (record, state): (&HsmKeyRecord, KeyState),
    freezes: &Freezes,
    home_facts: FactsFromHome,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<HomeWork, Refusal> {
    let intent = verified.intent();
    WrapKind::of(intent.action).ok_or_else(|| Refusal::malformed("action"))?;
    KekView { record, state, versions: &[], freezes }.check(intent, &record.home, bundle, now)?;
    let spec = read_spec(intent)?;
    let (bytes, version) = match spec.call {
        WrapCall::GenerateDataKey { bytes, version, .. } => (Some(bytes), version),
        WrapCall::Wrap { version, .. } | WrapCall::Rewrap { version, .. } => (None, version),
        WrapCall::Unwrap { .. } => (None, None),
    };
    let is_consistent = bytes.is_none_or(|bytes| bytes == home_facts.bytes)
        && version.is_none_or(|version| version == home_facts.version);
    if !is_consistent || !(1..=PLAINTEXT_MAX_BYTES).contains(&home_facts.bytes) {
        let detail = "the length or KEK version that the home node reported is invalid for this intent";
        return Err(Refusal::new(Reason::ProtocolViolation).with("round", "claims").with("detail", detail));
    }
    decide_home(verified, &record.home, verified.digest(), PolicyAction::Wrap(facts(&spec, home_facts)), bundle, now)
}
