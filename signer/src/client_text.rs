//! What a client supplies in an intent: its content, path and note. Approvers see them beside the decoded facts. They
//! are also used to explain a denial by a rule that requires readable text.

use tally_chains::not_readable;
use tally_domain::{Edition, Intent, PayloadKind, coded};
use tally_policy::{Bundle, ClientText, Decision, Denial};

/// The attribute in rules that says whether a message is text.
const IS_TEXT: &str = "message.text";

/// Returns the client-supplied text as shown to approvers.
pub(crate) fn client_text(edition: Edition, intent: &Intent) -> ClientText<'_> {
    let message = message(intent);
    let unreadable_reason = message.and_then(|message| not_readable(edition, message)).map(|why| why.to_string());
    ClientText {
        message,
        why_not_text: unreadable_reason,
        note: &intent.note,
        path: intent.path.clone(),
        content: intent.payload(),
    }
}

fn message(intent: &Intent) -> Option<&[u8]> {
    intent.payload_kind().is_ok_and(PayloadKind::is_message).then(|| intent.payload())
}

/// If a rule that requires readable text caused a denial, adds the reason why the message is not readable.
pub(crate) fn explain_denial(decision: Decision, bundle: &Bundle, intent: &Intent) -> Decision {
    let Decision::Deny(denied) = decision else { return decision };
    let mut forbids = bundle.full_rules().iter().filter(|rule| denied.forbidden_by.contains(&rule.id));
    let requires_text = forbids.any(|rule| rule.text.contains(IS_TEXT))
        || denied.near_misses.iter().any(|miss| miss.condition.contains(IS_TEXT));
    let why = message(intent).filter(|_| requires_text).and_then(|message| not_readable(bundle.edition(), message));
    let unreadable_reason = why.map(|why| {
        coded!("denial.not_text", "the message is not readable text: {why}; {advice}", advice = why.advice())
    });
    Decision::Deny(Denial { why_not_text: unreadable_reason, ..denied })
}
