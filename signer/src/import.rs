//! Admits the import of an existing key (`docs/adr/0041-importing-keys.md`). The session is that of a key generation,
//! with a reshare in place of the generation's rounds: see [`crate::keygen_session`].

mod duplicates;
mod wallet_text;

pub use duplicates::{check_hsm_key_not_held, check_not_held};

use crate::denial::permitting_rule;
use crate::freeze_ledger::Freezes;
use crate::hsm_key::check_import_edition;
use crate::hsm_sign::check_is_home;
use crate::intent::{VerifiedIntent, check_bundle_version, check_sign_times};
use crate::operation::Operation;
use crate::request::Permit;
use tally_domain::key::import::{HsmImportTarget, ImportParams, ImportTarget};
use tally_domain::{
    ClientId, Digest, EditionRule, ExactReason, Intent, KeyName, KeySpec, NodeName, Reason, Refusal, SecretBytes,
    UnixMillis,
};
use tally_mpc::import::DealtShare;
use tally_policy::{Attestations, Bundle, Decision, DecisionRequest, PolicyAction, approval_text, decide};

/// A request to import a key, as this node has decoded it.
#[derive(Debug, Clone)]
pub struct ImportKey {
    params: ImportParams,
    wallet_text: String,
}

impl ImportKey {
    /// Decodes an intent. Returns `None` if it asks for something else than an import.
    ///
    /// # Errors
    /// `EDITION_TOO_OLD`, `MALFORMED`; `IMPORT_INVALID` if the intent and its content are about different keys.
    pub fn read(intent: &Intent, bundle: &Bundle) -> Result<Option<Self>, Refusal> {
        let Some(params) = ImportParams::of(intent).transpose()? else { return Ok(None) };
        check_edition(bundle)?;
        let ImportTarget { cluster, tenant, name, spec, .. } = &params.target;
        if (cluster, tenant, name, spec.purpose) != (&intent.cluster, &intent.tenant, &intent.key, intent.purpose) {
            return Err(invalid("the split file is for another cluster, tenant, key name or purpose"));
        }
        Ok(Some(Self { wallet_text: wallet_text::describe(&params, bundle), params }))
    }

    /// The public data of the import.
    pub fn params(&self) -> &ImportParams {
        &self.params
    }
}

impl Operation for ImportKey {
    const SUPPORTS_APPROVAL: bool = true;

    fn policy_action(&self) -> PolicyAction<'_> {
        PolicyAction::ImportKey(&self.params.target.spec, &self.wallet_text)
    }

    fn summary(&self, _: &Intent, _: &Bundle) -> String {
        let KeySpec { scheme, threshold, purpose } = self.params.target.spec;
        format!("import {scheme} {} of {} for {purpose}", threshold.t(), threshold.n())
    }
}

/// Decides whether this node takes part in an import. `check_locally` checks the name and the public key against this
/// node's keys, and checks its share. It runs only for a client that may import, but before approvers are asked.
///
/// # Errors
/// A [`Refusal`].
pub fn admit_import(
    verified: VerifiedIntent,
    check_locally: impl FnOnce(&ImportParams) -> Result<(), Refusal>,
    freezes: &Freezes,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<Permit<ImportKey>, Refusal> {
    let intent = verified.intent();
    let operation = ImportKey::read(intent, bundle)?.ok_or_else(|| Refusal::malformed("action"))?;
    check_sign_times(intent, now)?;
    check_bundle_version(intent, bundle)?;
    let params = operation.params.clone();
    check_target(&params.target, &intent.client, bundle)?;
    let permit = match Permit::decide(verified, operation, me, bundle, now) {
        Err(refusal) if refusal.reason != Reason::ApprovalsRequired => return Err(refusal),
        permitted_or_pending => permitted_or_pending,
    };
    check_locally(&params)?;
    freezes.check(&params.target.name)?;
    permit
}

/// Returns the import for which this client may obtain a one-time key. A rule must permit the import itself, with or
/// without approvals, so that other clients cannot use up the node's one-time keys.
///
/// # Errors
/// `EDITION_TOO_OLD`, `PARAMETER_RANGE`, `POLICY_DENIED`.
pub fn permitted_target(
    client: &ClientId,
    name: KeyName,
    spec: KeySpec,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<ImportTarget, Refusal> {
    check_edition(bundle)?;
    let target = current_target(client, name, spec, bundle)?;
    needs_approval(&request(client, &target, ""), bundle, now)?;
    Ok(target)
}

/// The policy's answer in a dry run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DryRun {
    /// The text that approvers would see, without the client's note.
    pub summary: String,
    /// Whether the import would wait for approvals.
    pub needs_approval: bool,
}

/// Decides an import as [`admit_import`] would, but without an intent, and without creating a permit.
///
/// # Errors
/// `EDITION_TOO_OLD`, `IMPORT_INVALID`, `POLICY_DENIED`.
pub fn dry_run(client: &ClientId, params: &ImportParams, bundle: &Bundle, now: UnixMillis) -> Result<DryRun, Refusal> {
    check_edition(bundle)?;
    check_target(&params.target, client, bundle)?;
    let wallet_text = wallet_text::describe(params, bundle);
    let request = request(client, &params.target, &wallet_text);
    Ok(DryRun { needs_approval: needs_approval(&request, bundle, now)?, summary: approval_text(bundle, &request).text })
}

/// Like [`dry_run`], for the import of an HSM key at its home node. Rules do not see the fingerprint, so the decision
/// can be made before it is known.
///
/// # Errors
/// `EDITION_TOO_OLD`, `IMPORT_INVALID`, `PARAMETER_RANGE`, `HOME_NODE`, `POLICY_DENIED`.
pub fn hsm_dry_run(
    client: &ClientId,
    target: &HsmImportTarget,
    fingerprint: Option<Digest>,
    me: &NodeName,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<DryRun, Refusal> {
    let HsmImportTarget { cluster, tenant, name, spec } = target;
    let roster = bundle.roster();
    check_import_edition(spec, bundle)?;
    if *cluster != roster.cluster || roster.client(client).is_none_or(|client| client.tenant != *tenant) {
        return Err(invalid("the file is for another cluster or tenant"));
    }
    if roster.node(&spec.home).is_none() {
        let detail = format!("the roster has no node `{}` to be the key's home node", spec.home);
        return Err(Refusal::new(Reason::ParameterRange).with("detail", detail));
    }
    check_is_home(&spec.home, me, roster)?;
    let action = PolicyAction::ImportHsmKey(spec, fingerprint.unwrap_or(Digest([0; 32])));
    let request =
        DecisionRequest { client, key: name, action, attestations: Attestations::Assumed(&[]), ask_approval: false };
    Ok(DryRun { needs_approval: needs_approval(&request, bundle, now)?, summary: approval_text(bundle, &request).text })
}

/// Checks the public shares, and this node's decrypted share.
///
/// # Errors
/// `IMPORT_INVALID`.
pub fn check_share(params: &ImportParams, me: &NodeName, scalar: &SecretBytes) -> Result<DealtShare, Refusal> {
    DealtShare::new(params, me, scalar).map_err(|error| invalid(&error.to_string()).with("holder", me.as_str()))
}

/// The error for a split file or a wrapped key file that fails a check.
pub fn invalid(detail: &str) -> Refusal {
    Refusal::from(ExactReason::IMPORT_INVALID).with("detail", detail)
}

/// Nodes of 0.2.0 cannot read the record of an imported key.
fn check_edition(bundle: &Bundle) -> Result<(), Refusal> {
    if bundle.edition().lacks(EditionRule::WalletImports) {
        return Err(Refusal::from(ExactReason::EDITION_TOO_OLD).with("edition", "3"));
    }
    Ok(())
}

/// The target of an import that this client starts now. As for a new key, all signers hold shares.
fn current_target(client: &ClientId, name: KeyName, spec: KeySpec, bundle: &Bundle) -> Result<ImportTarget, Refusal> {
    let roster = bundle.roster();
    let tenant = roster.client(client).ok_or(Reason::UnknownClient)?.tenant.clone();
    let holders: Vec<_> = roster.signers().map(|node| node.name.clone()).collect();
    let detail = format!("n must be {}, the number of signer nodes in the roster", holders.len());
    ImportTarget::new(roster.cluster.clone(), tenant, name, spec, holders)
        .map_err(|_| Refusal::new(Reason::ParameterRange).with("detail", detail))
}

fn check_target(target: &ImportTarget, client: &ClientId, bundle: &Bundle) -> Result<(), Refusal> {
    match current_target(client, target.name.clone(), target.spec, bundle) {
        Ok(current) if current == *target => Ok(()),
        _ => Err(invalid("the split file is for another cluster or tenant, or the roster's signers have changed")),
    }
}

fn request<'a>(client: &'a ClientId, target: &'a ImportTarget, wallet_text: &'a str) -> DecisionRequest<'a> {
    let action = PolicyAction::ImportKey(&target.spec, wallet_text);
    DecisionRequest { client, key: &target.name, action, attestations: Attestations::Assumed(&[]), ask_approval: false }
}

fn needs_approval(request: &DecisionRequest<'_>, bundle: &Bundle, now: UnixMillis) -> Result<bool, Refusal> {
    match decide(bundle, request, now) {
        Decision::NeedsApproval(_) => Ok(true),
        decision => permitting_rule(decision).map(|_| false),
    }
}
