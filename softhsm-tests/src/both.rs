//! Two vendors' modules in one process. Neither disturbs the other, and each decrypts and unwraps the other's output.

use crate::faults::Faults;
use crate::kind::{Kind, TestHsm};
use crate::process::{wait, wait_until};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::path::Path;
use tally_domain::SecretBytes;
use tally_hsm_adapter::{HsmPair, Pkcs11Hsm, provision_pair};
use tally_ports::hsm::{Hsm, HsmError, KekId, SealParams, SealingKeyId};

/// The wrapping and encryption key that both modules import.
const KEY: [u8; 32] = [0x42; 32];
const AAD: &[u8] = b"who and what for";

/// A module with a known key that can both encrypt and wrap.
struct Module {
    session: Session,
    key: ObjectHandle,
}

impl Module {
    fn new<K: Kind>(dir: &Path) -> Self {
        let session = TestHsm::create::<K>(dir).standalone_session();
        let usage = [
            Attribute::Encrypt(true),
            Attribute::Decrypt(true),
            Attribute::Wrap(true),
            Attribute::Unwrap(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
        ];
        let key = import(&session, &KEY, &usage);
        Self { session, key }
    }

    fn seal(&self, iv: [u8; 12], plain: &[u8]) -> Vec<u8> {
        let mut iv = iv;
        let params = GcmParams::new(&mut iv, AAD, 128.into()).unwrap();
        self.session.encrypt(&Mechanism::AesGcm(params), self.key, plain).unwrap()
    }

    fn open(&self, iv: [u8; 12], aad: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let mut iv = iv;
        let params = GcmParams::new(&mut iv, aad, 128.into()).unwrap();
        self.session.decrypt(&Mechanism::AesGcm(params), self.key, sealed).ok()
    }

    fn wrap(&self, secret: &[u8; 32]) -> Vec<u8> {
        let readable = [Attribute::Sensitive(false), Attribute::Extractable(true)];
        let secret = import(&self.session, secret, &readable);
        self.session.wrap_key(&Mechanism::AesKeyWrap, self.key, secret).unwrap()
    }

    fn unwrap(&self, blob: &[u8]) -> Option<Vec<u8>> {
        let template = [
            Attribute::Class(ObjectClass::SECRET_KEY),
            Attribute::KeyType(KeyType::AES),
            Attribute::Token(false),
            Attribute::Private(true),
            Attribute::Sensitive(false),
            Attribute::Extractable(true),
        ];
        let key = self.session.unwrap_key(&Mechanism::AesKeyWrap, self.key, blob, &template).ok()?;
        match self.session.get_attributes(key, &[AttributeType::Value]).unwrap().pop() {
            Some(Attribute::Value(value)) => Some(value),
            other => panic!("{other:?}"),
        }
    }
}

fn import(session: &Session, value: &[u8; 32], usage: &[Attribute]) -> ObjectHandle {
    let common = [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::Token(false),
        Attribute::Private(true),
        Attribute::Value(value.to_vec()),
    ];
    let template: Vec<_> = common.into_iter().chain(usage.iter().cloned()).collect();
    session.create_object(&template).unwrap()
}

pub fn each_module_decrypts_and_unwraps_the_output_of_the_other<A: Kind, B: Kind>(dir: &Path) {
    let modules = [Module::new::<A>(dir), Module::new::<B>(dir)];
    for (from, to) in [(0, 1), (1, 0)] {
        let from = &modules[from];
        let to = &modules[to];
        for length in [0, 1, 31, 32, 4096] {
            let iv = [length as u8; 12];
            let plain = vec![0x5a; length];
            let sealed = from.seal(iv, &plain);
            assert_eq!(sealed, to.seal(iv, &plain));
            assert_eq!(to.open(iv, AAD, &sealed), Some(plain));
            let changed = [&sealed[..sealed.len() - 1], &[sealed[sealed.len() - 1] ^ 1]].concat();
            assert_eq!((to.open(iv, AAD, &changed), to.open(iv, b"", &sealed)), (None, None));
        }
        let secret = [0x77; 32];
        let wrapped = from.wrap(&secret);
        assert_eq!(wrapped, to.wrap(&secret));
        assert_eq!(to.unwrap(&wrapped), Some(secret.to_vec()));
        assert_eq!(to.unwrap(&[&wrapped[..39], &[wrapped[39] ^ 1]].concat()), None);
    }
}

pub fn both_modules_work_independently_in_one_process<A: Kind, B: Kind>(dir: &Path) {
    let (first, first_token) = ready::<A>(dir);
    let (second, _) = ready::<B>(dir);
    assert_ne!(first.identity(), second.identity());
    /// Enough for the calls of the four threads to overlap, on any machine.
    const ROUNDS: usize = 50;
    std::thread::scope(|scope| {
        for hsm in [&first, &first, &second, &second] {
            scope.spawn(move || {
                for _ in 0..ROUNDS {
                    assert_works(hsm);
                }
            });
        }
    });
    // One HSM cannot decrypt the other's ciphertext, because each has its own key under this ID.
    let sealed = wait(first.seal(ID, vec![], SecretBytes::new(b"x".to_vec()))).unwrap();
    assert!(wait(second.unseal(ID, vec![], sealed.clone())).is_err());
    first.shutdown();
    assert_works(&second);
    let first = Pkcs11Hsm::connect(first_token.config()).unwrap();
    assert_eq!(wait(first.unseal(ID, vec![], sealed)).unwrap().expose(), b"x");
    assert_works(&second);
}

const ID: SealingKeyId = SealingKeyId([1; 16]);

fn ready<K: Kind>(dir: &Path) -> (Pkcs11Hsm, TestHsm) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    wait(hsm.create_sealing_key(ID)).unwrap();
    (hsm, token)
}

fn assert_works(hsm: &Pkcs11Hsm) {
    let sealed = wait(hsm.seal(ID, b"aad".to_vec(), SecretBytes::new(b"share".to_vec()))).unwrap();
    assert_eq!(wait(hsm.unseal(ID, b"aad".to_vec(), sealed)).unwrap().expose(), b"share");
    let signature = wait(hsm.sign_identity(b"vote".to_vec())).unwrap();
    hsm.identity().verify(b"vote", &signature).unwrap();
}

pub fn standby_from_another_vendor_unwraps_the_output_of_the_primary<A: Kind, B: Kind>(dir: &Path) {
    let (primary, faults) = Faults::token::<A>(dir);
    faults.clear();
    let standby = TestHsm::create::<B>(dir);
    provision_pair(primary.config(), standby.config()).unwrap();
    let pair = HsmPair::connect(primary.config(), standby.config()).unwrap();
    let under = || SealParams { kek: KekId([1; 16]), aad: b"order 7".to_vec() };
    let secret = || SecretBytes::new(b"a data key".to_vec());
    let created = wait(pair.create_kek(under().kek)).unwrap();
    assert_eq!(
        wait(pair.replicate_kek(under().kek, created.wrapped_for_standby.unwrap())).unwrap(),
        created.check_value
    );

    let by_primary = wait(pair.wrap(under(), secret())).unwrap();
    faults.set("* rv=0x30");
    assert_eq!(wait(pair.unwrap(under(), by_primary.clone())).unwrap().expose(), secret().expose());
    let mut changed = by_primary.clone();
    *changed.last_mut().unwrap() ^= 1;
    assert_eq!(wait(pair.unwrap(under(), changed)).err(), Some(HsmError::Integrity));
    let by_standby = wait(pair.wrap(under(), secret())).unwrap();
    let data_key = wait(pair.generate_data_key(32, under())).unwrap();
    faults.clear();
    wait_until("the primary", || wait(pair.status()).fault.is_none());
    // The primary unwraps the standby's output.
    for sealed in [by_primary, by_standby] {
        assert_eq!(wait(pair.unwrap(under(), sealed)).unwrap().expose(), secret().expose());
    }
    assert_eq!(wait(pair.unwrap(under(), data_key.sealed)).unwrap().expose(), data_key.plaintext.expose());
    let status = wait(pair.status());
    let is_kryoptic = [&status.capabilities, &status.standby.unwrap().capabilities].map(|c| c.contains("kryoptic"));
    assert_ne!(is_kryoptic[0], is_kryoptic[1]);
}
