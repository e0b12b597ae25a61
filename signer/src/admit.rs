//! Request admission, which every node performs independently. It checks the signature, validity period and key,
//! decodes the content, computes the digest and evaluates the policy. The cheapest checks come first.
//!
//! Nothing that the leader or another node says is an input here, except the bytes that clients and approvers signed
//! (invariant 1). Admitting a request to sign yields a [`Permit`], from which this node builds its
//! [vote](crate::reservations::ballot).

pub use crate::denial::NO_RULE;
pub use crate::intent::{VerifiedIntent, check_sign_times, check_window_times, verify_intent};
pub use crate::sign_permit::{Permit, SignRequest, admit_sign, decode_sign_request};

use crate::freeze_ledger::Freezes;
use crate::intent::{check_admin_times, check_bundle_version, expect_action};
use crate::operation::Operation;
use crate::request;
use tally_audit::event::Verdict;
use tally_domain::{Action, EditionRule, Intent, KeySpec, NodeName, Purpose, Reason, Refusal, Scheme, UnixMillis};
use tally_policy::{Bundle, PolicyAction};

impl Operation for KeySpec {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::CreateKey(self)
    }

    fn summary(&self, _: &Intent, _: &Bundle) -> String {
        format!("create {} {} of {} for {}", self.scheme, self.threshold.t(), self.threshold.n(), self.purpose)
    }
}

/// Decides whether this node takes part in creating a key. `name_conflict` is the error to return if the name is in
/// use. It is returned only after the policy has permitted the creation. All tenants share one namespace, and only a
/// client that may create keys learns that another tenant uses the name.
///
/// # Errors
/// A [`Refusal`].
pub fn admit_create(
    verified: VerifiedIntent,
    name_conflict: Option<Refusal>,
    freezes: &Freezes,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<request::Permit<KeySpec>, Refusal> {
    let intent = verified.intent();
    expect_action(intent, Action::CreateKey)?;
    check_admin_times(intent, bundle, now)?;
    check_bundle_version(intent, bundle)?;

    let spec = KeySpec::from_bytes(intent.order(Action::CreateKey)?).map_err(|_| {
        Refusal::new(Reason::ParameterRange).with(
            "detail",
            "the scheme, purpose or threshold is invalid; the threshold must be a majority of 2 to 16 share holders",
        )
    })?;
    if spec.purpose != intent.purpose {
        return Err(Reason::KeyPurpose.into());
    }
    if spec.scheme != Scheme::EcdsaSecp256k1
        && spec.purpose == Purpose::Transaction
        && bundle.edition().lacks(EditionRule::BitcoinAndSolana)
    {
        let detail =
            format!("a key of scheme {} for transactions needs a policy bundle with `edition = 2`", spec.scheme);
        return Err(Refusal::new(Reason::KeyScheme).with("detail", detail));
    }

    let signers = bundle.roster().signers().count();
    if usize::from(spec.threshold.n()) != signers {
        let detail = format!("n must be {signers}, the number of signer nodes in the roster");
        return Err(Refusal::new(Reason::ParameterRange).with("detail", detail));
    }

    let state_check = name_conflict.map_or_else(|| freezes.check(&intent.key), Err);
    request::Permit::decide_and_check(verified, spec, me, bundle, now, state_check)
}

/// A decision as the audit log records it.
pub fn verdict(outcome: Result<&str, &Refusal>) -> Verdict {
    match outcome {
        Ok(rule) => Verdict::Permitted { rule: rule.into() },
        Err(refusal) => {
            let fact = |name: &str| refusal.metadata.get(name).cloned().unwrap_or_default();
            Verdict::Refused {
                reason: refusal.reason.as_str().into(),
                rule: fact("rule"),
                condition: fact("condition"),
            }
        }
    }
}
