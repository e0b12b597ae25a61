//! Checks an intent before the policy is evaluated: its action, times and bundle version, and the purpose of its key.

use tally_domain::approval::APPROVAL_WINDOW_MAX_MS;
use tally_domain::time::{APPROVED_INTENT_VALIDITY_MAX_MS, CLOCK_TOLERANCE_MS, INTENT_VALIDITY_MAX_MS};
use tally_domain::{Action, EditionRule, ExactPurpose, Intent, PayloadKind, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;

pub(crate) fn expect_action(intent: &Intent, action: Action) -> Result<(), Refusal> {
    if intent.action == action { Ok(()) } else { Err(Refusal::new(Reason::Malformed).with("field", "action")) }
}

fn check_times(intent: &Intent, now: UnixMillis) -> Result<(), Refusal> {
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

/// Checks the times of a request that may need approval, and may therefore be valid for a day.
///
/// # Errors
/// `VALIDITY_TOO_LONG`, `TOO_EARLY`, `EXPIRED`, `BLOCKHASH_EXPIRED`.
pub fn check_sign_times(intent: &Intent, now: UnixMillis) -> Result<(), Refusal> {
    check_validity(intent, APPROVED_INTENT_VALIDITY_MAX_MS)?;
    check_current(intent, now)
}

/// Like [`check_sign_times`] for an administrative request under edition 3, which may need approval. Like
/// [`check_times`] for any other.
pub(crate) fn check_admin_times(intent: &Intent, bundle: &Bundle, now: UnixMillis) -> Result<(), Refusal> {
    let may_wait = intent.action_kind().is_administrative() && bundle.edition().has(EditionRule::DualControl);
    if may_wait { check_sign_times(intent, now) } else { check_times(intent, now) }
}

/// Like [`check_sign_times`], but allows a signing request the longest approval window of the bundle's edition. The
/// decision then applies the window of the rule.
///
/// # Errors
/// As [`check_sign_times`].
pub fn check_window_times(intent: &Intent, bundle: &Bundle, now: UnixMillis) -> Result<(), Refusal> {
    if intent.action != Action::Sign || bundle.edition().lacks(EditionRule::ApprovalWindows) {
        return check_sign_times(intent, now);
    }
    check_validity(intent, APPROVAL_WINDOW_MAX_MS)?;
    check_current(intent, now)
}

/// Checks that the intent has become valid and has not expired.
pub(crate) fn check_current(intent: &Intent, now: UnixMillis) -> Result<(), Refusal> {
    if now.plus(CLOCK_TOLERANCE_MS) < intent.not_before {
        return Err(Reason::TooEarly.into());
    }
    if now.minus(CLOCK_TOLERANCE_MS) >= intent.expires_at {
        // Use a distinct error, because the client must not resubmit the same transaction in a new intent, as it would
        // after `EXPIRED`.
        let is_stale = intent.wallet_format().is_some_and(|format| tally_chains::expires(format, intent.payload()));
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
pub(crate) fn check_purpose(intent: &Intent, kind: PayloadKind, key_purpose: ExactPurpose) -> Result<(), Refusal> {
    if key_purpose != kind.exact_purpose() || intent.purpose != key_purpose.category() {
        return Err(Refusal::new(Reason::KeyPurpose)
            .with("purpose", key_purpose.as_str())
            .with("needed", kind.exact_purpose().as_str()));
    }
    Ok(())
}
