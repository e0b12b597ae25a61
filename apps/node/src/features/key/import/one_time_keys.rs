//! This node's one-time keys for imports. The private keys exist only in this process's memory, so that no disk, backup
//! or replica can decrypt a split file later.

use super::check_name;
use crate::clock::now;
use crate::config::Mode;
use crate::features::key::KeyContext;
use crate::pipeline::request::tenants;
use parking_lot::Mutex;
use std::sync::Arc;
use tally_backup_format::{KeyBits, PrivateKey};
use tally_domain::key::KeyState;
use tally_domain::key::import::{ImportParams, ImportTarget, OneTimeKey};
use tally_domain::{ClientId, ExactReason, KeyName, KeySpec, NodeName, Reason, Refusal, SecretBytes, Tenant};
use tally_signer::import::{invalid, permitted_target};

/// How long a node keeps an unused key: enough to schedule an offline ceremony and then collect approvals.
pub const LIFETIME_MS: u64 = 14 * 24 * 60 * 60 * 1_000;

/// Maximum number of unused keys, shared between tenants. A ceremony imports a few dozen accounts at most.
const KEYS_MAX: usize = 256;

struct KeyPair {
    public: OneTimeKey,
    private: PrivateKey,
}

/// The keys that this process has generated and not yet erased.
#[derive(Default)]
pub struct OneTimeKeys {
    pairs: Mutex<Vec<Arc<KeyPair>>>,
    /// Held while a key is generated, which takes seconds of one core.
    generating: tokio::sync::Mutex<()>,
}

impl OneTimeKeys {
    /// The public keys for imports under one name.
    pub fn list(&self, tenant: &Tenant, name: &KeyName) -> Vec<OneTimeKey> {
        let keys = self.unexpired().into_iter().map(|pair| pair.public.clone());
        keys.filter(|key| (&key.target.tenant, &key.target.name) == (tenant, name)).collect()
    }

    /// Decrypts this node's share. The key must have been generated for exactly this target.
    pub(super) fn decrypt(
        &self,
        params: &ImportParams,
        me: &NodeName,
        encrypted: &[u8],
    ) -> Result<SecretBytes, Refusal> {
        let id = params.target.position(me).and_then(|position| params.one_time_keys.get(position));
        let pair = self.for_target(&params.target).filter(|pair| Some(&pair.public.id()) == id);
        let pair = pair.ok_or_else(|| Refusal::from(ExactReason::ONE_TIME_KEY_GONE).with("holder", me.as_str()))?;
        tally_backup_format::import::open(params, me, encrypted, &pair.private).map_err(|_| {
            invalid("the share was not encrypted for this node and this public data").with("holder", me.as_str())
        })
    }

    fn for_target(&self, target: &ImportTarget) -> Option<Arc<KeyPair>> {
        self.unexpired().into_iter().find(|pair| pair.public.target == *target)
    }

    fn unexpired(&self) -> Vec<Arc<KeyPair>> {
        let at = now();
        self.pairs.lock().iter().filter(|pair| at < pair.public.expires_at).cloned().collect()
    }
}

/// Returns this node's key for an import, and generates it if there is none.
///
/// # Errors
/// As [`permitted_target`]; `NOT_A_SIGNER`, `KEY_EXISTS`, `OVERLOADED`.
pub async fn prepare(
    ctx: Arc<KeyContext>,
    client: ClientId,
    name: KeyName,
    spec: KeySpec,
) -> Result<OneTimeKey, Refusal> {
    ctx.check_signer()?;
    let target = permitted_target(&client, name, spec, &ctx.bundle(), now())?;
    check_name(&ctx, &target.name, |pending| pending.imported && pending.tenant == target.tenant)?;
    let keys = &ctx.one_time_keys;
    let _generating = keys.generating.lock().await;
    if let Some(pair) = keys.for_target(&target) {
        return Ok(pair.public.clone());
    }
    let owners: Vec<_> = keys.unexpired().iter().map(|pair| pair.public.target.tenant.clone()).collect();
    if !tenants::may_take_slot(KEYS_MAX, &owners, &target.tenant, &tenants::in_roster(ctx.bundle().roster())) {
        let detail = format!(
            "this node keeps {KEYS_MAX} one-time keys, and this tenant has used up its quota; finish the imports that \
             are prepared, or wait until their keys expire"
        );
        return Err(Refusal::new(Reason::Overloaded).with("detail", detail));
    }
    let bits = if ctx.config.mode == Mode::Development { KeyBits::Development } else { KeyBits::Production };
    let private = tokio::task::spawn_blocking(move || PrivateKey::generate(bits)).await;
    let private = private.ok().and_then(Result::ok).ok_or(Reason::Bug)?;
    let spki = private.public().spki().to_vec();
    let expires_at = now().plus(LIFETIME_MS);
    let public = OneTimeKey::sign(target, ctx.name().clone(), spki, expires_at, ctx.boot.key(), ctx.boot.cert());
    let ImportTarget { tenant, name: key, .. } = &public.target;
    let id = public.id();
    let scheme = spec.scheme;
    let purpose = spec.purpose;
    let threshold = spec.threshold.t();
    tracing::info!(%key, %tenant, %scheme, %purpose, threshold, %client, %id, "generated a one-time key for an import");
    keys.pairs.lock().push(Arc::new(KeyPair { public: public.clone(), private }));
    Ok(public)
}

/// Erases the keys that have expired, and those whose name now belongs to an active key.
pub fn erase_finished(ctx: &KeyContext) {
    let at = now();
    let is_active = |name: &KeyName| ctx.keys.get(name).is_some_and(|key| key.state == KeyState::Active);
    ctx.one_time_keys.pairs.lock().retain(|pair| at < pair.public.expires_at && !is_active(&pair.public.target.name));
}
