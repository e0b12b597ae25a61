//! The adapter on devices as their vendors' documents describe them: `p11fault` in front of SoftHSM.

use crate::faults::Faults;
use crate::kind::{Kind, TestHsm};
use crate::pair::{check_unwrap, kek, seal_params, second_hsm, secret};
use crate::process::wait;
use cryptoki::context::Pkcs11;
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::{Attribute, AttributeType};
use std::path::Path;
use tally_domain::wrap::PLAINTEXT_MAX_BYTES;
use tally_domain::{ExactHsmScheme, SecretBytes};
use tally_hsm_adapter::{Config, HsmPair, Pkcs11Hsm, Profile, Role, provision, provision_pair};
use tally_ports::hsm::{
    Hsm, HsmError, IndexKeyId, ObjectId, PlainRow, SealedRow, SealingKeyId, StrictKey, VaultHsm, VaultKey,
};

const LUNA: &str = "device luna-7-fips";
const CLOUDHSM: &str = "device cloudhsm-5";

/// The number of sealing keys, which each worker encounters in a different order.
const KEYS: u8 = 6;

pub fn luna_in_fips_mode_supports_all_node_keys<K: Kind>(dir: &Path) {
    let (token, faults) = Faults::token::<K>(dir);
    faults.set(LUNA);
    let (hsm, wrapped) =
        exercise_node_keys(&token, || token.config(), "profile luna-7 (not tested), GCM IV by token (appended),");
    assert!(can_encrypt(&token, &mut [], 32) && !can_encrypt(&token, &mut [0; 12], 32));

    wait(hsm.create_vault_key(VaultKey::Wrapping(kek(9)))).unwrap();
    let key = StrictKey { kek: kek(9), wrapped: wait(hsm.create_strict_key(kek(9))).unwrap() };
    let rows = vec![PlainRow { aad: b"row".to_vec(), plaintext: secret() }];
    let seal = wait(hsm.seal_rows(key.clone(), rows)).unwrap().remove(0);
    let mut rows = vec![SealedRow { aad: b"row".to_vec(), encrypted: seal }; 3];
    rows[1].encrypted.iv[0] ^= 1;
    *rows[2].encrypted.ciphertext.last_mut().unwrap() ^= 1;
    let only_the_first_opens = |hsm: &Pkcs11Hsm| {
        let opened = wait(hsm.unseal_rows(key.clone(), rows.clone())).unwrap();
        assert!(matches!(&opened[..], [Some(first), None, None] if first.expose() == secret().expose()));
    };
    only_the_first_opens(&hsm);

    // After leaving FIPS mode, the node keeps its identity and can still decrypt its data.
    let identity = hsm.identity();
    hsm.shutdown();
    faults.set("habit kw 0x80000170");
    let config = || Config { profile: Some(Profile::for_model("SafeNet", "LunaSA 7").unwrap()), ..token.config() };
    assert_eq!(provision(config()).unwrap(), identity);
    let hsm = Pkcs11Hsm::connect(config()).unwrap();
    check_unwrap(&hsm, 1, &wrapped).unwrap();
    only_the_first_opens(&hsm);
}

pub fn cloudhsm_supports_all_node_keys<K: Kind>(dir: &Path) {
    let (token, faults) = Faults::token::<K>(dir);
    faults.set(CLOUDHSM);
    let config = || Config { modifiable_keys: true, ..token.config() };
    let unknown = Config { profile: Some(Profile::for_model("ACME", "").unwrap()), ..config() };
    let message = provision(unknown).unwrap_err().to_string();
    assert!(message.contains("CKA_SIGN_RECOVER") && message.contains("tally hsm doctor"), "{message}");

    let (hsm, _) = exercise_node_keys(&token, config, "profile cloudhsm-5 (not tested), GCM IV by token,");
    assert!(can_encrypt(&token, &mut [0; 12], 32));
    assert!(!can_encrypt(&token, &mut [1; 12], 32) && !can_encrypt(&token, &mut [0; 12], 17_000));
    wait(hsm.create_vault_key(VaultKey::Wrapping(kek(9)))).unwrap();
    wait(hsm.create_strict_key(kek(9))).unwrap();
}

pub fn hsms_without_check_values_pair_only_with_each_other<K: Kind>(dir: &Path) {
    let [(first, faults), (second, _), (third, _)] = [(); 3].map(|()| Faults::token::<K>(dir));
    let standard_hsm = second_hsm::<K>(dir);
    faults.set(LUNA);
    let message = provision_pair(third.config(), standard_hsm.config()).unwrap_err().to_string();
    assert!(message.contains("in the same mode"), "{message}");
    Pkcs11Hsm::connect(third.config()).unwrap();

    provision_pair(first.config(), second.config()).unwrap();
    let pair = HsmPair::connect(first.config(), second.config()).unwrap();
    let [one, _] = [1, 2].map(|n| wait(pair.create_kek(kek(n))).unwrap().wrapped_for_standby.unwrap());
    wait(pair.replicate_kek(kek(1), one.clone())).unwrap();
    assert_eq!(wait(pair.replicate_kek(kek(2), one)), Err(HsmError::Integrity), "another key under this id");
    let standby = Pkcs11Hsm::connect(Config { role: Role::Standby, ..second.config() }).unwrap();
    check_unwrap(&standby, 1, &wait(pair.wrap(seal_params(1), secret())).unwrap()).unwrap();
}

/// Exercises the identity key, shares, a signing key, a KEK and an index key, before and after a restart. Returns the
/// adapter and a blob that the KEK wrapped.
fn exercise_node_keys(token: &TestHsm, config: impl Fn() -> Config, capabilities: &str) -> (Pkcs11Hsm, Vec<u8>) {
    let identity = provision(config()).unwrap();
    assert!(identity.to_string().starts_with("p256:"), "{identity}");
    let hsm = Pkcs11Hsm::connect(config()).unwrap();
    let reported = wait(hsm.status()).capabilities;
    assert!(reported.starts_with(capabilities) && !reported.contains("ed25519"), "{reported}");
    // About half of an HSM's ECDSA signatures have a high s.
    for n in 0..24 {
        identity.verify(&[n; 100], &wait(hsm.sign_identity(vec![n; 100])).unwrap()).unwrap();
    }
    let shares = sealed_by_all_workers(&hsm);
    assert_handles_are_per_session(token);
    let signing = ObjectId([1; 16]);
    let scheme = ExactHsmScheme::EcdsaSecp256k1;
    let public = wait(hsm.create_signing_key(signing, scheme)).unwrap();
    let edwards = wait(hsm.create_signing_key(ObjectId([2; 16]), ExactHsmScheme::Ed25519));
    assert!(matches!(edwards, Err(HsmError::Unsupported { .. })), "{edwards:?}");
    assert_eq!(wait(hsm.create_kek(kek(1))).unwrap().check_value.to_string(), "000000");
    let wrapped = wait(hsm.wrap(seal_params(1), secret())).unwrap();
    wait(hsm.wrap(seal_params(1), SecretBytes::new(vec![1; PLAINTEXT_MAX_BYTES]))).unwrap();
    let index = IndexKeyId([8; 16]);
    wait(hsm.create_vault_key(VaultKey::Index(index))).unwrap();
    let fingerprints = wait(hsm.fingerprints(index, vec![secret()])).unwrap();
    hsm.shutdown();

    let hsm = Pkcs11Hsm::connect(Config { workers: 1, ..config() }).unwrap();
    assert_eq!(hsm.identity(), identity);
    for (n, sealed) in shares {
        assert_eq!(wait(hsm.unseal(sealing_key_id(n), vec![n], sealed)).unwrap().expose(), share(n).expose());
    }
    public.verify(&[3; 32], &wait(hsm.sign(signing, scheme, vec![3; 32])).unwrap()).unwrap();
    assert!(wait(hsm.fingerprints(index, vec![secret()])).unwrap() == fingerprints);
    for offset in 0..wrapped.len() {
        let mut flipped = wrapped.clone();
        flipped[offset] ^= 1;
        for bad in [&flipped, &wrapped[..offset]] {
            assert_eq!(check_unwrap(&hsm, 1, bad), Err(HsmError::Integrity), "{offset}");
        }
    }
    check_unwrap(&hsm, 1, &wrapped).unwrap();
    (hsm, wrapped)
}

fn sealing_key_id(n: u8) -> SealingKeyId {
    SealingKeyId([0x80 | n; 16])
}

/// A dummy share. Its size grows with `n`, from 32 bytes to that of an ECDSA share in a five-node cluster.
fn share(n: u8) -> SecretBytes {
    SecretBytes::new(vec![n; 32 + usize::from(n) * 40_000])
}

/// A worker that used another session's handle would encrypt under the wrong key, and its own round trip would still
/// succeed.
fn sealed_by_all_workers(hsm: &Pkcs11Hsm) -> Vec<(u8, Vec<u8>)> {
    (0..KEYS).for_each(|n| wait(hsm.create_sealing_key(sealing_key_id(n))).unwrap());
    let pending: Vec<_> =
        (0..KEYS).cycle().take(48).map(|n| (n, hsm.seal(sealing_key_id(n), vec![n], share(n)))).collect();
    pending.into_iter().map(|(n, sealed)| (n, wait(sealed).unwrap())).collect()
}

fn device_session(token: &TestHsm) -> cryptoki::session::Session {
    Pkcs11::new(&token.module).unwrap().open_rw_session(token.raw().1).unwrap()
}

/// Checks that the emulation is as strict as the device: one handle value means different keys in two sessions.
fn assert_handles_are_per_session(token: &TestHsm) {
    let one = device_session(token);
    let other = device_session(token);
    let id = |n| [Attribute::Id(sealing_key_id(n).0.to_vec())];
    let handle = one.find_objects(&id(0)).unwrap()[0];
    other.find_objects(&id(1)).unwrap();
    assert_eq!(other.get_attributes(handle, &[AttributeType::Id]).unwrap(), id(1));
}

/// Whether the device itself encrypts so many bytes with this IV.
fn can_encrypt(token: &TestHsm, iv: &mut [u8], bytes: usize) -> bool {
    let session = device_session(token);
    let key = session.find_objects(&[Attribute::Id(sealing_key_id(0).0.to_vec())]).unwrap()[0];
    let params = GcmParams::new(iv, b"aad", 128.into()).unwrap();
    session.encrypt(&Mechanism::AesGcm(params), key, &vec![1; bytes]).is_ok()
}
