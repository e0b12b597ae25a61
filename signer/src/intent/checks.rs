//! Checks an intent before the policy is evaluated: its action, times and bundle version, and the purpose of its key.

use tally_domain::time::{APPROVED_INTENT_VALIDITY_MAX_MS, CLOCK_TOLERANCE_MS, INTENT_VALIDITY_MAX_MS};
use tally_domain::{Action, Intent, PayloadKind, Purpose, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;

pub(crate) fn expect_action(intent: &Intent, action: Action) -> Result<(), Refusal> {
    if intent.action == action { Ok(()) } else { Err(Refusal::new(Reason::Malformed).with("field", "action")) }
}

pub(crate) fn check_times(intent: &Intent, now: UnixMillis) -> Result<(), Refusal> {
    check_short_validity(intent)?;
    check_sign_times(intent, now)
}

/// Checks that the intent is valid for at most [`INTENT_VALIDITY_MAX_MS`]. Only a request that needs approval may be
/// valid for longer, and that is known only after the decision.
pub(crate) fn check_short_validity(intent: &Intent) -> Result<(), Refusal> {
    check_validity(intent, INTENT_VALIDITY_MAX_MS)
}

fn check_validity(intent: &Intent, longest_ms: u64) -> Result<(), Refusal> {
    if intent.expires_at <= intent.not_before || intent.expires_at.0 - intent.not_before.0 > longest_ms {
        return Err(Reason::ValidityTooLong.into());
    }
    Ok(())
}

/// Checks the times of a signing request. It may be valid for longer than other requests, because it may need approval.
///
/// # Errors
/// `VALIDITY_TOO_LONG`, `TOO_EARLY`, `EXPIRED`, `BLOCKHASH_EXPIRED`.
pub fn check_sign_times(intent: &Intent, now: UnixMillis) -> Result<(), Refusal> {
    check_validity(intent, APPROVED_INTENT_VALIDITY_MAX_MS)?;
    if now.plus(CLOCK_TOLERANCE_MS) < intent.not_before {
        return Err(Reason::TooEarly.into());
    }
    if now.minus(CLOCK_TOLERANCE_MS) >= intent.expires_at {
        // Use a distinct error, because the client must not resubmit the same transaction in a new intent, as it would
        // after `EXPIRED`.
        let is_stale = intent.wallet_format().is_some_and(|format| tally_chains::expires(format, &intent.content));
        return Err(if is_stale { Reason::BlockhashExpired } else { Reason::Expired }.into());
    }
    Ok(())
}

pub(crate) fn check_bundle_version(intent: &Intent, bundle: &Bundle) -> Result<(), Refusal> {
    if intent.min_bundle_version <= bundle.version() {
        return Ok(());
    }
    Err(Refusal::new(Reason::StalePolicy)
        .with("ours", bundle.version().to_string())
        .with("wanted", intent.min_bundle_version.to_string()))
}

/// Checks that the key's purpose, and the one that the client expects, are for this kind of payload.
pub(crate) fn check_purpose(intent: &Intent, kind: PayloadKind, key_purpose: Purpose) -> Result<(), Refusal> {
    if key_purpose != kind.purpose() || intent.purpose != key_purpose {
        return Err(Refusal::new(Reason::KeyPurpose)
            .with("purpose", key_purpose.as_str())
            .with("needed", kind.purpose().as_str()));
    }
    Ok(())
}
