//! Token domain keys: fingerprints, and data keys that never leave the HSM.
//!
//! A vault key is a token domain's key in the HSM. It is either an index key, which computes fingerprints (HMACs of
//! card numbers), or a KEK-W, which wraps data keys with AES-KW. A strict key is the data key of a strict token domain,
//! and is unwrapped only inside the HSM. A row is one card number with its associated data.

use crate::kind::{Kind, TestHsm};
use crate::process::wait;
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::collections::HashSet;
use std::path::Path;
use tally_domain::SecretBytes;
use tally_hsm_adapter::Pkcs11Hsm;
use tally_ports::hsm::{
    BreakerState, Hsm as _, HsmError, IndexKeyId, KekId, PlainRow, ROWS_MAX, RowCiphertext, SealedRow, StrictKey,
    VaultHsm as _, VaultKey,
};

fn kek(n: u8) -> KekId {
    KekId([n; 16])
}

fn index(n: u8) -> IndexKeyId {
    IndexKeyId([n; 16])
}

fn hsm_with_keys<K: Kind>(dir: &Path, keys: &[VaultKey]) -> (TestHsm, Pkcs11Hsm) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    keys.iter().for_each(|key| assert_eq!(wait(hsm.create_vault_key(*key)), Ok(None), "it stays on the one token"));
    (token, hsm)
}

fn new_strict_key(hsm: &Pkcs11Hsm, n: u8) -> StrictKey {
    StrictKey { kek: kek(n), wrapped: wait(hsm.create_strict_key(kek(n))).unwrap() }
}

fn encrypt_rows(hsm: &Pkcs11Hsm, key: &StrictKey, rows: &[(&[u8], &[u8])]) -> Vec<RowCiphertext> {
    let row = |(aad, plaintext): &(&[u8], &[u8])| PlainRow {
        aad: aad.to_vec(),
        plaintext: SecretBytes::new(plaintext.to_vec()),
    };
    wait(hsm.seal_rows(key.clone(), rows.iter().map(row).collect())).unwrap()
}

fn decrypt_row(
    hsm: &Pkcs11Hsm,
    key: &StrictKey,
    aad: &[u8],
    ciphertext: &RowCiphertext,
) -> Result<Option<Vec<u8>>, HsmError> {
    let row = SealedRow { aad: aad.to_vec(), encrypted: ciphertext.clone() };
    let rows = wait(hsm.unseal_rows(key.clone(), vec![row]))?;
    Ok(rows.into_iter().next().unwrap().map(|row| row.expose().to_vec()))
}

fn secret_keys(session: &Session, token: bool) -> Vec<ObjectHandle> {
    session.find_objects(&[Attribute::Class(ObjectClass::SECRET_KEY), Attribute::Token(token)]).unwrap()
}

pub fn fingerprints_depend_only_on_input_and_key<K: Kind>(dir: &Path) {
    let keys = [VaultKey::Index(index(1)), VaultKey::Index(index(2))];
    let (_token, hsm) = hsm_with_keys::<K>(dir, &keys);
    let fingerprints = |key, inputs: &[&[u8]]| {
        let inputs = inputs.iter().map(|i| SecretBytes::new(i.to_vec())).collect();
        wait(hsm.fingerprints(key, inputs))
    };
    let one = fingerprints(index(1), &[b"a", b"b", b"a"]).unwrap();
    assert_eq!((one[0], one[0] == one[1]), (one[2], false));
    assert_eq!(fingerprints(index(1), &[b"b", b"a"]).unwrap(), [one[1], one[0]]);
    assert!(!fingerprints(index(2), &[b"a", b"b"]).unwrap().iter().any(|f| one.contains(f)));
    assert_eq!(fingerprints(index(1), &[]).unwrap(), []);
    let many: Vec<Vec<u8>> = (0..=ROWS_MAX).map(|n| n.to_be_bytes().to_vec()).collect();
    let many: Vec<&[u8]> = many.iter().map(Vec::as_slice).collect();
    let all: HashSet<_> = fingerprints(index(1), &many[1..]).unwrap().into_iter().collect();
    assert_eq!(all.len(), ROWS_MAX);
    assert!(matches!(fingerprints(index(1), &many), Err(HsmError::Configuration { .. })));
    assert!(matches!(fingerprints(index(9), &[b"a"]), Err(HsmError::KeyNotFound { .. })));
    for _ in 0..2 {
        wait(hsm.destroy_vault_key(keys[0])).unwrap();
        assert!(matches!(fingerprints(index(1), &[b"a"]), Err(HsmError::KeyNotFound { .. })));
    }
}

pub fn rows_decrypt_only_with_their_own_key_and_aad<K: Kind>(dir: &Path) {
    let keys = [VaultKey::Wrapping(kek(1)), VaultKey::Wrapping(kek(2))];
    let (token, hsm) = hsm_with_keys::<K>(dir, &keys);
    let key = new_strict_key(&hsm, 1);
    let other = new_strict_key(&hsm, 1);
    let other_kek_key = new_strict_key(&hsm, 2);
    let ciphertexts = encrypt_rows(&hsm, &key, &[(b"row 1", b"4111111111111111"), (b"row 2", b"4111111111111111")]);
    assert_ne!((ciphertexts[0].iv, &ciphertexts[0].ciphertext), (ciphertexts[1].iv, &ciphertexts[1].ciphertext));
    assert_eq!(ciphertexts[0].ciphertext.len(), 16 + 16);
    assert_eq!(decrypt_row(&hsm, &key, b"row 1", &ciphertexts[0]).unwrap().unwrap(), b"4111111111111111");
    for (key, aad, ciphertext) in [
        (&key, b"row 2", &ciphertexts[0]),
        (&other, b"row 1", &ciphertexts[0]),
        (&other_kek_key, b"row 1", &ciphertexts[0]),
    ] {
        assert_eq!(decrypt_row(&hsm, key, aad, ciphertext), Ok(None));
    }
    for offset in 0..32 {
        let mut bad = ciphertexts[0].clone();
        bad.ciphertext[offset] ^= 1;
        assert_eq!(decrypt_row(&hsm, &key, b"row 1", &bad), Ok(None));
    }
    // One bad row leaves the others alone.
    let row = |aad: &[u8], ciphertext: &RowCiphertext| SealedRow { aad: aad.to_vec(), encrypted: ciphertext.clone() };
    let both = wait(hsm.unseal_rows(key.clone(), vec![row(b"row 2", &ciphertexts[0]), row(b"row 2", &ciphertexts[1])]))
        .unwrap();
    assert_eq!(both.iter().map(Option::is_some).collect::<Vec<_>>(), [false, true]);
    // A data key unwraps only under the KEK that wrapped it, and only if it is unmodified.
    let wrong_kek = StrictKey { kek: kek(2), wrapped: key.wrapped.clone() };
    let mut flipped = key.clone();
    flipped.wrapped[7] ^= 1;
    let short = StrictKey { wrapped: key.wrapped[..32].to_vec(), ..key.clone() };
    for bad in [&wrong_kek, &flipped, &short] {
        assert_eq!(decrypt_row(&hsm, bad, b"row 1", &ciphertexts[0]), Err(HsmError::Integrity));
    }
    assert_eq!(wait(hsm.status()).breaker, BreakerState::Closed);
    // Rows still decrypt after a restart, also with the rewrapped key.
    let rewrapped = StrictKey { kek: kek(2), wrapped: wait(hsm.rewrap_strict_key(key.clone(), kek(2))).unwrap() };
    hsm.shutdown();
    let hsm = Pkcs11Hsm::connect(token.config()).unwrap();
    for key in [&key, &rewrapped] {
        assert_eq!(decrypt_row(&hsm, key, b"row 2", &ciphertexts[1]).unwrap().unwrap(), b"4111111111111111");
    }
}

pub fn destroyed_or_discarded_data_keys_are_removed_from_all_sessions<K: Kind>(dir: &Path) {
    let (token, hsm) = hsm_with_keys::<K>(dir, &[VaultKey::Wrapping(kek(1)), VaultKey::Wrapping(kek(2))]);
    let key = new_strict_key(&hsm, 1);
    let surviving_key = new_strict_key(&hsm, 2);
    let ciphertexts = encrypt_rows(&hsm, &key, &[(b"a", b"x")]);
    let surviving_rows = encrypt_rows(&hsm, &surviving_key, &[(b"a", b"y")]);
    // Every worker has the key in a session of its own.
    for _ in 0..32 {
        decrypt_row(&hsm, &key, b"a", &ciphertexts[0]).unwrap();
    }
    assert!(!secret_keys(&token.extra_session(), false).is_empty());
    wait(hsm.evict_strict_keys()).unwrap();
    assert_eq!(secret_keys(&token.extra_session(), false), []);
    assert_eq!(decrypt_row(&hsm, &key, b"a", &ciphertexts[0]).unwrap().unwrap(), b"x");
    for _ in 0..2 {
        wait(hsm.destroy_vault_key(VaultKey::Wrapping(kek(1)))).unwrap();
        assert_eq!(secret_keys(&token.extra_session(), false), []);
        for _ in 0..8 {
            let gone = decrypt_row(&hsm, &key, b"a", &ciphertexts[0]);
            assert!(matches!(gone, Err(HsmError::KeyNotFound { .. })), "{gone:?}");
        }
    }
    for _ in 0..8 {
        assert_eq!(decrypt_row(&hsm, &surviving_key, b"a", &surviving_rows[0]).unwrap().unwrap(), b"y");
    }
    // More keys than a session keeps.
    let many: Vec<_> = (0..40).map(|_| new_strict_key(&hsm, 2)).collect();
    let ciphertexts: Vec<_> = many.iter().map(|key| encrypt_rows(&hsm, key, &[(b"a", b"z")]).remove(0)).collect();
    for (key, ciphertext) in many.iter().zip(&ciphertexts) {
        assert_eq!(decrypt_row(&hsm, key, b"a", ciphertext).unwrap().unwrap(), b"z");
    }
}

pub fn s_4_4_token_domain_keys_are_single_purpose_and_not_extractable<K: Kind>(dir: &Path) {
    let (token, hsm) = hsm_with_keys::<K>(dir, &[VaultKey::Wrapping(kek(1)), VaultKey::Index(index(2))]);
    let key = new_strict_key(&hsm, 1);
    encrypt_rows(&hsm, &key, &[(b"a", b"x")]);
    let session = token.extra_session();
    let find_by_id = |id: u8| session.find_objects(&[Attribute::Id(vec![id; 16])]).unwrap()[0];
    let protections = [
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Modifiable(false),
        Attribute::Local(true),
        Attribute::NeverExtractable(true),
        Attribute::Encrypt(false),
        Attribute::Decrypt(false),
        Attribute::Derive(false),
    ];
    let wraps = [
        Attribute::Label("tally-kek-w".into()),
        Attribute::Wrap(true),
        Attribute::Unwrap(true),
        Attribute::Sign(false),
        Attribute::AllowedMechanisms(vec![MechanismType::AES_KEY_WRAP]),
    ];
    let authenticates = [
        Attribute::Label("tally-index".into()),
        Attribute::KeyType(KeyType::GENERIC_SECRET),
        Attribute::Wrap(false),
        Attribute::Unwrap(false),
        Attribute::Sign(true),
        Attribute::AllowedMechanisms(vec![MechanismType::SHA256_HMAC]),
    ];
    for (object, own) in [(find_by_id(1), &wraps[..]), (find_by_id(2), &authenticates[..])] {
        for expected in protections.iter().chain(own) {
            assert_eq!(session.get_attributes(object, &[expected.attribute_type()]).unwrap().first(), Some(expected));
        }
        assert!(session.get_attributes(object, &[AttributeType::Value]).unwrap_or_default().is_empty());
        assert!(session.encrypt(&Mechanism::AesEcb, object, &[0; 16]).is_err());
    }
    for data_key in secret_keys(&session, false) {
        assert!(session.get_attributes(data_key, &[AttributeType::Value]).unwrap_or_default().is_empty());
        assert!(session.wrap_key(&Mechanism::AesKeyWrap, find_by_id(1), data_key).is_err(), "it left the session");
    }
    // Reconnecting checks that each key has the right attributes for its purpose.
    hsm.shutdown();
    let hsm = Pkcs11Hsm::connect(token.config()).unwrap();
    let swapped = wait(hsm.destroy_vault_key(VaultKey::Index(index(1))));
    assert!(matches!(swapped, Err(HsmError::Configuration { .. })), "{swapped:?}");
    assert!(matches!(wait(hsm.create_vault_key(VaultKey::Index(index(2)))), Err(HsmError::KeyExists { .. })));
}
