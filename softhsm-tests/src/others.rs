//! Changes that other processes make to an HSM, and the adapter's behaviour in a forked child.

use crate::faults::Faults;
use crate::kind::{Kind, TestHsm};
use crate::process::{fork, in_another_process, wait};
use std::path::Path;
use tally_domain::{ExactHsmScheme, SecretBytes};
use tally_hsm_adapter::{Pkcs11Hsm, provision};
use tally_ports::hsm::{BreakerState, Hsm, HsmError, KekId, ObjectId, PinState, SealParams, SealingKeyId};

fn secret() -> SecretBytes {
    SecretBytes::new(b"a share".to_vec())
}

pub fn externally_deleted_keys_are_not_found_and_the_hsm_stays_usable<K: Kind>(dir: &Path) {
    const NAME: &str = "externally_deleted_keys_are_not_found_and_the_hsm_stays_usable";
    let (token, hsm) = TestHsm::ready::<K>(dir);
    let params = || SealParams { kek: KekId([2; 16]), aad: vec![] };
    let sealing = SealingKeyId([1; 16]);
    let signing = ObjectId([3; 16]);
    wait(hsm.create_sealing_key(sealing)).unwrap();
    wait(hsm.create_kek(params().kek)).unwrap();
    wait(hsm.create_signing_key(signing, ExactHsmScheme::EcdsaP256)).unwrap();
    // Used once, so that their handles are known.
    let sealed = wait(hsm.seal(sealing, vec![], secret())).unwrap();
    let wrapped = wait(hsm.wrap(params(), secret())).unwrap();
    wait(hsm.sign(signing, ExactHsmScheme::EcdsaP256, vec![1; 32])).unwrap();

    in_another_process::<K>(NAME, dir, &token, "delete-all-but-the-identity");
    for _ in 0..5 {
        let outcomes = [
            wait(hsm.unseal(sealing, vec![], sealed.clone())).map(drop),
            wait(hsm.seal(sealing, vec![], secret())).map(drop),
            wait(hsm.unwrap(params(), wrapped.clone())).map(drop),
            wait(hsm.sign(signing, ExactHsmScheme::EcdsaP256, vec![1; 32])).map(drop),
            wait(hsm.destroy_sealing_key(sealing)),
        ];
        for outcome in outcomes {
            assert!(matches!(outcome, Err(HsmError::KeyNotFound { .. })), "{outcome:?}");
        }
        wait(hsm.sign_identity(b"vote".to_vec())).unwrap();
    }
    let status = wait(hsm.status());
    assert_eq!((status.breaker, status.fault), (BreakerState::Closed, None));
    wait(hsm.create_sealing_key(sealing)).unwrap();
    assert_eq!(wait(hsm.unseal(sealing, vec![], sealed)).map(drop), Err(HsmError::Integrity));
}

pub fn externally_deleted_identity_key_makes_the_hsm_unusable<K: Kind>(dir: &Path) {
    const NAME: &str = "externally_deleted_identity_key_makes_the_hsm_unusable";
    let (token, hsm) = TestHsm::ready::<K>(dir);
    wait(hsm.sign_identity(b"vote".to_vec())).unwrap();
    in_another_process::<K>(NAME, dir, &token, "delete-all");
    for _ in 0..5 {
        let signed = wait(hsm.sign_identity(b"vote".to_vec())).map(drop);
        let created = wait(hsm.create_sealing_key(SealingKeyId([1; 16])));
        for refused in [signed, created] {
            assert!(matches!(refused, Err(HsmError::Device { .. } | HsmError::Down { .. })), "{refused:?}");
        }
    }
}

pub fn s_4_5_externally_locked_pin_keeps_the_login_and_is_tried_once<K: Kind>(dir: &Path) {
    const NAME: &str = "s_4_5_externally_locked_pin_keeps_the_login_and_is_tried_once";
    let (token, faults) = Faults::token::<K>(dir);
    // A zero delay only counts the calls.
    faults.set("C_Login delay_ms=0");
    provision(token.config()).unwrap();
    let hsm = Pkcs11Hsm::connect(token.config()).unwrap();
    in_another_process::<K>(NAME, dir, &token, "wrong-pins");
    wait(hsm.sign_identity(b"vote".to_vec())).unwrap();
    hsm.shutdown();

    faults.set("C_Login delay_ms=0");
    if !K::PIN_LOCKS {
        assert_eq!(wait(Pkcs11Hsm::connect(token.config()).unwrap().status()).pin, PinState::Good);
        return;
    }
    match Pkcs11Hsm::connect(token.config()).err() {
        Some(HsmError::Configuration { detail: what }) => assert!(what.contains("locked"), "{what}"),
        other => panic!("{other:?}"),
    }
    assert_eq!(Pkcs11Hsm::connect(token.config()).err(), Some(HsmError::PinRefused));
    assert_eq!(faults.count("C_Login"), 1);
    in_another_process::<K>(NAME, dir, &token, "unlock-pin");
    in_another_process::<K>(NAME, dir, &token, "sign");
}

pub fn s_4_5_externally_changed_pin_is_tried_once_after_a_lost_login<K: Kind>(dir: &Path) {
    const NAME: &str = "s_4_5_externally_changed_pin_is_tried_once_after_a_lost_login";
    let (token, faults) = Faults::token::<K>(dir);
    faults.clear();
    provision(token.config()).unwrap();
    let hsm = Pkcs11Hsm::connect(token.config()).unwrap();
    in_another_process::<K>(NAME, dir, &token, "change-pin");
    let slot = token.raw().1.id();
    faults.set(&format!("C_SignInit close_all={slot} count=1\nC_Login delay_ms=0\n"));
    for _ in 0..5 {
        let signed = wait(hsm.sign_identity(b"vote".to_vec())).map(drop);
        assert_eq!(signed, if K::SEES_A_NEW_PIN { Err(HsmError::PinRefused) } else { Ok(()) });
    }
    assert_eq!(faults.count("C_Login"), 1);
    if !K::SEES_A_NEW_PIN {
        return;
    }
    let status = wait(hsm.status());
    assert_eq!((status.pin, status.fault), (PinState::Refused, Some(HsmError::PinRefused)));
}

pub fn forked_child_is_rejected_and_its_parent_is_unaffected<K: Kind>(dir: &Path) {
    let (token, hsm) = TestHsm::ready::<K>(dir);
    wait(hsm.create_sealing_key(SealingKeyId([1; 16]))).unwrap();
    let sealed = wait(hsm.seal(SealingKeyId([1; 16]), vec![], secret())).unwrap();
    let mut hsm = Some(hsm);
    let passed = fork(|| {
        // Take the child's copy. The parent's is unaffected.
        let copy = hsm.take().unwrap();
        let signed = wait(copy.sign_identity(b"vote".to_vec())).map(drop);
        let opened = wait(copy.unseal(SealingKeyId([1; 16]), vec![], sealed.clone())).map(drop);
        let refused =
            |r: Result<(), HsmError>| matches!(r, Err(HsmError::Down { detail: why }) if why.contains("fork"));
        drop(copy);
        let connected = Pkcs11Hsm::connect(token.config()).err();
        let again = matches!(connected, Some(HsmError::Configuration { detail: what }) if what.contains("fork"));
        refused(signed) && refused(opened) && again
    });
    assert!(passed, "the child was not refused");
    let hsm = hsm.unwrap();
    assert_eq!(wait(hsm.unseal(SealingKeyId([1; 16]), vec![], sealed)).unwrap().expose(), secret().expose());
    wait(hsm.sign_identity(b"vote".to_vec())).unwrap();
    assert_eq!(wait(hsm.status()).fault, None);
}
