//! Keys of token domains. Each session unwraps its own non-extractable copies of the data keys of strict domains. It
//! caches them until all data keys are discarded or the session ends.
//!
//! A vault key is a token domain's key in the HSM. It is either an index key, which computes fingerprints (HMACs of
//! card numbers), or a KEK-W, which wraps data keys with AES-KW. A strict key is the data key of a strict token domain,
//! and is unwrapped only inside the HSM. A row is one card number with its associated data.

use super::{Attempt, WorkerSession};
use crate::config::Role;
use crate::doctor::scope;
use crate::fault::{Fault, FaultClass, config_error};
use crate::gcm;
use crate::iv::IV_BYTES;
use crate::keys::trial::WRAPPED_BYTES;
use crate::keys::{Key, SECRET_KEY_BYTES};
use crate::profile::GcmIv;
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::cell::RefMut;
use std::collections::HashMap;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use tally_domain::SecretBytes;
use tally_domain::token::Fingerprint;
use tally_ports::hsm::{
    HsmError, IndexKeyId, KekId, PlainRow, ROWS_MAX, RowCiphertext, SealedRow, StrictKey, VaultKey,
};

/// The label of every unwrapped data key, used to find and destroy them across all sessions.
const STRICT_LABEL: &str = "tally-strict";

/// Maximum number of data keys cached per session. A network HSM can hold a few hundred session objects.
const STRICT_KEYS_MAX: usize = 32;

/// Test input, encrypted or authenticated to check that a key works. Not secret.
const PROBE: &[u8] = b"tally/v1/vault-probe";

/// Handles of unwrapped data keys, by KEK-W and wrapped value.
type Handles<H> = HashMap<(KekId, Vec<u8>), H>;

/// The data keys that a session has unwrapped since the last request to discard them all.
pub struct StrictKeys<H = ObjectHandle> {
    discard_count: u64,
    handles: Handles<H>,
}

impl<H> Default for StrictKeys<H> {
    fn default() -> Self {
        Self { discard_count: 0, handles: HashMap::new() }
    }
}

impl<H> StrictKeys<H> {
    /// Returns the handles that are still valid after `discard_count` requests to discard all keys.
    fn valid_handles(&mut self, discard_count: u64) -> &mut Handles<H> {
        if self.discard_count != discard_count {
            *self = Self { discard_count, handles: HashMap::new() };
        }
        &mut self.handles
    }
}

impl WorkerSession {
    /// Creates a key of a token domain. `wrapped_for_standby` preserves the wrapped key across retries, as for KEKs.
    pub fn create_vault_key(
        &self,
        key: VaultKey,
        attempt: Attempt,
        wrapped_for_standby: &OnceLock<Vec<u8>>,
    ) -> Result<Option<Vec<u8>>, Fault> {
        self.require_support(Key::Vault(key))?;
        match self.role() {
            Role::Only => self.create_key(Key::Vault(key), attempt)?,
            Role::Primary => self.create_replicable(Key::Vault(key), wrapped_for_standby)?,
            Role::Standby => {
                return Err(config_error("a standby HSM generates no keys for token domains".into()).into());
            }
        }
        Ok(wrapped_for_standby.get().cloned())
    }

    /// Refuses a key that this HSM could store but not use.
    pub(super) fn require_support(&self, key: Key) -> Result<(), Fault> {
        match key {
            Key::Signing(_, scheme) => self.require_scheme(scheme),
            Key::Vault(VaultKey::Wrapping(_)) if !self.has_kw() => {
                Err(HsmError::Unsupported { detail: "CKM_AES_KEY_WRAP, which strict token domains need".into() }.into())
            }
            _ => Ok(()),
        }
    }

    /// Imports a key that the primary HSM created.
    pub fn import_vault_key(&self, key: VaultKey, wrapped_for_standby: &[u8]) -> Result<(), Fault> {
        self.import_key(Key::Vault(key), wrapped_for_standby)
    }

    /// Destroys a key of a token domain. For a KEK-W (the key that wraps data keys), first destroys all unwrapped data
    /// keys.
    pub fn destroy_vault_key(&self, key: VaultKey) -> Result<(), Fault> {
        if matches!(key, VaultKey::Wrapping(_)) {
            self.evict_strict_keys()?;
        }
        self.destroy(Key::Vault(key), Attempt::Retry)
    }

    /// Computes the HMAC of each input.
    pub fn fingerprints(&self, key: IndexKeyId, inputs: &[SecretBytes]) -> Result<Vec<Fingerprint>, Fault> {
        check_row_count(inputs.len())?;
        self.with_key(Key::Vault(VaultKey::Index(key)), |session, handle| {
            inputs.iter().map(|input| hmac(session, handle, input.expose())).collect()
        })
    }

    /// Makes a data key, wrapped under a KEK-W.
    pub fn create_strict_key(&self, kek: KekId) -> Result<Vec<u8>, Fault> {
        let _changing = self.lock_exclusive()?;
        let key = self.session()?.generate_key(&Mechanism::AesKeyGen, &extractable_template(true))?;
        self.wrap_and_destroy(kek, key)
    }

    /// Wraps a data key under another KEK-W.
    pub fn rewrap_strict_key(&self, key: &StrictKey, to: KekId) -> Result<Vec<u8>, Fault> {
        let _changing = self.lock_exclusive()?;
        let temporary = self.unwrap_data_key(key, &extractable_template(false))?;
        self.wrap_and_destroy(to, temporary)
    }

    /// Encrypts each row, and decrypts it again before anything depends on it.
    pub fn seal_rows(&self, key: &StrictKey, rows: &[PlainRow]) -> Result<Vec<RowCiphertext>, Fault> {
        check_row_count(rows.len())?;
        self.with_strict_key(key, |session, handle| {
            rows.iter().map(|row| self.seal_row(session, handle, &row.aad, row.plaintext.expose())).collect()
        })
    }

    /// Decrypts each row.
    pub fn open_rows(&self, key: &StrictKey, rows: &[SealedRow]) -> Result<Vec<Option<SecretBytes>>, Fault> {
        check_row_count(rows.len())?;
        self.with_strict_key(key, |session, handle| {
            rows.iter().map(|row| self.open_row(session, handle, row)).collect()
        })
    }

    /// Destroys every data key that any session has unwrapped.
    pub fn evict_strict_keys(&self) -> Result<(), Fault> {
        let _changing = self.lock_exclusive()?;
        // Every use of a data key checks this counter first. So no session uses a stale handle, which may refer to
        // another key by then.
        self.shared.discard_count.fetch_add(1, Ordering::SeqCst);
        let session = self.session()?;
        let search_template = [Attribute::Class(ObjectClass::SECRET_KEY), Attribute::Token(false), label()];
        for handle in session.find_objects(&search_template)? {
            session.destroy_object(handle)?;
        }
        Ok(())
    }

    /// Tests a new key on a different session from the one that created it.
    pub(super) fn test_vault_key(&self, session: &Session, key: VaultKey, handle: ObjectHandle) -> Result<(), Fault> {
        match key {
            VaultKey::Index(_) => {
                let one = hmac(session, handle, PROBE).map_err(|e| e.refusal_as_lack_of("CKM_SHA256_HMAC"))?;
                let again = hmac(session, handle, PROBE)?;
                if one == again {
                    Ok(())
                } else {
                    Err(Fault::bad_result("C_Sign", "different HMACs for the same input"))
                }
            }
            VaultKey::Wrapping(_) => self.test_wrapping_key(session, handle),
        }
    }

    fn test_wrapping_key(&self, session: &Session, handle: ObjectHandle) -> Result<(), Fault> {
        let generated = session.generate_key(&Mechanism::AesKeyGen, &extractable_template(true))?;
        let wrapped = session.wrap_key(&self.kw(), handle, generated);
        session.destroy_object(generated)?;
        let round_trip =
            session.unwrap_key(&self.kw(), handle, &wrapped?, &self.unwrap_template(&non_extractable_template()))?;
        Ok(session.destroy_object(round_trip)?)
    }

    /// Runs `work` with a data key, as [`WorkerSession::with_key`] does with a persistent key.
    fn with_strict_key<T>(
        &self,
        key: &StrictKey,
        work: impl Fn(&Session, ObjectHandle) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        {
            let _using = self.lock_shared()?;
            if let Some(handle) = self.strict_handle(key) {
                return work(self.session()?, handle);
            }
        }
        {
            let _changing = self.lock_exclusive()?;
            self.evict_if_full()?;
            let handle = self.unwrap_data_key(key, &non_extractable_template())?;
            self.strict_handles().insert((key.kek, key.wrapped.clone()), handle);
        }
        let _using = self.lock_shared()?;
        let evicted_fault = || Fault::session_lost("C_UnwrapKey", "CKR_OBJECT_HANDLE_INVALID");
        work(self.session()?, self.strict_handle(key).ok_or_else(evicted_fault)?)
    }

    /// Returns the handle of a data key, if this session has unwrapped it since the keys were last discarded. The
    /// caller must hold the object lock in either mode.
    fn strict_handle(&self, key: &StrictKey) -> Option<ObjectHandle> {
        self.strict_handles().get(&(key.kek, key.wrapped.clone())).copied()
    }

    /// The only access to the cache. Another session can discard all keys whenever the object lock is released, and the
    /// HSM may then reuse their handles for other objects. The caller must hold the object lock in either mode.
    fn strict_handles(&self) -> RefMut<'_, Handles<ObjectHandle>> {
        let discard_count = self.shared.discard_count.load(Ordering::SeqCst);
        RefMut::map(self.strict_keys.borrow_mut(), |strict| strict.valid_handles(discard_count))
    }

    /// Destroys the session's data keys if there are too many. The caller must hold the exclusive object lock.
    fn evict_if_full(&self) -> Result<(), Fault> {
        let mut handles = self.strict_handles();
        if handles.len() >= STRICT_KEYS_MAX {
            for (_, handle) in handles.drain() {
                self.session()?.destroy_object(handle)?;
            }
        }
        Ok(())
    }

    /// Unwraps a data key into this session. The caller must hold the exclusive object lock.
    fn unwrap_data_key(&self, key: &StrictKey, template: &[Attribute]) -> Result<ObjectHandle, Fault> {
        if key.wrapped.len() != WRAPPED_BYTES {
            return Err(HsmError::Integrity.into());
        }
        let kek = self.wrapping_key(key.kek)?;
        let template = self.unwrap_template(template);
        let unwrap = || Ok(self.session()?.unwrap_key(&self.kw(), kek, &key.wrapped, &template)?);
        match unwrap() {
            // Either the data or the HSM is faulty. If the KEK-W works for another key and fails here again, it is the
            // data (S-4.2).
            Err(Fault { class: FaultClass::DataOrDevice, .. }) => {
                self.test_wrapping_key(self.session()?, kek)?;
                unwrap().map_err(|fault: Fault| match fault.class {
                    FaultClass::DataOrDevice => HsmError::Integrity.into(),
                    _ => fault,
                })
            }
            outcome => outcome,
        }
    }

    /// Wraps a session key and destroys the original. Checks that the result unwraps, because it becomes the key's only
    /// copy. The caller must hold the exclusive object lock.
    fn wrap_and_destroy(&self, kek: KekId, key: ObjectHandle) -> Result<Vec<u8>, Fault> {
        let session = self.session()?;
        let wrapped = self.wrapping_key(kek).and_then(|kek| Ok(session.wrap_key(&self.kw(), kek, key)?));
        session.destroy_object(key)?;
        let result = StrictKey { kek, wrapped: wrapped? };
        let unwrapped =
            self.unwrap_data_key(&result, &non_extractable_template()).map_err(|fault| match fault.error {
                HsmError::Integrity => Fault::bad_result("C_WrapKey", "a key that does not unwrap"),
                _ => fault,
            })?;
        session.destroy_object(unwrapped)?;
        Ok(result.wrapped)
    }

    fn wrapping_key(&self, kek: KekId) -> Result<ObjectHandle, Fault> {
        let key = Key::Vault(VaultKey::Wrapping(kek));
        self.find(key)?.ok_or_else(|| self.missing_key_fault(key))
    }

    fn unwrap_template(&self, attributes: &[Attribute]) -> Vec<Attribute> {
        let class = [Attribute::Class(ObjectClass::SECRET_KEY), Attribute::KeyType(KeyType::AES)];
        let length = self.value_len_attribute();
        let rest = attributes.iter().filter(|a| !matches!(a, Attribute::ValueLen(_))).cloned();
        class.into_iter().chain(length).chain(rest).collect()
    }

    fn seal_row(
        &self,
        session: &Session,
        handle: ObjectHandle,
        aad: &[u8],
        plaintext: &[u8],
    ) -> Result<RowCiphertext, Fault> {
        let mut iv = if self.gcm_iv() == GcmIv::Caller { self.fresh_iv(session)? } else { [0; IV_BYTES] };
        let ciphertext = gcm::encrypt(session, handle, self.gcm_iv(), &mut iv, aad, plaintext)?;
        match gcm::decrypt(session, handle, iv, aad, &ciphertext) {
            Ok(round_trip) if round_trip.expose() == plaintext => Ok(RowCiphertext { iv, ciphertext }),
            Ok(_) => Err(Fault::bad_result("C_Encrypt", "a ciphertext that decrypts to the wrong plaintext")),
            Err(e) if matches!(e.class, FaultClass::Input | FaultClass::DataOrDevice) => {
                Err(Fault::bad_result("C_Encrypt", "a ciphertext that does not decrypt"))
            }
            Err(e) => Err(e),
        }
    }

    fn open_row(&self, session: &Session, handle: ObjectHandle, row: &SealedRow) -> Result<Option<SecretBytes>, Fault> {
        let open = || gcm::decrypt(session, handle, row.encrypted.iv, &row.aad, &row.encrypted.ciphertext);
        match open() {
            Ok(plaintext) => Ok(Some(plaintext)),
            Err(e) if e.class == FaultClass::Input => Ok(None),
            // Either the row or the HSM is faulty. If the key works for test data and the row fails again, the row is
            // corrupt (S-4.2).
            Err(e) if e.class == FaultClass::DataOrDevice => {
                self.seal_row(session, handle, PROBE, PROBE)?;
                match open() {
                    Ok(plaintext) => Ok(Some(plaintext)),
                    Err(e) if matches!(e.class, FaultClass::Input | FaultClass::DataOrDevice) => Ok(None),
                    Err(e) => Err(e),
                }
            }
            Err(e) => Err(e),
        }
    }
}

fn hmac(session: &Session, key: ObjectHandle, input: &[u8]) -> Result<Fingerprint, Fault> {
    let mac = session.sign(&Mechanism::Sha256Hmac, key, input)?;
    let mac = mac.try_into().map_err(|_| Fault::bad_result("C_Sign", "an unexpected output length"))?;
    Ok(Fingerprint(mac))
}

/// Template of a key that is in the session only until it is wrapped under a KEK-W. `is_generated` if it is generated
/// there.
fn extractable_template(is_generated: bool) -> Vec<Attribute> {
    let mut template =
        session_key_template(&[Attribute::Extractable(true), Attribute::Encrypt(false), Attribute::Decrypt(false)]);
    if is_generated {
        template.push(Attribute::ValueLen(SECRET_KEY_BYTES.into()));
    }
    template
}

/// Template of a data key that stays in the session and cannot leave it.
fn non_extractable_template() -> Vec<Attribute> {
    session_key_template(&[Attribute::Extractable(false), Attribute::Encrypt(true), Attribute::Decrypt(true)])
}

fn session_key_template(usage: &[Attribute]) -> Vec<Attribute> {
    let common = [
        Attribute::Token(false),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Sign(false),
        Attribute::Verify(false),
        Attribute::Wrap(false),
        Attribute::Unwrap(false),
        Attribute::Derive(false),
        label(),
    ];
    common.into_iter().chain(usage.iter().cloned()).collect()
}

fn label() -> Attribute {
    scope::label(STRICT_LABEL)
}

fn check_row_count(rows: usize) -> Result<(), Fault> {
    if rows <= ROWS_MAX {
        return Ok(());
    }
    let detail = format!("{rows} rows exceed the limit of {ROWS_MAX} per HSM call");
    Err(HsmError::Configuration { detail }.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discard_between_lookup_and_insert_drops_stale_handles_and_keeps_the_new_one() {
        let mut cache = StrictKeys::<u64>::default();
        cache.valid_handles(0).insert((KekId([1; 16]), vec![1]), 7);
        assert_eq!(cache.valid_handles(0).len(), 1);
        assert!(cache.valid_handles(1).is_empty(), "eviction would destroy a stale handle");
        cache.valid_handles(1).insert((KekId([1; 16]), vec![2]), 8);
        assert_eq!(cache.valid_handles(1).values().collect::<Vec<_>>(), [&8]);
    }
}
