//! Tries each job of a node with the operations that a node's workers run.

use crate::config::Config;
use crate::deadline::OpDeadline;
use crate::doctor::scope::Scope;
use crate::fault::Fault;
use crate::hsm::{STARTUP_WORKER, log_in};
use crate::keys::Key;
use crate::probe::capabilities;
use crate::worker_session::{Attempt, WorkerSession, seal};
use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rsa::{KeySize, OAEP_SHA1_MGF1SHA1, OaepPrivateDecryptingKey, PrivateDecryptingKey};
use cryptoki::object::{Attribute, AttributeType};
use std::cell::RefCell;
use std::sync::{Arc, OnceLock};
use tally_domain::{ExactHsmScheme, SecretBytes};
use tally_ports::hsm::{
    HomeKey, IndexKeyId, KekId, ObjectId, OneTimeKeyId, PlainRow, SealingKeyId, StrictKey, VaultKey, WrappedSigningKey,
};

const KEK: KekId = KekId([1; 16]);
const SIGNING_KEY: ObjectId = ObjectId([2; 16]);
const OTHER_ID: [u8; 16] = [3; 16];
const SAMPLE: &[u8] = b"tally/v1/doctor";

/// Where the DER of an RSA-2048 public key has its modulus.
const MODULUS_IN_SPKI: std::ops::Range<usize> = 33..289;

/// A worker of a node that exists only for one job.
pub struct Trial<'a> {
    worker: &'a WorkerSession,
    /// One scheme that the HSM offers. The doctor has a separate check for each of the others.
    scheme: ExactHsmScheme,
    recovery: &'a RecoveryKey,
}

impl Scope {
    /// Starts as a new node does, reports the scheme that it will try, and runs a job.
    pub fn try_job(
        &self,
        config: Config,
        job: fn(&Trial<'_>) -> Result<(), Fault>,
        on_scheme: impl Fn(&str),
    ) -> Result<(), Fault> {
        let recovery = RecoveryKey::get()?;
        let op_deadline = OpDeadline::new("a trial", config.deadline);
        let (shared, _login) = log_in(config, &op_deadline)?;
        let start_and_run = |worker: &WorkerSession| {
            worker.create_key(Key::Identity, Attempt::First)?;
            let probed = capabilities(worker)?;
            let scheme = probed.probed.schemes.first().copied().unwrap_or(ExactHsmScheme::EcdsaP256);
            on_scheme(scheme.as_str());
            shared.capabilities.get_or_init(|| probed);
            job(&Trial { worker, scheme, recovery })
        };
        // The worker must not see an error: it would retry on a new session, which lacks the job's keys.
        WorkerSession::new(STARTUP_WORKER, Arc::clone(&shared))
            .run(&op_deadline, |worker, _| Ok(start_and_run(worker)))?
    }
}

/// Signs with the identity key, and seals and opens a share.
pub fn shares(&Trial { worker, .. }: &Trial<'_>) -> Result<(), Fault> {
    worker.identity()?;
    let key = Key::Sealing(SealingKeyId(OTHER_ID));
    worker.create_key(key, Attempt::First)?;
    open_sample(worker, key, &seal::seal(worker, key, SAMPLE, SAMPLE)?)?;
    worker.destroy(key, Attempt::First)
}

/// Creates a signing key, which includes verifying a signature.
pub fn signing(&Trial { worker, scheme, .. }: &Trial<'_>) -> Result<(), Fault> {
    worker.ensure_signing_key(SIGNING_KEY, scheme)?;
    worker.destroy_signing_key(SIGNING_KEY, scheme)
}

/// Creates a KEK with a backup, and uses it.
pub fn keks(&Trial { worker, recovery, .. }: &Trial<'_>) -> Result<(), Fault> {
    worker.create_recoverable(HomeKey::Kek(KEK), &recovery.modulus, &RefCell::default())?;
    open_sample(worker, Key::Kek(KEK), &seal::seal(worker, Key::Kek(KEK), SAMPLE, SAMPLE)?)
}

/// Creates the keys of a token domain that is not strict, and uses them.
pub fn cards(trial: &Trial<'_>) -> Result<(), Fault> {
    keks(trial)?;
    let index = IndexKeyId(OTHER_ID);
    let key = HomeKey::Vault(VaultKey::Index(index));
    trial.worker.create_recoverable(key, &trial.recovery.modulus, &RefCell::default())?;
    trial.worker.fingerprints(index, &[SecretBytes::new(SAMPLE.into())]).map(drop)
}

/// Encrypts a row of a strict token domain, which includes decrypting it.
pub fn strict_cards(&Trial { worker, recovery, .. }: &Trial<'_>) -> Result<(), Fault> {
    let kek = KekId([4; 16]);
    let key = HomeKey::Vault(VaultKey::Wrapping(kek));
    worker.create_recoverable(key, &recovery.modulus, &RefCell::default())?;
    let data_key = StrictKey { kek, wrapped: worker.create_strict_key(kek)? };
    let row = PlainRow { aad: SAMPLE.into(), plaintext: SecretBytes::new(SAMPLE.into()) };
    worker.seal_rows(&data_key, &[row]).map(drop)
}

/// Creates a KEK and a signing key, destroys them, and restores them.
pub fn backups(&Trial { worker, scheme, recovery }: &Trial<'_>) -> Result<(), Fault> {
    for key in [HomeKey::Kek(KEK), HomeKey::Signing(SIGNING_KEY, scheme)] {
        let backup = worker.create_recoverable(key, &recovery.modulus, &RefCell::default())?;
        worker.destroy(key.into(), Attempt::First)?;
        worker.restore(key, &recovery.decrypt(&backup.carrier)?, &backup.wrapped)?;
    }
    Ok(())
}

/// Imports a signing key. A backup for the one-time key has the form of an importer's file.
pub fn import(&Trial { worker, scheme, recovery }: &Trial<'_>) -> Result<(), Fault> {
    let one_time_key = OneTimeKeyId([5; 32]);
    worker.create_one_time_key(one_time_key, scheme)?;
    let attributes = worker.with_key(Key::OneTime(one_time_key), |session, key| {
        Ok(session.get_attributes(key, &[AttributeType::Modulus])?)
    })?;
    let unreadable = || Fault::bad_result("C_GetAttributeValue", "a key without its public part");
    let [Attribute::Modulus(modulus)] = attributes.as_slice() else { return Err(unreadable()) };

    let backup = worker.create_recoverable(HomeKey::Signing(SIGNING_KEY, scheme), modulus, &RefCell::default())?;
    worker.destroy_signing_key(SIGNING_KEY, scheme)?;
    let public_key = backup.public_key.ok_or_else(unreadable)?;

    let source = WrappedSigningKey { one_time_key, public_key, carrier: backup.carrier, wrapped: backup.wrapped };
    worker.import_signing_key(SIGNING_KEY, &source, &recovery.modulus).map(drop)
}

/// Pairs the HSM with itself, and copies a KEK. The worker must have the role of a primary.
pub fn standby(&Trial { worker, .. }: &Trial<'_>) -> Result<(), Fault> {
    let transport = worker.generate_transport_key()?;
    let [transfer_key, _] = worker.generate_transfer_key([transport.modulus.as_slice(); 2])?;
    worker.import_transfer_key(&transport, &transfer_key)?;
    worker.verify_proof(&worker.transfer_proof()?)?;
    // A primary stores a KEK by unwrapping the standby's copy, as the standby does.
    worker.create_kek(KEK, Attempt::First, &OnceLock::new()).map(drop)
}

fn open_sample(worker: &WorkerSession, key: Key, sealed: &[u8]) -> Result<(), Fault> {
    let is_intact = seal::open(worker, key, SAMPLE, sealed)?.expose() == SAMPLE;
    is_intact.then_some(()).ok_or_else(|| Fault::bad_result("C_Decrypt", "a wrong plaintext"))
}

/// Stands in for the cluster's recovery key. It protects only test keys.
struct RecoveryKey {
    modulus: Vec<u8>,
    private: OaepPrivateDecryptingKey,
}

impl RecoveryKey {
    fn get() -> Result<&'static Self, Fault> {
        static KEY: OnceLock<Option<RecoveryKey>> = OnceLock::new();
        let key = KEY.get_or_init(|| Self::generate().ok()).as_ref();
        key.ok_or_else(|| Fault::bad_result("generating an RSA key in software", "an unknown error"))
    }

    fn generate() -> Result<Self, Unspecified> {
        let private = PrivateDecryptingKey::generate(KeySize::Rsa2048)?;
        let modulus = private.public_key().as_der()?.as_ref().get(MODULUS_IN_SPKI).ok_or(Unspecified)?.to_vec();
        Ok(Self { modulus, private: OaepPrivateDecryptingKey::new(private)? })
    }

    fn decrypt(&self, carrier: &[u8]) -> Result<SecretBytes, Fault> {
        let mut buffer = vec![0; self.private.min_output_size()];
        let plaintext = self.private.decrypt(&OAEP_SHA1_MGF1SHA1, carrier, &mut buffer, None);
        let plaintext = plaintext.map_err(|_| Fault::bad_result("C_WrapKey", "a key that does not decrypt"))?;
        Ok(SecretBytes::new(plaintext.to_vec()))
    }
}
