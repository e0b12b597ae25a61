//! Token domain keys on a node's two HSMs: created on the primary, replicated to the standby, used on either, and
//! destroyed on both.
//!
//! The transfer key is an AES key that a node's primary and standby HSMs share. Other keys are wrapped under it to be
//! copied from the primary to the standby. Faults are injected by `p11fault`, a PKCS#11 proxy whose crate documentation
//! gives the rule syntax. For example, `C_Sign rv=0x30` makes `C_Sign` return `CKR_DEVICE_ERROR`.

use crate::faults::Faults;
use crate::kind::{Kind, TestHsm};
use crate::pair::{kek, second_hsm};
use crate::process::{wait, wait_until};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass};
use std::path::Path;
use tally_domain::SecretBytes;
use tally_domain::token::Fingerprint;
use tally_hsm_adapter::{Config, HsmPair, Pkcs11Hsm, Role, provision_pair};
use tally_ports::hsm::{
    BreakerState, Hsm, HsmError, IndexKeyId, PlainRow, RowCiphertext, SealedRow, StrictKey, VaultHsm, VaultKey,
};

/// No KEK of these tests has this id.
const INDEX_ID: IndexKeyId = IndexKeyId([21; 16]);

const INDEX: VaultKey = VaultKey::Index(INDEX_ID);

fn connected_pair<K: Kind>(dir: &Path) -> (TestHsm, TestHsm, Faults, HsmPair) {
    let (first, faults) = Faults::token::<K>(dir);
    faults.clear();
    let second = second_hsm::<K>(dir);
    provision_pair(first.config(), second.config()).unwrap();
    let pair = HsmPair::connect(first.config(), second.config()).unwrap();
    (first, second, faults, pair)
}

/// Creates a key on both HSMs and returns its transfer blob.
fn replicated_key(pair: &HsmPair, key: VaultKey) -> Vec<u8> {
    let transfer = wait(pair.create_vault_key(key)).unwrap().unwrap();
    wait(pair.replicate_vault_key(key, transfer.clone())).unwrap();
    transfer
}

fn fingerprints(hsm: &dyn Hsm) -> Result<Vec<Fingerprint>, HsmError> {
    let inputs = [&b"one"[..], b"other"].map(|input| SecretBytes::new(input.to_vec()));
    wait(hsm.fingerprints(INDEX_ID, inputs.into()))
}

fn encrypt_row(hsm: &dyn Hsm, key: &StrictKey) -> RowCiphertext {
    let row = PlainRow { aad: b"aad".to_vec(), plaintext: SecretBytes::new(b"card".to_vec()) };
    wait(hsm.seal_rows(key.clone(), vec![row])).unwrap().remove(0)
}

fn check_decrypts(hsm: &dyn Hsm, key: &StrictKey, ciphertext: &RowCiphertext) -> Result<(), HsmError> {
    let row = SealedRow { aad: b"aad".to_vec(), encrypted: ciphertext.clone() };
    let rows = wait(hsm.unseal_rows(key.clone(), vec![row]))?;
    assert_eq!(rows[0].as_ref().unwrap().expose(), b"card");
    Ok(())
}

fn connect_as(token: &TestHsm, role: Role) -> Result<Pkcs11Hsm, HsmError> {
    Pkcs11Hsm::connect(Config { role, ..token.config() })
}

pub fn replicated_token_domain_keys_work_on_both_hsms<K: Kind>(dir: &Path) {
    let (first, second, faults, pair) = connected_pair::<K>(dir);
    let transfer = replicated_key(&pair, INDEX);
    assert_eq!(transfer.len(), 40, "a 256-bit key under AES-KW");
    wait(pair.replicate_vault_key(INDEX, transfer.clone())).unwrap();
    for n in [1, 2] {
        replicated_key(&pair, VaultKey::Wrapping(kek(n)));
    }
    let strict = StrictKey { kek: kek(1), wrapped: wait(pair.create_strict_key(kek(1))).unwrap() };
    let before = fingerprints(&pair).unwrap();
    let ciphertext = encrypt_row(&pair, &strict);
    assert!(before[0] != before[1]);

    faults.set("* rv=0x30");
    for _ in 0..4 {
        assert_eq!(fingerprints(&pair).unwrap(), before);
        check_decrypts(&pair, &strict, &ciphertext).unwrap();
        let created = wait(pair.create_vault_key(VaultKey::Index(IndexKeyId([9; 16]))));
        assert!(matches!(created, Err(HsmError::Device { .. } | HsmError::Down { .. })), "{created:?}");
    }
    let standby_ciphertext = encrypt_row(&pair, &strict);
    let rewrapped_key =
        StrictKey { kek: kek(2), wrapped: wait(pair.rewrap_strict_key(strict.clone(), kek(2))).unwrap() };
    check_decrypts(&pair, &rewrapped_key, &standby_ciphertext).unwrap();
    faults.clear();
    wait_until("the primary", || wait(pair.status()).fault.is_none());
    check_decrypts(&pair, &rewrapped_key, &standby_ciphertext).unwrap();
    drop(pair);

    let primary = connect_as(&first, Role::Primary).unwrap();
    let standby = connect_as(&second, Role::Standby).unwrap();
    for hsm in [&primary, &standby] {
        assert_eq!(fingerprints(hsm).unwrap(), before);
        check_decrypts(hsm, &rewrapped_key, &ciphertext).unwrap();
    }
    // Each HSM refuses the other role's operation, with an explanation.
    let created = wait(standby.create_vault_key(VaultKey::Index(IndexKeyId([3; 16])))).map(drop);
    for refused in [created, wait(primary.replicate_vault_key(INDEX, transfer))] {
        assert!(
            matches!(&refused, Err(HsmError::Configuration { detail: what }) if what.contains("standby")),
            "{refused:?}"
        );
    }
    assert!(matches!(wait(primary.create_vault_key(INDEX)), Err(HsmError::KeyExists { .. })));
    // An HSM that shares a key with another cannot be used standalone.
    drop((primary, standby));
    let standalone_result = connect_as(&first, Role::Only).map(drop);
    assert!(
        matches!(&standalone_result, Err(HsmError::Configuration { detail: what }) if what.contains("another HSM")),
        "{standalone_result:?}"
    );
}

pub fn s_4_4_replicated_token_domain_keys_are_not_extractable<K: Kind>(dir: &Path) {
    let (first, second, _faults, pair) = connected_pair::<K>(dir);
    replicated_key(&pair, INDEX);
    replicated_key(&pair, VaultKey::Wrapping(kek(1)));
    let protections = [
        Attribute::Token(true),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Modifiable(false),
        Attribute::Encrypt(false),
        Attribute::Decrypt(false),
        Attribute::Derive(false),
    ];
    let kinds = [("tally-index", KeyType::GENERIC_SECRET, true), ("tally-kek-w", KeyType::AES, false)];
    for token in [&first, &second] {
        let session = token.extra_session();
        for (label, key_type, signs) in kinds {
            let found = session.find_objects(&[Attribute::Label(label.into())]).unwrap();
            assert_eq!(found.len(), 1, "{label}");
            let usage = [
                Attribute::KeyType(key_type),
                Attribute::Sign(signs),
                Attribute::Wrap(!signs),
                Attribute::Unwrap(!signs),
            ];
            for expected in protections.iter().chain(&usage) {
                let actual = session.get_attributes(found[0], &[expected.attribute_type()]).unwrap();
                assert_eq!(actual.first(), Some(expected), "{label}");
            }
            assert!(session.get_attributes(found[0], &[AttributeType::Value]).unwrap_or_default().is_empty());
            assert!(session.update_attributes(found[0], &[Attribute::Extractable(true)]).is_err());
        }
        // Only the transfer key and these two remain, with no temporary keys.
        assert_eq!(session.find_objects(&[Attribute::Class(ObjectClass::SECRET_KEY)]).unwrap().len(), 3);
    }
}

pub fn modified_domain_key_is_rejected_and_destruction_needs_both_hsms<K: Kind>(dir: &Path) {
    let (first, second, faults, pair) = connected_pair::<K>(dir);
    let transfer = wait(pair.create_vault_key(INDEX)).unwrap().unwrap();
    for offset in [0, 7, 39] {
        let mut bad = transfer.clone();
        bad[offset] ^= 0x10;
        assert_eq!(wait(pair.replicate_vault_key(INDEX, bad)), Err(HsmError::Integrity));
    }
    let standby = wait(pair.status()).standby.unwrap();
    assert_eq!((standby.breaker, standby.fault), (BreakerState::Closed, None));
    wait(pair.replicate_vault_key(INDEX, transfer)).unwrap();
    replicated_key(&pair, VaultKey::Wrapping(kek(1)));
    let strict = StrictKey { kek: kek(1), wrapped: wait(pair.create_strict_key(kek(1))).unwrap() };
    let ciphertext = encrypt_row(&pair, &strict);

    faults.set("* rv=0x30");
    for _ in 0..4 {
        let result = wait(pair.destroy_vault_key(INDEX));
        assert!(matches!(result, Err(HsmError::Device { .. } | HsmError::Down { .. })), "{result:?}");
    }
    faults.clear();
    for key in [INDEX, VaultKey::Wrapping(kek(1))] {
        wait_until("both", || wait(pair.destroy_vault_key(key)).is_ok());
        wait(pair.destroy_vault_key(key)).unwrap();
    }
    drop(pair);
    for (token, role) in [(&first, Role::Primary), (&second, Role::Standby)] {
        let hsm = connect_as(token, role).unwrap();
        for gone in [fingerprints(&hsm).map(drop), check_decrypts(&hsm, &strict, &ciphertext)] {
            assert!(matches!(gone, Err(HsmError::KeyNotFound { .. })), "{gone:?}");
        }
    }
}
