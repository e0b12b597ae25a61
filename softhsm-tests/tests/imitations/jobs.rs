//! Does each job through the HSM port, as a node with `[recovery]` does. A job may be refused, but a wrong result or a
//! refusal that comes too late fails the test.

use crate::imitation::Imitation;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use tally_domain::{ExactHsmScheme, HsmPublicKey, SecretBytes};
use tally_hsm_adapter::{HsmPair, RemoteConfig, RemoteHsm, Role, provision_pair_remote};
use tally_ports::hsm::{
    BreakerState, HomeKey, Hsm, HsmError, IndexKeyId, ObjectId, OneTimeKeyId, PlainRow, SealedRow, SealingKeyId,
    StrictKey, VaultKey,
};
use tally_softhsm_tests::backups::{RecoveryKey, wrap_for};
use tally_softhsm_tests::pair::{check_unwrap, kek, seal_params, secret};
use tally_softhsm_tests::process::wait;

pub const P256: ExactHsmScheme = ExactHsmScheme::EcdsaP256;

/// About the size of an ECDSA share, which is more than CloudHSM encrypts at once.
const SHARE_BYTES: usize = 100_000;

pub static RECOVERY: LazyLock<RecoveryKey> = LazyLock::new(RecoveryKey::generate);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    Shares,
    Signing,
    Keks,
    Cards,
    StrictCards,
    Backups,
    Import,
    Standby,
}

/// Does every job on an empty HSM, and returns those that were refused. Fails if no node starts on it.
pub fn refusals(device: &Imitation) -> Result<BTreeMap<Job, HsmError>, HsmError> {
    let hsm = device.start()?;
    let outcomes = [
        (Job::Shares, shares(&hsm)),
        (Job::Signing, signing(&hsm)),
        (Job::Keks, keks(&hsm)),
        (Job::Cards, cards(&hsm)),
        (Job::StrictCards, strict_cards(&hsm)),
        (Job::Backups, backups(&hsm)),
        (Job::Import, import(&hsm)),
        (Job::Standby, standby(device)),
    ];

    let status = wait(hsm.status());
    assert_eq!((status.breaker, status.restarts), (BreakerState::Closed, 0), "a refusal is no outage: {outcomes:#?}");
    drop(hsm);
    // A start checks every key that the jobs have stored.
    device.start().unwrap();

    Ok(outcomes.into_iter().filter_map(|(job, outcome)| Some((job, outcome.err()?))).collect())
}

/// Asserts that exactly these jobs are refused, and not as faults of the device or of the data.
pub fn assert_all_work_except(device: &Imitation, expected: &[Job]) {
    let refused = refusals(device).unwrap();
    assert!(refused.keys().eq(expected), "{}: {refused:#?}", device.rules);
    for (job, error) in refused {
        let is_refusal =
            matches!((job, &error), (_, HsmError::Unsupported { .. }) | (Job::Standby, HsmError::Configuration { .. }));
        assert!(is_refusal, "{job:?}: {error:?}");
    }
}

pub fn assert_signs(hsm: &dyn Hsm, id: ObjectId, public: &HsmPublicKey) {
    let scheme = public.scheme();
    let signature = wait(hsm.sign(id, scheme, scheme.signing_input(b"release"))).unwrap();
    public.verify_message(b"release", &signature).unwrap();
}

fn shares(hsm: &dyn Hsm) -> Result<(), HsmError> {
    hsm.identity().verify(b"vote", &wait(hsm.sign_identity(b"vote".to_vec()))?).unwrap();

    let id = SealingKeyId([1; 16]);
    let share = vec![7; SHARE_BYTES];
    wait(hsm.create_sealing_key(id))?;
    let sealed = wait(hsm.seal(id, vec![1], SecretBytes::new(share.clone()))).unwrap();
    assert!(wait(hsm.unseal(id, vec![1], sealed)).unwrap().expose() == share.as_slice());
    wait(hsm.destroy_sealing_key(id))
}

/// A key that cannot be backed up is still created.
fn signing(hsm: &dyn Hsm) -> Result<(), HsmError> {
    let id = ObjectId([2; 16]);
    let public = match RECOVERY.create(hsm, HomeKey::Signing(id, P256)) {
        Err(HsmError::Unsupported { .. }) => wait(hsm.create_signing_key(id, P256))?,
        created => created?.public_key.unwrap(),
    };
    assert_signs(hsm, id, &public);
    Ok(())
}

fn keks(hsm: &dyn Hsm) -> Result<(), HsmError> {
    RECOVERY.create(hsm, HomeKey::Kek(kek(3)))?;
    let data_key = wait(hsm.generate_data_key(32, seal_params(3))).unwrap();
    assert_eq!(wait(hsm.unwrap(seal_params(3), data_key.sealed)).unwrap().expose(), data_key.plaintext.expose());
    Ok(())
}

fn cards(hsm: &dyn Hsm) -> Result<(), HsmError> {
    let index = IndexKeyId([4; 16]);
    RECOVERY.create(hsm, HomeKey::Vault(VaultKey::Index(index)))?;
    let prints = wait(hsm.fingerprints(index, vec![secret(), secret(), SecretBytes::new(vec![1])])).unwrap();
    assert!(prints[0] == prints[1] && prints[0] != prints[2]);
    Ok(())
}

fn strict_cards(hsm: &dyn Hsm) -> Result<(), HsmError> {
    RECOVERY.create(hsm, HomeKey::Vault(VaultKey::Wrapping(kek(5))))?;
    let key = StrictKey { kek: kek(5), wrapped: wait(hsm.create_strict_key(kek(5)))? };
    let row = PlainRow { aad: vec![1], plaintext: secret() };
    let encrypted = wait(hsm.seal_rows(key.clone(), vec![row])).unwrap().remove(0);
    let opened = wait(hsm.unseal_rows(key, vec![SealedRow { aad: vec![1], encrypted }])).unwrap();
    assert_eq!(opened[0].as_ref().unwrap().expose(), secret().expose());
    Ok(())
}

pub fn backups(hsm: &dyn Hsm) -> Result<(), HsmError> {
    let backup = RECOVERY.create(hsm, HomeKey::Kek(kek(6)))?;
    let blob = wait(hsm.wrap(seal_params(6), secret())).unwrap();
    wait(hsm.destroy_kek(kek(6))).unwrap();
    RECOVERY.restore(hsm, HomeKey::Kek(kek(6)), &backup).unwrap();
    check_unwrap(hsm, 6, &blob).unwrap();

    let id = ObjectId([7; 16]);
    let backup = RECOVERY.create(hsm, HomeKey::Signing(id, P256))?;
    wait(hsm.destroy_signing_key(id, P256)).unwrap();
    RECOVERY.restore(hsm, HomeKey::Signing(id, P256), &backup).unwrap();
    assert_signs(hsm, id, &backup.public_key.unwrap());
    Ok(())
}

/// Uses RSA, for which the adapter generates no trial key of the scheme.
fn import(hsm: &dyn Hsm) -> Result<(), HsmError> {
    let scheme = ExactHsmScheme::Rsa2048Pkcs1;
    wait(hsm.create_one_time_key(OneTimeKeyId([8; 32]), scheme))?;
    let source = wrap_for(&wait(hsm.one_time_keys()).unwrap()[0], scheme);
    wait(hsm.check_wrapped_key(source.clone()))?;

    // The node takes the key's name here, so nothing may be refused any more.
    let id = ObjectId([8; 16]);
    wait(hsm.import_signing_key(id, source.clone(), RECOVERY.modulus.clone())).unwrap();
    assert_signs(hsm, id, &source.public_key);
    Ok(())
}

fn standby(device: &Imitation) -> Result<(), HsmError> {
    let first = device.twin();
    let second = device.twin();
    provision_pair_remote(&first.config, &second.config)?;

    let pair = HsmPair::connect_remote(first.config.clone(), second.config.clone()).unwrap();
    let created = RECOVERY.create(&pair, HomeKey::Kek(kek(9))).unwrap();
    wait(pair.replicate_kek(kek(9), created.installed.wrapped_for_standby.unwrap())).unwrap();
    let blob = wait(pair.wrap(seal_params(9), secret())).unwrap();
    drop(pair);

    let alone = RemoteHsm::connect(RemoteConfig { role: Role::Standby, ..second.config.clone() }).unwrap();
    check_unwrap(&alone, 9, &blob).unwrap();
    Ok(())
}
