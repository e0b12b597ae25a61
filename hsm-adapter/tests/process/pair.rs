//! A node's primary and standby HSMs, each in its own process.

use crate::fixture::{Fixture, wait, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use tally_domain::SecretBytes;
use tally_hsm_adapter::testing::SoftHsmToken;
use tally_hsm_adapter::{HsmPair, PinSource, RemoteConfig, provision_pair_remote, provision_remote};
use tally_ports::hsm::{Hsm as _, HsmError, HsmStatus, KekId, SealParams};

fn seal(n: u8) -> SealParams {
    SealParams { kek: KekId([n; 16]), aad: b"aad".to_vec() }
}

fn secret() -> SecretBytes {
    SecretBytes::new(b"data key".to_vec())
}

/// Creates a second HSM next to the fixture's. Injected faults do not affect its process.
fn standby_config(fixture: &Fixture) -> RemoteConfig {
    let token = SoftHsmToken::create(fixture.token.pin_file.parent().unwrap(), "node-1-standby").unwrap();
    let mut env = fixture.config.env.clone();
    env.insert("P11FAULT_FILE".into(), fixture.dir.path().join("no-faults"));
    RemoteConfig { env, token_label: token.label, token_serial: Some(token.serial), ..fixture.config.clone() }
}

fn send_signal(status: &HsmStatus, signal: Signal) {
    let process = i32::try_from(status.process.unwrap()).unwrap();
    kill_process(Pid::from_raw(process).unwrap(), signal).unwrap();
}

#[test]
fn standby_wraps_while_the_primary_process_is_down() {
    let fixture = Fixture::new();
    let standby = standby_config(&fixture);
    let identity = provision_pair_remote(&fixture.config, &standby).unwrap();
    assert_eq!(provision_pair_remote(&fixture.config, &standby).unwrap(), identity);
    let pair = HsmPair::connect_remote(fixture.config.clone(), standby).unwrap();
    assert!(pair.check_standby().is_ok() && pair.identity() == identity);
    let created = wait(pair.create_kek(KekId([1; 16]))).unwrap();
    let standby_check_value = wait(pair.replicate_kek(KekId([1; 16]), created.wrapped_for_standby.unwrap())).unwrap();
    assert_eq!(standby_check_value, created.check_value);
    let wrapped = wait(pair.wrap(seal(1), secret())).unwrap();

    // The primary's module crashes on every encryption and decryption, and callers do not notice.
    fixture.set_faults("C_DecryptInit crash\nC_EncryptInit crash");
    for _ in 0..20 {
        assert_eq!(wait(pair.unwrap(seal(1), wrapped.clone())).unwrap().expose(), secret().expose());
    }
    let meanwhile = wait(pair.wrap(seal(1), secret())).unwrap();
    let created = wait(pair.create_kek(KekId([2; 16])));
    assert!(matches!(created, Err(HsmError::Down { .. } | HsmError::Device { .. })), "{created:?}");
    let status = wait(pair.status());
    assert!(status.fault.is_some() && status.standby.is_some_and(|s| s.fault.is_none() && s.restarts == 0));

    fixture.set_faults("");
    wait_until("the primary", || wait(pair.status()).fault.is_none());
    let status = wait(pair.status());
    send_signal(&status, Signal::STOP);
    send_signal(&status.standby.unwrap(), Signal::KILL);
    wait_until("the primary and the standby", || {
        let status = wait(pair.status());
        status.fault.is_none() && status.restarts > 1 && status.standby.is_some_and(|s| s.fault.is_none())
    });
    assert_eq!(wait(pair.unwrap(seal(1), meanwhile)).unwrap().expose(), secret().expose());
}

#[test]
fn identical_or_unpaired_hsms_are_rejected_as_a_pair() {
    let fixture = Fixture::new();
    provision_remote(&fixture.config).unwrap();
    let twice = HsmPair::connect_remote(fixture.config.clone(), fixture.config.clone()).err();
    assert!(matches!(&twice, Some(HsmError::Configuration { .. })), "{twice:?}");
    // A standby that was never paired is refused with a configuration error.
    let standby = standby_config(&fixture);
    provision_remote(&standby).unwrap();
    let alone = HsmPair::connect_remote(fixture.config.clone(), standby).err();
    assert!(matches!(&alone, Some(HsmError::Configuration { detail: what }) if what.contains("pair")), "{alone:?}");
}

/// SoftHSM reads one configuration file per process, and that file names one storage directory.
#[test]
fn two_hsms_that_need_separate_processes_work_as_a_pair() {
    let fixture = Fixture::new();
    let elsewhere = tempfile::tempdir().unwrap();
    let token = SoftHsmToken::create(elsewhere.path(), "node-1-standby").unwrap();
    let mut env = fixture.config.env.clone();
    env.insert(token.env.0.into(), token.env.1);
    let standby = RemoteConfig {
        env,
        token_label: token.label,
        token_serial: Some(token.serial),
        pin: PinSource::File(token.pin_file),
        ..fixture.config.clone()
    };
    let identity = provision_pair_remote(&fixture.config, &standby).unwrap();
    let pair = HsmPair::connect_remote(fixture.config.clone(), standby).unwrap();
    assert!(pair.check_standby().is_ok() && pair.identity() == identity);
    let created = wait(pair.create_kek(KekId([1; 16]))).unwrap();
    assert_eq!(
        wait(pair.replicate_kek(KekId([1; 16]), created.wrapped_for_standby.unwrap())).unwrap(),
        created.check_value
    );
}
