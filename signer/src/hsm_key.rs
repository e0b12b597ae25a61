//! Creation of a signing key or KEK in an HSM. The home node admits the intent, its HSM generates or unwraps the key,
//! and a majority of nodes registers the key's name. A node registers a name only once, so two keys with the same name
//! are never both active.

use crate::boot::BootIdentity;
use crate::freeze_ledger::Freezes;
use crate::hsm_sign::check_is_home;
use crate::intent::{VerifiedIntent, check_admin_times, check_bundle_version};
use crate::operation::Operation;
use crate::request::{ClearedPermit, Permit};
use crate::tokens;
use crate::wrap;
use prost::Message as _;
use tally_audit::event::EventBody;
use tally_domain::boot::SignedMessage;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::key::import::HsmImportParams;
use tally_domain::roster::Roster;
use tally_domain::{
    Action, ActionKind, Digest, EditionRule, ExactHsmKeySpec, ExactPurpose, ExactReason, HsmKeyRecord, Intent, KekSpec,
    Material, NodeName, Reason, Refusal, UnixMillis,
};
use tally_policy::{Bundle, PolicyAction};
use tally_ports::hsm::ObjectId;
use tally_ports::store::{Write, WriteBatch};
use tally_tokenization::spec::{BadSpec, Checked, DomainSpec};

/// The key or token domain that a client wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestedKey {
    Signing(ExactHsmKeySpec),
    /// An existing key that signs.
    Imported(Box<HsmImportParams>),
    /// A key that wraps.
    Kek {
        /// The node whose HSM will hold the key.
        home: NodeName,
    },
    TokenDomain(Checked),
}

impl RequestedKey {
    /// The node whose HSM will hold the key.
    pub fn home(&self) -> &NodeName {
        match self {
            Self::Signing(spec) => &spec.home,
            Self::Imported(params) => &params.spec.home,
            Self::Kek { home } => home,
            Self::TokenDomain(checked_spec) => &checked_spec.spec().home,
        }
    }

    fn purpose(&self) -> ExactPurpose {
        match self {
            Self::Signing(spec) => spec.purpose,
            Self::Imported(params) => params.spec.purpose,
            Self::Kek { .. } => ExactPurpose::Wrap,
            Self::TokenDomain(_) => ExactPurpose::Tokenize,
        }
    }

    /// Refuses a key whose scheme or purpose the bundle's edition lacks, because older nodes could not read its record.
    pub(crate) fn check_edition(&self, bundle: &Bundle) -> Result<(), Refusal> {
        match self {
            Self::Signing(spec) if bundle.edition() < spec.since() => {
                let detail = format!("a key of scheme `{}` for `{}` needs a newer edition", spec.scheme, spec.purpose);
                let refusal = Refusal::from(ExactReason::EDITION_TOO_OLD).with("edition", spec.since().to_string());
                Err(refusal.with("detail", detail))
            }
            Self::Imported(params) => check_import_edition(&params.spec, bundle),
            Self::Signing(_) | Self::Kek { .. } | Self::TokenDomain(_) => Ok(()),
        }
    }

    fn matches(&self, record: &HsmKeyRecord) -> bool {
        if (self.home(), self.purpose()) != (&record.home, record.purpose) {
            return false;
        }
        match (self, &record.material) {
            (Self::Imported(params), _) => params.describes(record),
            _ if record.imported => false,
            (Self::Signing(spec), Material::Signing(public_key)) => spec.scheme == public_key.scheme(),
            (Self::Kek { .. }, Material::Kek { .. }) => true,
            (Self::TokenDomain(checked_spec), Material::Tokens { spec }) => {
                Digest::of(&checked_spec.spec().to_bytes()) == *spec
            }
            (Self::Signing(_) | Self::Kek { .. } | Self::TokenDomain(_), _) => false,
        }
    }
}

impl Operation for RequestedKey {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        match self {
            Self::Signing(spec) => PolicyAction::CreateHsmKey(spec),
            Self::Imported(params) => PolicyAction::ImportHsmKey(&params.spec, params.fingerprint()),
            Self::Kek { home } => PolicyAction::CreateKek(home),
            Self::TokenDomain(checked_spec) => tokens::creation(checked_spec.spec()),
        }
    }

    fn summary(&self, intent: &Intent, _: &Bundle) -> String {
        match self {
            Self::Signing(spec) => format!("create {spec}"),
            Self::Imported(params) => format!("import {}", params.spec),
            Self::Kek { .. } => wrap::describe(intent).unwrap_or_default(),
            Self::TokenDomain(_) => tokens::describe(intent).unwrap_or_default(),
        }
    }
}

impl ClearedPermit<RequestedKey> {
    /// The HSM object ID for the new signing key.
    pub fn object(&self) -> ObjectId {
        ObjectId::derive(&self.intent().key, &self.intent().request_id)
    }

    /// Builds the record of the key that the HSM generated.
    ///
    /// # Errors
    /// `HSM` if the generated key does not match the request.
    pub fn record(&self, material: Material, boot: &BootIdentity) -> Result<HsmKeyRecord, Refusal> {
        let intent = self.intent();
        let record = HsmKeyRecord {
            cluster: boot.cluster.clone(),
            name: intent.key.clone(),
            tenant: intent.tenant.clone(),
            request_id: intent.request_id,
            purpose: self.operation().purpose(),
            home: self.operation().home().clone(),
            material,
            imported: matches!(self.operation(), RequestedKey::Imported(_)),
        };
        if self.operation().matches(&record) { Ok(record) } else { Err(Reason::Hsm.into()) }
    }
}

/// Reads the requested key from an intent to create a key in an HSM, without deciding on it.
///
/// # Errors
/// `MALFORMED`, `PARAMETER_RANGE`, `KEY_PURPOSE`.
pub fn requested_key(intent: &Intent, roster: &Roster) -> Result<RequestedKey, Refusal> {
    let range_error = |detail: String| Refusal::new(Reason::ParameterRange).with("detail", detail);
    let params = || intent.order(intent.action);
    let requested_key = match intent.action {
        Action::CreateHsmKey if intent.action_kind() == ActionKind::ImportHsmKey => {
            RequestedKey::Imported(Box::new(HsmImportParams::read(intent)?))
        }
        Action::CreateHsmKey => RequestedKey::Signing(
            ExactHsmKeySpec::from_bytes(params()?)
                .map_err(|e| range_error(format!("the HSM key specification is invalid: {e}")))?,
        ),
        Action::CreateKek => match KekSpec::from_bytes(params()?) {
            Ok(KekSpec::Create { home }) => RequestedKey::Kek { home },
            Ok(KekSpec::Change(_)) => return Err(Refusal::malformed("content")),
            Err(e) => return Err(range_error(format!("the KEK specification is invalid: {e}"))),
        },
        Action::CreateDomain => RequestedKey::TokenDomain(checked_spec(intent)?),
        _ => return Err(Refusal::malformed("action")),
    };
    if roster.node(requested_key.home()).is_none() {
        return Err(range_error(format!(
            "the roster has no node `{}` to be the key's home node",
            requested_key.home()
        )));
    }
    if requested_key.purpose().category() != intent.purpose {
        return Err(Reason::KeyPurpose.into());
    }
    Ok(requested_key)
}

/// Nodes of 0.3.0 cannot read the record of an imported HSM key.
pub(crate) fn check_import_edition(spec: &ExactHsmKeySpec, bundle: &Bundle) -> Result<(), Refusal> {
    let needed = spec.since().max(EditionRule::HsmKeyImports.since());
    if bundle.edition() < needed {
        return Err(Refusal::from(ExactReason::EDITION_TOO_OLD).with("edition", needed.to_string()));
    }
    Ok(())
}

/// Reads and checks the specification of a token domain: it must name the intent's own tenant and key.
fn checked_spec(intent: &Intent) -> Result<Checked, Refusal> {
    let range_error = |e: BadSpec| Refusal::new(Reason::ParameterRange).with("detail", e.to_string());
    let spec = DomainSpec::from_bytes(intent.order(Action::CreateDomain)?).map_err(range_error)?;
    if spec.domain.tenant != intent.tenant || spec.domain.name.as_str() != intent.key.as_str() {
        return Err(Refusal::new(Reason::Malformed).with("field", "content"));
    }
    spec.check().map_err(range_error)
}

/// Decides whether this node makes a key in its HSM; `name_conflict` as for [`crate::admit::admit_create`].
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the client wants the key elsewhere.
pub fn admit_create_hsm(
    verified: VerifiedIntent,
    name_conflict: Option<Refusal>,
    me: &NodeName,
    freezes: &Freezes,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<RequestedKey>, Refusal> {
    let requested_key = requested_key(verified.intent(), bundle.roster())?;
    check_is_home(requested_key.home(), me, bundle.roster())?;
    let intent = verified.intent();
    check_admin_times(intent, bundle, now)?;
    check_bundle_version(intent, bundle)?;
    requested_key.check_edition(bundle)?;
    let state_check = name_conflict.map_or_else(|| freezes.check(&intent.key), Err);
    Permit::decide_and_check(verified, requested_key, me, bundle, now, state_check)
}

/// Decides whether this node votes for the name of a key that another node makes in its HSM. From edition 3 on, every
/// voter decides this itself, so that the home node cannot skip a rule or its approvals.
///
/// # Errors
/// A [`Refusal`].
pub fn admit_name_vote(
    verified: VerifiedIntent,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<RequestedKey>, Refusal> {
    let intent = verified.intent();
    let requested_key = requested_key(intent, bundle.roster())?;
    check_admin_times(intent, bundle, now)?;
    check_bundle_version(intent, bundle)?;
    requested_key.check_edition(bundle)?;
    let home = requested_key.home().clone();
    Permit::decide(verified, requested_key, &home, bundle, now)
}

/// Checks a home node's announcement of a key. It consists of that node's signed key record and a client's intent that
/// requests exactly this key on that node. A key is announced long after its creation too, so the validity period
/// and the policy are left to [`admit_name_vote`].
///
/// # Errors
/// `PROTOCOL_VIOLATION` if the announcement is inconsistent or does not come from the home node.
pub fn check_announcement(
    verified: &VerifiedIntent,
    message: &SignedMessage,
    from: &NodeName,
    roster: &Roster,
) -> Result<HsmKeyRecord, Refusal> {
    let violation = || Refusal::new(Reason::ProtocolViolation).with("round", "announce");
    let (signed_by, record) = roster
        .verify_with_history(|past_roster| HsmKeyRecord::verify(message, past_roster))
        .map_err(|_| violation())?;
    let intent = verified.intent();
    let requested_key = requested_key(intent, roster).map_err(|_| violation())?;
    let is_consistent = signed_by == record.home
        && *from == record.home
        && requested_key.matches(&record)
        && (&record.name, &record.tenant, record.request_id) == (&intent.key, &intent.tenant, intent.request_id);
    if is_consistent { Ok(record) } else { Err(violation()) }
}

/// Returns the write batch that registers and logs a key's name. A node confirms the name only after the batch is
/// durable.
pub fn register_name_batch(
    verified: &VerifiedIntent,
    record: &HsmKeyRecord,
    boot: &BootIdentity,
    now: UnixMillis,
) -> WriteBatch {
    let write = Write::PutHsmKey {
        name: record.name.clone(),
        record: record.to_bytes(),
        intent: verified.envelope().encode_to_vec(),
        at: now,
    };
    let entry = boot.log_entry(now, EventBody::HsmKeyPending { record: record.to_bytes() });
    WriteBatch { writes: vec![write], log_entries: vec![entry] }
}

/// Returns the write batch that activates a key and logs it, once a majority has registered its name.
pub fn activate_batch(
    record: &HsmKeyRecord,
    certificate: &HsmKeyCertificate,
    boot: &BootIdentity,
    now: UnixMillis,
) -> WriteBatch {
    let write = Write::ActivateHsmKey {
        name: record.name.clone(),
        record: record.to_bytes(),
        certificate: certificate.encode_to_vec(),
        at: now,
    };
    let entry = boot.log_entry(now, EventBody::HsmKeyActive { certificate: certificate.clone() });
    WriteBatch { writes: vec![write], log_entries: vec![entry] }
}
