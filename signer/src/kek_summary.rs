//! Summarizes requests that use or change a KEK. The audit log records these texts.

use tally_domain::{ContentKind, Intent, KekChange, KekNumber, KekSpec, WrapCall, WrapSpec};

/// Describes an intent for a KEK in words, for the log; `None` for other intents.
pub fn describe(intent: &Intent) -> Option<String> {
    if intent.kind == ContentKind::KekSpec {
        return Some(match KekSpec::from_bytes(&intent.content).ok()? {
            KekSpec::Create { home } => format!("create a KEK in the HSM of {home}"),
            KekSpec::Change(KekChange::Rotate) => "rotate".into(),
            KekSpec::Change(change @ KekChange::Destroy(number, seconds)) => {
                format!("{} version {number} after {seconds} s", change.as_str())
            }
            KekSpec::Change(change) => {
                format!("{} version {}", change.as_str(), change.version().unwrap_or(KekNumber::FIRST))
            }
        });
    }
    if intent.kind != ContentKind::WrapSpec {
        return None;
    }
    let WrapSpec { context, call } = WrapSpec::from_bytes(&intent.content).ok()?;
    let what = match call {
        WrapCall::GenerateDataKey { bytes, plaintext, .. } => {
            format!("data key of {bytes} bytes{}", if plaintext { ", shown" } else { "" })
        }
        WrapCall::Wrap { .. } | WrapCall::Unwrap { .. } | WrapCall::Rewrap { .. } => call.kind().as_str().into(),
    };
    Some(format!("{what} for {context}"))
}
