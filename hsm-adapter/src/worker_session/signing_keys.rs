//! Creates, uses and destroys clients' HSM signing keys.

use super::{Attempt, WorkerSession};
use crate::fault::Fault;
use crate::gate::KeyPairLock;
use crate::keys::{Key, signing_keys};
use tally_domain::{ExactHsmScheme, HsmPublicKey};
use tally_ports::hsm::{HsmError, ObjectId};

/// Test message, signed with a new key pair to check that its keys match. No client message has this prefix.
pub(super) const PROBE: &[u8] = b"tally/v1/signing-probe";

impl WorkerSession {
    /// Creates a key, or finds the one that an earlier attempt created. Returns the public key, after checking that it
    /// verifies a signature by the private key.
    pub fn ensure_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Result<HsmPublicKey, Fault> {
        self.require_scheme(scheme)?;
        let _pair = self.lock_key_pair(id)?;
        self.create_key(Key::Signing(id, scheme), Attempt::Retry)?;
        let public = {
            let _changing = self.lock_exclusive()?;
            signing_keys::read_public_key(self.session()?, id, scheme)?
        };
        self.check_key_pair(id, &public).map(|()| public)
    }

    fn lock_key_pair(&self, id: ObjectId) -> Result<KeyPairLock, Fault> {
        let lock = self.token().module.gate.lock_key_pair(id, self.op_deadline.expires_at);
        lock.ok_or_else(|| self.op_deadline.timeout_fault())
    }

    pub(super) fn require_scheme(&self, scheme: ExactHsmScheme) -> Result<(), Fault> {
        if self.shared.capabilities.get().is_some_and(|c| !c.probed.schemes.contains(&scheme)) {
            return Err(HsmError::Unsupported { detail: format!("{scheme} keys") }.into());
        }
        Ok(())
    }

    /// Fails unless the public key verifies a signature by the key in the HSM.
    pub(super) fn check_key_pair(&self, id: ObjectId, public: &HsmPublicKey) -> Result<(), Fault> {
        let probe = public.scheme().signing_input(PROBE);
        let signature = self.sign_with_client_key(id, public.scheme(), &probe)?;
        public.verify(&probe, &signature).map_err(|_| invalid_signature())
    }

    /// Destroys the remaining objects of a key pair, the private key first.
    pub fn destroy_signing_key(&self, id: ObjectId, scheme: ExactHsmScheme) -> Result<(), Fault> {
        // A node that replaced a home node is told to destroy keys that it never had.
        if self.shared.level.is_shares() {
            return Ok(());
        }
        let _pair = self.lock_key_pair(id)?;
        self.destroy(Key::Signing(id, scheme), Attempt::Retry)?;
        let _changing = self.lock_exclusive()?;
        let session = self.session()?;
        signing_keys::find_public_keys(session, id)?
            .into_iter()
            .try_for_each(|public_key| Ok(session.destroy_object(public_key)?))
    }

    /// Signs. An ECDSA signature has two valid values of s, and an HSM may produce either. This returns the lower one.
    pub fn sign_with_client_key(&self, id: ObjectId, scheme: ExactHsmScheme, to_sign: &[u8]) -> Result<Vec<u8>, Fault> {
        let signature = self.with_key(Key::Signing(id, scheme), |session, handle| {
            signing_keys::sign(session, handle, scheme, to_sign)
        })?;
        scheme.normalize(&signature).map_err(|_| invalid_signature())
    }
}

fn invalid_signature() -> Fault {
    Fault::bad_result("C_Sign", "a signature that does not verify")
}
