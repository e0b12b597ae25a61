//! Checks the signatures of a completed request against the intent and the decision in the same log.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind.

use super::Walk;
use crate::verify::finding::Problem;
use crate::verify::ledger::{Completion, RequestKey};
use crate::verify::prepare::Opened;
use crate::verify::signature::{self, KeyKind};
use tally_audit::event::LoggedSignature;
use tally_domain::jwt::JwtContent;
use tally_domain::signatures::RawDigest;
use tally_domain::{ContentKind, Digest, Intent, PayloadKind};

impl Walk<'_> {
    pub(super) fn check_completion(
        &mut self,
        request: RequestKey,
        intent_digest: Digest,
        completion: Completion,
        opened: Opened,
    ) -> Result<(), Problem> {
        let request_id = request.1;
        let opened = match opened {
            Opened::Signatures(opened) => Some(opened),
            _ => self.cx.preparer.signatures(&completion.key, &completion.signatures),
        };
        let opened = opened.ok_or(Problem::Signature { request: request_id })?;
        let count = completion.signatures.len() as u64;
        let (counted, voted) =
            self.update_request(&request, |state| (std::mem::replace(&mut state.signatures, count), state.has_voted));
        self.state.counts.signatures = self.state.counts.signatures.saturating_sub(counted) + count;
        if opened.kind == KeyKind::Hsm {
            self.check_not_frozen(&completion.key, request_id)?;
            self.check_logged_approvals(&request, intent_digest)?;
            self.check_limit_clearance(&request, signature::digest_in_votes(opened.kind, &completion.signatures))?;
            self.record_own_signature(&completion.key, request_id);
        }
        let differs = self.intent(intent_digest).and_then(|intent| differing_field(&intent, &request, &completion));
        self.add_completion(request, intent_digest, completion, &opened, voted);
        differs.map_or(Ok(()), |field| Err(Problem::IntentMismatch { request: request_id, field }))
    }
}

/// The field of the intent that asks for other signatures than these, if there is one.
fn differing_field(intent: &Intent, request: &RequestKey, completion: &Completion) -> Option<&'static str> {
    if (&intent.tenant, intent.request_id) != (&request.0, request.1) {
        return Some("request_id");
    }
    if intent.key != completion.key {
        return Some("key");
    }
    match completion.signatures.as_slice() {
        signatures if intent.kind == ContentKind::RawDigests => {
            (!match_digest_list(intent, signatures)).then_some("content")
        }
        // The transaction determines which child keys sign, and the audit does not decode it. Only the path prefix is
        // checked here. The signed digests are compared with the votes separately.
        signatures if may_have_several_signers(intent) => {
            signatures.iter().any(|logged| !logged.path.steps().starts_with(intent.path.steps())).then_some("path")
        }
        [only] if intent.payload_kind().is_ok_and(|kind| kind == PayloadKind::Jwt) => {
            let is_requested = JwtContent::from_bytes(intent.payload()).is_ok_and(|jwt| only.to_sign == jwt.digest);
            (!is_requested).then_some("content")
        }
        [only] => (only.path != intent.path).then_some("path"),
        _ => Some("content"),
    }
}

/// Whether the intent is for a transaction that child keys may sign. The format of a detached `sign_transaction` is in
/// its content, which the audit does not keep.
fn may_have_several_signers(intent: &Intent) -> bool {
    let is_detached_transaction = intent.kind == tally_domain::ExactAction::KIND && intent.detached.is_some();
    is_detached_transaction || intent.wallet_format().is_some_and(|format| !format.is_message())
}

/// Whether the signatures are exactly those of the intent's list of raw digests, in its order.
fn match_digest_list(intent: &Intent, signatures: &[LoggedSignature]) -> bool {
    let Ok(list) = RawDigest::decode_list(&intent.content) else { return false };
    let requested = list.iter().map(|raw| (raw.path.within(&intent.path), raw.to_bytes()));
    requested.eq(signatures.iter().map(|logged| (Some(&logged.path), logged.to_sign.clone())))
}
