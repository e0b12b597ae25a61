//! The level `shares` on SoftHSM, with keys made by an operator's tool.

use crate::fixture::{Fixture, wait, wait_until};
use std::process::Command;
use std::time::Duration;
use tally_domain::{ExactHsmScheme, SecretBytes};
use tally_hsm_adapter::testing::PIN;
use tally_hsm_adapter::{
    IDENTITY_KEY_DEFAULT, Level, RemoteConfig, RemoteHsm, Role, SEALING_KEY_DEFAULT, provision_remote,
};
use tally_ports::hsm::{Hsm as _, HsmError, ImportHsm as _, KekId, ObjectId, SealingKeyId, VaultHsm as _};

const ID: SealingKeyId = SealingKeyId([1; 16]);

fn level(identity_key: &str, sealing_key: &str) -> Level {
    Level::Shares { identity_key: identity_key.into(), sealing_key: sealing_key.into() }
}

fn create_key(fixture: &Fixture, kind: &str, label: &str, options: &[&str]) {
    run_tool(fixture, &["--keypairgen", "--key-type", kind, "--label", label], options);
}

fn run_tool(fixture: &Fixture, action: &[&str], options: &[&str]) {
    let mut command = Command::new("pkcs11-tool");
    command.env(fixture.token.env.0, &fixture.token.env.1).arg("--module").arg(&fixture.token.module);
    command.args(["--login", "--pin", PIN]).args(action).args(options);
    let output = command.output().expect("pkcs11-tool is missing: run `apt-get install opensc`");
    assert!(output.status.success(), "{output:?}");
}

fn small_device() -> Fixture {
    let mut fixture = Fixture::new();
    create_key(&fixture, "EC:prime256v1", IDENTITY_KEY_DEFAULT, &[]);
    create_key(&fixture, "rsa:2048", SEALING_KEY_DEFAULT, &[]);
    fixture.config.level = level(IDENTITY_KEY_DEFAULT, SEALING_KEY_DEFAULT);
    fixture.config.deadline = Duration::from_secs(10);
    fixture
}

fn assert_refused(config: RemoteConfig, expected: &str) {
    for error in [provision_remote(&config).err(), RemoteHsm::connect(config).err()] {
        assert!(matches!(&error, Some(HsmError::Configuration { detail }) if detail.contains(expected)), "{error:?}");
    }
}

#[test]
fn shares_are_sealed_without_creating_or_destroying_an_object() {
    let fixture = small_device();
    let unused =
        ["C_CreateObject", "C_GenerateKey", "C_GenerateKeyPair", "C_UnwrapKey", "C_DestroyObject", "C_GenerateRandom"];
    fixture.set_faults(&unused.map(|function| format!("{function} rv=0x54\n")).concat());
    let hsm = fixture.provisioned();

    let share = vec![9; 100_000];
    wait(hsm.create_sealing_key(ID)).unwrap();
    let sealed = wait(hsm.seal(ID, b"aad".to_vec(), SecretBytes::new(share.clone()))).unwrap();
    assert_eq!(sealed[0], 5);
    wait(hsm.destroy_sealing_key(ID)).unwrap();

    let key = ObjectId([2; 16]);
    assert!(wait(hsm.one_time_keys()).unwrap().is_empty());
    wait(hsm.evict_strict_keys()).unwrap();
    wait(hsm.destroy_signing_key(key, ExactHsmScheme::EcdsaP256)).unwrap();
    for error in [
        wait(hsm.create_kek(KekId([3; 16]))).err(),
        wait(hsm.create_signing_key(key, ExactHsmScheme::EcdsaP256)).err(),
        wait(hsm.sign(key, ExactHsmScheme::EcdsaP256, vec![0; 32])).err(),
        wait(hsm.sign_identity(b"tally/v1/sealed-format-5\0anything".to_vec())).err(),
    ] {
        assert!(matches!(error, Some(HsmError::Unsupported { .. })), "{error:?}");
    }
    drop(hsm);

    // This level erases nothing.
    let hsm = fixture.connect();
    assert_eq!(wait(hsm.unseal(ID, b"other".to_vec(), sealed.clone())).err(), Some(HsmError::Integrity));
    assert_eq!(wait(hsm.unseal(ID, b"aad".to_vec(), sealed)).unwrap().expose(), share.as_slice());
    assert_eq!(unused.map(|function| fixture.count(function)), [0; 6]);
}

#[test]
fn unfit_keys_a_standby_and_the_other_level_are_refused() {
    let fixture = small_device();
    create_key(&fixture, "rsa:1024", "short", &[]);
    create_key(&fixture, "EC:prime256v1", "loose", &["--extractable"]);
    create_key(&fixture, "EC:prime256v1", "twice", &[]);
    create_key(&fixture, "EC:prime256v1", "twice", &[]);
    for (level, expected) in [
        (level("absent", SEALING_KEY_DEFAULT), "create a P-256 key labelled `absent`"),
        (
            level(IDENTITY_KEY_DEFAULT, "absent"),
            "check the label; only for a new node, create an RSA key labelled `absent`",
        ),
        (level(SEALING_KEY_DEFAULT, IDENTITY_KEY_DEFAULT), "no public key on P-256"),
        (level(IDENTITY_KEY_DEFAULT, "short"), "2,048"),
        (level("loose", SEALING_KEY_DEFAULT), "not extractable"),
        (level("twice", SEALING_KEY_DEFAULT), "more than one"),
        (Level::Full, "replace the node to change its level"),
    ] {
        assert_refused(RemoteConfig { level, ..fixture.config.clone() }, expected);
    }
    assert_refused(RemoteConfig { role: Role::Primary, ..fixture.config.clone() }, "a standby needs the full level");
    assert_eq!(wait(fixture.connect().status()).fault, None);

    let full = Fixture::new();
    provision_remote(&full.config).unwrap();
    let config = RemoteConfig { level: fixture.config.level.clone(), ..full.config.clone() };
    assert_refused(config, "replace the node to change its level");
}

#[test]
fn status_calls_share_a_signature_but_hide_no_failure() {
    const CALLS: usize = 20;
    let fixture = small_device();
    let hsm = fixture.connect();
    fixture.set_faults("C_Sign delay_ms=1");
    for _ in 0..CALLS {
        assert_eq!(wait(hsm.status()).fault, None);
    }
    assert!(fixture.count("C_Sign") < CALLS);

    fixture.set_faults("C_Sign rv=0x30");
    assert!(wait(hsm.sign_identity(b"vote".to_vec())).is_err());
    assert!(wait(hsm.status()).fault.is_some());

    fixture.set_faults("");
    wait_until("recovery", || wait(hsm.status()).fault.is_none());
}

#[test]
fn a_faulty_decryption_is_never_blamed_on_the_data() {
    let fixture = small_device();
    let hsm = fixture.connect();
    for rule in ["C_Decrypt flip", "C_Decrypt rv=0x40"] {
        fixture.set_faults(rule);
        let outcome = wait(hsm.seal(ID, Vec::new(), SecretBytes::new(vec![1])));
        assert!(matches!(outcome, Err(HsmError::Device { .. })), "{rule}: {outcome:?}");
    }
}

#[test]
fn a_deleted_or_replaced_rsa_key_is_not_found() {
    for is_replaced in [false, true] {
        let fixture = small_device();
        let hsm = fixture.connect();
        let sealed = wait(hsm.seal(ID, Vec::new(), SecretBytes::new(vec![1]))).unwrap();
        for class in ["privkey", "pubkey"] {
            run_tool(&fixture, &["--delete-object"], &["--type", class, "--label", SEALING_KEY_DEFAULT]);
        }
        if is_replaced {
            create_key(&fixture, "rsa:2048", SEALING_KEY_DEFAULT, &[]);
        }

        let error = wait(hsm.unseal(ID, Vec::new(), sealed)).err();
        assert!(matches!(error, Some(HsmError::KeyNotFound { .. })), "{is_replaced}: {error:?}");
        assert!(wait(hsm.status()).fault.is_some());
    }
}

#[test]
fn a_deleted_rsa_key_that_the_module_still_lists_is_not_found() {
    let fixture = small_device();
    let hsm = fixture.connect();
    let sealed = wait(hsm.seal(ID, Vec::new(), SecretBytes::new(vec![1]))).unwrap();

    fixture.set_faults("C_DecryptInit rv=0x60 count=1");
    assert_eq!(wait(hsm.unseal(ID, Vec::new(), sealed.clone())).unwrap().expose(), [1]);

    fixture.set_faults("C_DecryptInit rv=0x60");
    let error = wait(hsm.unseal(ID, Vec::new(), sealed)).err();
    assert!(matches!(error, Some(HsmError::KeyNotFound { .. })), "{error:?}");
}

#[test]
fn an_unusable_rsa_key_is_a_fault_until_it_decrypts_again() {
    let fixture = small_device();
    let hsm = fixture.connect();
    fixture.set_faults("C_DecryptInit rv=0x68");
    assert!(wait(hsm.seal(ID, Vec::new(), SecretBytes::new(vec![1]))).is_err());
    assert!(wait(hsm.status()).fault.is_some());

    fixture.set_faults("");
    wait_until("recovery", || wait(hsm.status()).fault.is_none());
}
