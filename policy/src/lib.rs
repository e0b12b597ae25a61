//! The policy engine: a pure function from (client, key, facts, approvals, bundle, now) to a [`Decision`] (S-2.2).
//!
//! Does: loads a policy bundle and decides requests with [Cedar](https://www.cedarpolicy.com) in its strict,
//! schema-checked mode ([`decide_approved`]). A bundle that contains anything this version does not enforce is
//! rejected. The required files are `policy.cedar`, `assets.toml`, `roster.toml` and `bundle.toml`. The optional ones
//! are `limits.toml`, `groups.toml`, `contracts.toml`, `networks.toml`, `wallets.toml`, `sources.toml`,
//! `console.toml`, `routes.toml`, `recipients.toml`, `ceremonies.toml`, `prices.toml`, `lists/*.txt`, `abi/*.json` and
//! the templates in `routes/`.
//!
//! The crate also verifies a bundle's signatures and predecessor ([`SignedBundle`]), and verifies approvals
//! ([`check_approval`]). It computes a request's charge on each limit ([`charges`]) and its summary for approvers
//! ([`approval_text`]). It classifies policy changes as restrictive or permissive ([`changes`]).
//!
//! Does not: read files or the clock, track a limit's remaining budget, or contact approvers.
//!
//! The differences from plain Cedar all err on the safe side:
//! - a rule that fails to evaluate denies the request, whereas Cedar would skip the rule, even a `forbid`. Only a
//!   `permit` that reads a missing attestation is skipped;
//! - an annotation, list, group, client or asset that does not exist fails the load; Cedar ignores what it does not know;
//! - a warning of Cedar's validator (such as a rule that can never match) fails the load;
//! - a `permit` names its actions, so that none permits opaque transactions without saying `sign_opaque`, or
//!   payments without saying `sign_payment`;
//! - a `permit` with `@approvals` permits only after the required approvals;
//! - `decimal("1000")` is read as `decimal("1000.0")`, which Cedar demands.
//!
//! References such as S-2.2 are to the requirements in docs/internals/requirements.md.

mod amount;
mod approvals;
mod attestations;
mod audit_rules;
mod bundle;
mod charges;
mod cluster_wide;
mod context;
mod decide;
mod diff;
mod display;
mod error;
pub mod internals;
mod limit_summary;
mod outlay;
mod payouts;
mod refusal;
pub mod renewal;
mod request;
mod risk_verdicts;
mod summary;
mod transfers;
mod unsatisfiable;
pub mod versions;

pub use approvals::{
    APPROVAL_VALIDITY_MAX_MS, ApprovalPath, ApprovalRequirement, ApprovalTarget, Approvals, InvalidApproval,
    check_approval,
};
pub use attestations::{Attestations, InvalidAttestation, MissingAttestation, UnjustifiedPermit};
pub use audit_rules::{AuditBundle, AuditRules};
pub use bundle::rules::{DEPTH_MAX, Effect, RULE_MAX_BYTES, RULES_MAX, Rule};
pub use bundle::vocabulary::SCHEMA;
pub use bundle::{
    APPROVALS_MAX, Admins, BUNDLE_MAX_BYTES, BUNDLE_TYPE, Bundle, FILES_MAX, Files, Header, LIMITS_MAX, LimitDecimals,
    Quorum, SignedBundle, Summary, TIME_LOCK_DEFAULT_MS, TIME_LOCK_MIN_MS, Trust, VALIDITY_MAX_MS, Validity,
    check_bundle_size, format_duration, read_roster, signed_bundle_max_bytes,
};
pub use bundle::{Ceremony, CeremonyState, ClosedCeremony, DeclaredPaths, EARLIER_MAX, Payer, Prices};
pub use bundle::{Console, EnrolledPasskey, Recipient, Screen, UserAccess, View};
pub use charges::outflows::{Outgoing, Worth, outflows, worth};
pub use charges::{OverLimit, avoided_charges, buckets, charges, payments_in_bucket, single_use_id};
pub use decide::{Decision, DecisionKind, Denial, NEAR_MISSES_MAX, NearMiss, decide, decide_approved};
pub use diff::{
    AddressChange, Change, Direction, RevokedRight, changes, is_own_revocation, is_restrictive, node_change,
    returning_payees, revokes_only_from, was_restrictive_in_0_1,
};
pub use display::{ApproverSummary, AssetSummary, ListMatches, Payee, lookalike_key};
pub use error::{BundleError, BundleVerifyError, CoverageGap, Lockout, Problem, SourceLocation};
pub use limit_summary::LimitSummary;
pub use payouts::{Payout, SideEffects, payouts, side_effects};
pub use refusal::refusal;
pub use request::{DecisionRequest, DomainDetail, PolicyAction};
pub use risk_verdicts::RiskVerdict;
pub use summary::{
    ApprovalText, ClientText, MESSAGE_DISPLAY_MAX_BYTES, NewestReading, approval_text, approval_text_with, summary,
    summary_digest, unsigned_facts,
};
pub use unsatisfiable::UnsatisfiableQuorum;
