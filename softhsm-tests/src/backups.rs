//! Keys that an HSM wraps to a recovery key at creation, and that another HSM restores.
//!
//! A key's backup is wrapped under a single-use AES key, the carrier key. The carrier key is in turn encrypted to the
//! RSA recovery key.

use crate::faults::Faults;
use crate::kind::{Kind, TestHsm};
use crate::pair::{kek, second_hsm};
use crate::process::wait;
use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrapPadded as _};
use aws_lc_rs::rsa::{KeyPair, KeySize, OAEP_SHA1_MGF1SHA1, OaepPrivateDecryptingKey, PrivateDecryptingKey};
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _};
use cryptoki::object::Attribute;
use std::path::Path;
use tally_domain::algorithm::{Algorithm, Curve, RsaSize};
use tally_domain::{ExactHsmScheme, HsmPublicKey, SecretBytes};
use tally_hsm_adapter::{Config, HsmPair, Pkcs11Hsm, Role, provision, provision_pair};
use tally_ports::hsm::{
    BackupHsm as _, HomeKey, Hsm, HsmError, ImportHsm as _, IndexKeyId, InstalledKey, ObjectId, OneTimeKeyId,
    OneTimePublicKey, RecoverableKey, SealParams, StrictKey, VaultHsm as _, VaultKey, WrappedSigningKey,
};

const INDEX: IndexKeyId = IndexKeyId([21; 16]);

/// A recovery key held in software, by the AWS-LC library.
pub struct RecoveryKey {
    pub modulus: Vec<u8>,
    private: OaepPrivateDecryptingKey,
}

impl RecoveryKey {
    pub fn generate() -> Self {
        let pair = KeyPair::generate(KeySize::Rsa2048).unwrap();
        let private = PrivateDecryptingKey::from_pkcs8(pair.as_der().unwrap().as_ref()).unwrap();
        // RSAPublicKey (RFC 8017, A.1.1): two headers of four bytes and a zero stand before the modulus.
        let modulus = pair.public_key().as_ref()[9..][..256].to_vec();
        Self { modulus, private: OaepPrivateDecryptingKey::new(private).unwrap() }
    }

    pub fn create(&self, hsm: &dyn Hsm, key: HomeKey) -> Result<RecoverableKey, HsmError> {
        wait(hsm.create_recoverable(key, self.modulus.clone()))
    }

    pub fn restore(&self, hsm: &dyn Hsm, key: HomeKey, backup: &RecoverableKey) -> Result<InstalledKey, HsmError> {
        let mut buffer = [0; 256];
        let carrier = self.private.decrypt(&OAEP_SHA1_MGF1SHA1, &backup.carrier, &mut buffer, None).unwrap();
        wait(hsm.restore_key(key, secret(carrier), backup.wrapped.clone()))
    }
}

fn secret(bytes: &[u8]) -> SecretBytes {
    SecretBytes::new(bytes.to_vec())
}

fn config(token: &TestHsm) -> Config {
    Config { recoverable: true, ..token.config() }
}

fn provision_and_connect(token: &TestHsm) -> Pkcs11Hsm {
    provision(token.config()).unwrap();
    Pkcs11Hsm::connect(config(token)).unwrap()
}

fn assert_no_extractable_keys(token: &TestHsm) {
    assert_eq!(token.extra_session().find_objects(&[Attribute::Extractable(true)]).unwrap(), []);
}

pub fn secret_keys_are_restored_from_backups_on_both_hsms<K: Kind>(dir: &Path) {
    let first = TestHsm::create::<K>(dir);
    let second = second_hsm::<K>(dir);
    let recovery = RecoveryKey::generate();
    provision_pair(first.config(), second.config()).unwrap();
    let pair = HsmPair::connect(config(&first), config(&second)).unwrap();
    let vault = [VaultKey::Wrapping(kek(2)), VaultKey::Index(INDEX)];
    let kek_backup = recovery.create(&pair, HomeKey::Kek(kek(1))).unwrap();
    let params = SealParams { kek: kek(1), aad: vec![1] };
    let backups = vault.map(|key| recovery.create(&pair, HomeKey::Vault(key)).unwrap());
    assert!(matches!(recovery.create(&pair, HomeKey::Kek(kek(1))), Err(HsmError::KeyExists { .. })));
    assert_no_extractable_keys(&first);
    let blob = wait(pair.wrap(params.clone(), secret(b"data key"))).unwrap();
    let strict = StrictKey { kek: kek(2), wrapped: wait(pair.create_strict_key(kek(2))).unwrap() };
    let fingerprints = wait(pair.fingerprints(INDEX, vec![secret(b"card")])).unwrap();

    wait(pair.destroy_kek(kek(1))).unwrap();
    let mut changed = kek_backup.clone();
    changed.wrapped[9] ^= 1;
    assert!(recovery.restore(&pair, HomeKey::Kek(kek(1)), &changed).is_err());
    assert!(matches!(wait(pair.restore_key(HomeKey::Kek(kek(1)), secret(b"short"), vec![])), Err(HsmError::Integrity)));
    for _again in 0..2 {
        assert_eq!(recovery.restore(&pair, HomeKey::Kek(kek(1)), &kek_backup).unwrap(), kek_backup.installed);
    }
    wait(pair.replicate_kek(kek(1), kek_backup.installed.wrapped_for_standby.unwrap())).unwrap();
    for (key, backup) in vault.into_iter().zip(backups) {
        wait(pair.destroy_vault_key(key)).unwrap();
        let restored = recovery.restore(&pair, HomeKey::Vault(key), &backup).unwrap();
        wait(pair.replicate_vault_key(key, restored.wrapped_for_standby.unwrap())).unwrap();
    }
    assert_no_extractable_keys(&first);
    drop(pair);
    for (token, role) in [(first, Role::Primary), (second, Role::Standby)] {
        let hsm = Pkcs11Hsm::connect(Config { role, ..config(&token) }).unwrap();
        assert_eq!(wait(hsm.unwrap(params.clone(), blob.clone())).unwrap().expose(), b"data key");
        assert_eq!(wait(hsm.rewrap_strict_key(strict.clone(), kek(2))).unwrap(), strict.wrapped);
        assert_eq!(wait(hsm.fingerprints(INDEX, vec![secret(b"card")])).unwrap(), fingerprints);
    }
}

pub fn signing_key_is_restored_on_another_hsm_or_reported_as_not_exportable<K: Kind>(dir: &Path) {
    let first = TestHsm::create::<K>(dir);
    let second = second_hsm::<K>(dir);
    let recovery = RecoveryKey::generate();
    let old = provision_and_connect(&first);
    let new = provision_and_connect(&second);
    // An RSA-4096 key takes long to generate, so only one of its paddings is tested.
    for (n, &scheme) in (1..).zip(K::SCHEMES).filter(|(_, scheme)| **scheme != ExactHsmScheme::Rsa4096) {
        let id = ObjectId([n; 16]);
        match recovery.create(&old, HomeKey::Signing(id, scheme)) {
            // SoftHSM 2.6 wraps no Edwards key. The id is still free for a key without a copy.
            Err(HsmError::Unsupported { .. }) if scheme == ExactHsmScheme::Ed25519 => {
                wait(old.create_signing_key(id, scheme)).unwrap();
            }
            created => {
                let backup = created.unwrap();
                recovery.restore(&new, HomeKey::Signing(id, scheme), &backup).unwrap();
                let signature = wait(new.sign(id, scheme, vec![7; 32])).unwrap();
                let public = backup.public_key.unwrap();
                assert_eq!(public.scheme(), scheme);
                public.verify(&[7; 32], &signature).unwrap();
            }
        }
    }
    assert_no_extractable_keys(&first);
    assert_no_extractable_keys(&second);
    drop(new);
    // Without backups configured, an imported key is rejected, because this HSM did not generate it.
    let refused = Pkcs11Hsm::connect(second.config()).map(drop);
    assert!(
        matches!(&refused, Err(HsmError::Configuration { detail: what }) if what.contains("[recovery]")),
        "{refused:?}"
    );
}

/// A new key in PKCS #8, and its SubjectPublicKeyInfo. `tally-recover wrap` encodes keys with the same library.
fn software_key(scheme: ExactHsmScheme) -> (Vec<u8>, Vec<u8>) {
    let ecdsa = |curve| {
        let pair = EcdsaKeyPair::generate(curve).unwrap();
        (pair.to_pkcs8v1().unwrap().as_ref().to_vec(), pair.public_key().as_der().unwrap().as_ref().to_vec())
    };
    let rsa = |size| {
        let pair = KeyPair::generate(size).unwrap();
        (pair.as_der().unwrap().as_ref().to_vec(), pair.public_key().as_der().unwrap().as_ref().to_vec())
    };
    match scheme.algorithm() {
        Algorithm::Ecdsa(Curve::P256) => ecdsa(&signature::ECDSA_P256_SHA256_FIXED_SIGNING),
        Algorithm::Ecdsa(Curve::P384) => ecdsa(&signature::ECDSA_P384_SHA384_FIXED_SIGNING),
        Algorithm::Ecdsa(Curve::Secp256k1) => ecdsa(&signature::ECDSA_P256K1_SHA256_FIXED_SIGNING),
        Algorithm::Rsa(RsaSize::Bits2048, _) => rsa(KeySize::Rsa2048),
        Algorithm::Rsa(RsaSize::Bits3072, _) => rsa(KeySize::Rsa3072),
        Algorithm::Rsa(RsaSize::Bits4096, _) => rsa(KeySize::Rsa4096),
        Algorithm::Ed25519 => {
            let pair = Ed25519KeyPair::generate().unwrap();
            (pair.to_pkcs8v1().unwrap().as_ref().to_vec(), pair.public_key().as_der().unwrap().as_ref().to_vec())
        }
    }
}

/// Wraps a new key as `tally-recover wrap` does.
pub fn wrap_for(one_time_key: &OneTimePublicKey, scheme: ExactHsmScheme) -> WrappedSigningKey {
    let (pkcs8, spki) = software_key(scheme);
    let recipient = tally_backup_format::RecoveryKey::from_components(&one_time_key.modulus, &[1, 0, 1]).unwrap();
    let carrier = [9; 32];
    let mut buffer = [0; 4096];
    WrappedSigningKey {
        one_time_key: one_time_key.id,
        public_key: HsmPublicKey::from_spki(scheme, &spki).unwrap(),
        carrier: recipient.encrypt(&carrier).unwrap(),
        wrapped: AesKek::new(&AES_256, &carrier).unwrap().wrap_with_padding(&pkcs8, &mut buffer).unwrap().to_vec(),
    }
}

pub fn imported_key_is_tested_stored_and_restored_like_a_generated_one<K: Kind>(dir: &Path) {
    let token = TestHsm::create::<K>(dir);
    let recovery = RecoveryKey::generate();
    let one_time_id = OneTimeKeyId([3; 32]);
    wait(provision_and_connect(&token).create_one_time_key(one_time_id, ExactHsmScheme::EcdsaP256)).unwrap();
    let hsm = Pkcs11Hsm::connect(config(&token)).unwrap();
    let [one_time_key] = <[_; 1]>::try_from(wait(hsm.one_time_keys()).unwrap()).unwrap();
    let count = |template: &[Attribute]| token.extra_session().find_objects(template).unwrap().len();
    assert_eq!(count(&[Attribute::Unwrap(true), Attribute::Decrypt(false), Attribute::Sign(false)]), 1);

    let good = wrap_for(&one_time_key, ExactHsmScheme::EcdsaP256);
    let mut bad = [good.clone(), good.clone(), good.clone()];
    bad[0].carrier[9] ^= 1;
    bad[1].wrapped[9] ^= 1;
    bad[2].public_key = wrap_for(&one_time_key, ExactHsmScheme::EcdsaP256).public_key;
    let objects = count(&[]);
    for source in bad {
        assert_eq!(wait(hsm.check_wrapped_key(source.clone())), Err(HsmError::Integrity));
        let imported = wait(hsm.import_signing_key(ObjectId([1; 16]), source, recovery.modulus.clone()));
        assert_eq!(imported, Err(HsmError::Integrity));
    }
    wait(hsm.check_wrapped_key(good.clone())).unwrap();
    assert_eq!(count(&[]), objects);

    for (n, &scheme) in (1..).zip(K::SCHEMES) {
        match wait(hsm.create_one_time_key(one_time_id, scheme)) {
            // SoftHSM 2.6 wraps no Edwards key.
            Err(HsmError::Unsupported { .. }) if scheme == ExactHsmScheme::Ed25519 => continue,
            created => created.unwrap(),
        }
        let id = ObjectId([n; 16]);
        let source = wrap_for(&one_time_key, scheme);
        let import = || wait(hsm.import_signing_key(id, source.clone(), recovery.modulus.clone())).unwrap();
        assert_ne!(import().wrapped, source.wrapped, "the importer knows the backup's carrier key");
        let backup = import();
        wait(hsm.destroy_signing_key(id, scheme)).unwrap();
        recovery.restore(&hsm, HomeKey::Signing(id, scheme), &backup).unwrap();
        let signature = wait(hsm.sign(id, scheme, scheme.signing_input(b"hello"))).unwrap();
        source.public_key.verify_message(b"hello", &signature).unwrap();
    }
    assert_no_extractable_keys(&token);
    for _again in 0..2 {
        wait(hsm.destroy_one_time_key(one_time_id)).unwrap();
    }
    assert_eq!(wait(hsm.one_time_keys()).unwrap(), []);
    assert!(matches!(wait(hsm.check_wrapped_key(good)), Err(HsmError::KeyNotFound { .. })));
}

pub fn failed_creation_leaves_no_extractable_key<K: Kind>(dir: &Path) {
    let (token, faults) = Faults::token::<K>(dir);
    let recovery = RecoveryKey::generate();
    faults.clear();
    let hsm = provision_and_connect(&token);
    for call in ["C_WrapKey", "C_UnwrapKey"] {
        // CKR_MECHANISM_INVALID, after which the session lives on.
        faults.set(&format!("{call} rv=0x70"));
        assert!(matches!(recovery.create(&hsm, HomeKey::Kek(kek(1))), Err(HsmError::Unsupported { .. })), "{call}");
        faults.clear();
        assert_no_extractable_keys(&token);
    }
    recovery.create(&hsm, HomeKey::Kek(kek(1))).unwrap();
}

pub fn luna_in_fips_mode_backs_up_and_restores_a_kek<K: Kind>(dir: &Path) {
    let (token, faults) = Faults::token::<K>(dir);
    let recovery = RecoveryKey::generate();
    faults.set("device luna-7-fips");
    let hsm = provision_and_connect(&token);
    let params = SealParams { kek: kek(1), aad: vec![1] };
    let backup = recovery.create(&hsm, HomeKey::Kek(kek(1))).unwrap();
    let blob = wait(hsm.wrap(params.clone(), secret(b"data key"))).unwrap();
    wait(hsm.destroy_kek(kek(1))).unwrap();
    recovery.restore(&hsm, HomeKey::Kek(kek(1)), &backup).unwrap();
    assert_eq!(wait(hsm.unwrap(params, blob)).unwrap().expose(), b"data key");
}

pub fn signing_keys_are_restored_on_another_vendors_hsm<A: Kind, B: Kind>(dir: &Path) {
    let first = TestHsm::create::<A>(dir);
    let second = TestHsm::create::<B>(dir);
    let recovery = RecoveryKey::generate();
    let old = provision_and_connect(&first);
    let new = provision_and_connect(&second);
    for (n, scheme) in (1..).zip([ExactHsmScheme::EcdsaP384, ExactHsmScheme::Rsa2048Pkcs1, ExactHsmScheme::Rsa4096]) {
        let id = ObjectId([n; 16]);
        let backup = recovery.create(&old, HomeKey::Signing(id, scheme)).unwrap();
        recovery.restore(&new, HomeKey::Signing(id, scheme), &backup).unwrap();
        let signature = wait(new.sign(id, scheme, scheme.signing_input(b"moved"))).unwrap();
        backup.public_key.unwrap().verify_message(b"moved", &signature).unwrap();
    }
}
