//! The level `shares`, for small devices (docs/adr/0064). The HSM holds two key pairs that its operator created: a
//! P-256 identity key, and an RSA key under which all data is sealed. The adapter creates and destroys nothing.

pub mod format;
pub mod lookup;

use super::{PROBE, WorkerSession};
use crate::fault::{Fault, FaultClass, code_name, confirm_refusal};
use crate::keys::Key;
use cryptoki::error::RvError;
use format::{Context, OaepHash, PublicKeys};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tally_domain::SecretBytes;
use tally_domain::dsse::VerifyingKey;
use tally_ports::hsm::{HsmError, SealingKeyId};

/// How long a signature counts as a passed health check. Checks then take at most an eighth of the time of a device
/// that needs 600 ms to sign, however often the status is requested.
const SIGNATURE_PROVES_HEALTH_FOR: Duration = Duration::from_secs(5);

/// The RSA key serves every sealing ID, so its handle is cached under one.
const RSA_KEY: Key = Key::Sealing(SealingKeyId([0; 16]));

const PROBE_CONTEXT: Context<'static> = Context { id: SealingKeyId([0; 16]), aad: PROBE };

/// The operator's two keys.
pub struct OperatorKeys {
    public: PublicKeys,
    /// The hash for newly sealed data.
    pub hash: OaepHash,
    pub warnings: Vec<String>,
    decryption_failed: AtomicBool,
}

impl OperatorKeys {
    /// Encrypts and signs, and checks that the HSM opens the result before returning it.
    pub fn seal(&self, worker: &WorkerSession, context: Context<'_>, plaintext: &[u8]) -> Result<Vec<u8>, Fault> {
        let sealed = self.public.seal(self.hash, context, plaintext, |message| {
            worker.with_key(Key::Identity, |_, key| worker.sign_with(key, &self.public.identity, message))
        })?;
        if self.open(worker, context, &sealed)?.expose() != plaintext {
            return Err(Fault::bad_result("sealing", "a ciphertext that decrypts to the wrong plaintext"));
        }
        Ok(sealed)
    }

    pub fn open(&self, worker: &WorkerSession, context: Context<'_>, sealed: &[u8]) -> Result<SecretBytes, Fault> {
        let opened = self.public.open(context, sealed, |hash, encrypted| {
            match self.decrypt(worker, hash, encrypted) {
                // The signature has shown that the data is intact.
                Err(e) if e.error == HsmError::Integrity => Err(Fault::bad_result("C_Decrypt", "intact data")),
                outcome => outcome.map(SecretBytes::new),
            }
        });
        match &opened {
            Ok(_) => self.decryption_failed.store(false, Ordering::Relaxed),
            Err(fault) if fault.error == HsmError::Integrity => {}
            Err(_) => {
                self.decryption_failed.store(true, Ordering::Relaxed);
                if lookup::operator_keys(worker).is_ok_and(|now| now.public.fingerprint != self.public.fingerprint) {
                    return Err(lost_key());
                }
            }
        }
        opened
    }

    fn decrypt(&self, worker: &WorkerSession, hash: OaepHash, encrypted: &[u8]) -> Result<Vec<u8>, Fault> {
        let decrypt =
            || worker.with_key(RSA_KEY, |session, key| Ok(session.decrypt(&hash.mechanism(), key, encrypted)?));
        match decrypt() {
            Err(fault) if is_invalid_handle(&fault) => {
                let _changing = worker.lock_exclusive()?;
                worker.token().evict_handles(RSA_KEY);
            }
            outcome => return outcome,
        }

        // NetHSM's module finds a deleted key in its cache, and only then calls the new handle invalid. A lost session
        // would stop the identity key too.
        match decrypt() {
            Err(fault) if is_invalid_handle(&fault) && worker.sign(&self.public.identity, PROBE).is_ok() => {
                Err(lost_key())
            }
            outcome => outcome,
        }
    }

    /// Health check of the RSA key. It costs the device nothing unless the last decryption has failed.
    pub fn probe(&self, worker: &WorkerSession) -> Result<(), Fault> {
        if self.decryption_failed.load(Ordering::Relaxed) {
            self.seal(worker, PROBE_CONTEXT, PROBE)?;
        }
        Ok(())
    }
}

fn is_invalid_handle(fault: &Fault) -> bool {
    matches!(&fault.error, HsmError::Device { code, .. } if *code == code_name(RvError::KeyHandleInvalid))
}

fn lost_key() -> Fault {
    HsmError::KeyNotFound { detail: "`sealing_key` that it had at startup".into() }.into()
}

/// Finds the keys and seals test data, which chooses the hash and proves that the halves match. Returns the identity.
pub fn self_test(worker: &WorkerSession) -> Result<VerifyingKey, Fault> {
    let mut keys = lookup::operator_keys(worker)?;
    let sign = || worker.sign(&keys.public.identity, PROBE).map(drop);
    match confirm_refusal(|| keys.seal(worker, PROBE_CONTEXT, PROBE), sign) {
        Err(refusal) if refusal.class == FaultClass::Refused => {
            keys.hash = OaepHash::Sha1;
            keys.seal(worker, PROBE_CONTEXT, PROBE)?;

            // Only now is the device known to decrypt, so the refusal may have been a passing fault.
            keys.hash = OaepHash::Sha256;
            if keys.seal(worker, PROBE_CONTEXT, PROBE).is_err() {
                keys.hash = OaepHash::Sha1;
                keys.decryption_failed.store(false, Ordering::Relaxed);
            }
        }
        outcome => drop(outcome?),
    }
    Ok(worker.shared.operator_keys.get_or_init(|| keys).public.identity.clone())
}

/// Health check: fails unless the HSM has just signed, or signs now.
pub fn probe(worker: &WorkerSession, identity: &VerifyingKey) -> Result<(), Fault> {
    let is_due = || worker.shared.last_signed.lock().is_none_or(|at| at.elapsed() >= SIGNATURE_PROVES_HEALTH_FOR);
    if is_due() {
        // The lock waits for signatures in progress, so concurrent checks share one.
        let _alone = worker.lock_exclusive()?;
        if is_due() {
            worker.sign_with(lookup::private_key(worker, Key::Identity)?, identity, PROBE)?;
        }
    }
    Ok(())
}
