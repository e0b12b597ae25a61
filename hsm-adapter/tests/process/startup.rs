//! HSMs that are slow, odd or unreachable when the adapter connects, or that need a new connection later.

use crate::fixture::{Fixture, wait, wait_until};
use tally_domain::ExactHsmScheme;
use tally_hsm_adapter::internals::CONNECT_TIMEOUT;
use tally_hsm_adapter::{HsmPair, RemoteHsm, provision_pair_remote};
use tally_ports::hsm::{BreakerState, Hsm as _, HsmError, KekId, ObjectId, SealingKeyId};

const OUTAGE: &str = "* rv=0x30";

fn paired() -> (Fixture, Fixture) {
    let primary = Fixture::new();
    let standby = Fixture::new();
    provision_pair_remote(&primary.config, &standby.config).unwrap();
    (primary, standby)
}

fn connect_during_outage(primary: &Fixture, standby: &Fixture) -> HsmPair {
    standby.set_faults(OUTAGE);
    let pair = HsmPair::connect_remote(primary.config.clone(), standby.config.clone()).unwrap();
    assert!(pair.check_standby().is_err());
    standby.set_faults("");
    pair
}

#[test]
fn checking_all_keys_may_take_longer_than_the_connect_timeout() {
    const KEYS: u8 = 100;
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    for n in 0..KEYS {
        wait(hsm.create_sealing_key(SealingKeyId([n; 16]))).unwrap();
    }
    drop(hsm);

    let reads = 4 * usize::from(KEYS);
    fixture.set_faults(&format!("C_GetAttributeValue delay_ms={}", CONNECT_TIMEOUT.as_millis() / reads as u128));
    fixture.connect();
    assert!(fixture.count("C_GetAttributeValue") > reads);
}

#[test]
fn unreadable_clock_is_ignored_and_an_unreadable_slot_is_reported() {
    let fixture = Fixture::new();
    fixture.set_faults("habit odd-clock");
    assert_eq!(wait(fixture.provisioned().status()).fault, None);

    fixture.set_faults("C_GetTokenInfo rv=0x30");
    let message = RemoteHsm::connect(fixture.config.clone()).err().unwrap().to_string();
    assert!(message.contains("CKR_DEVICE_ERROR") && !message.contains("no initialized HSM"), "{message}");
}

#[test]
fn process_is_replaced_when_its_breaker_stays_open_unless_the_pin_was_refused() {
    let down = Fixture::new();
    let refusing = Fixture::new();
    let [down_hsm, refusing_hsm] = [&down, &refusing].map(|fixture| {
        let hsm = fixture.provisioned();
        fixture.set_faults("C_SignInit rv=0x30");
        wait_until("an open breaker", || wait(hsm.status()).breaker != BreakerState::Closed);
        hsm
    });
    refusing.set_faults("C_GetSessionInfo rv=0xb3\nC_Login rv=0xa0");

    wait_until("another process", || wait(down_hsm.status()).restarts > 0);
    down.set_faults("");
    wait_until("service", || wait(down_hsm.sign_identity(b"vote".to_vec())).is_ok());

    // Only the breaker's probes meet the refusal: a status request would tell the supervisor of it.
    wait_until("the end", || wait(refusing_hsm.sign_identity(b"vote".to_vec())) == Err(HsmError::PinRefused));
    assert_eq!((refusing.count("C_Login"), wait(refusing_hsm.status()).restarts), (1, 0));
}

#[test]
fn standby_that_was_down_at_startup_is_used_only_by_its_own_primary() {
    let (primary, standby) = paired();
    let (other_primary, _other_standby) = paired();
    let pair = connect_during_outage(&primary, &standby);
    let mixed = connect_during_outage(&other_primary, &standby);

    wait_until("the standby", || pair.check_standby().is_ok());
    let kek = KekId([1; 16]);
    let created = wait(pair.create_kek(kek)).unwrap();
    assert_eq!(wait(pair.replicate_kek(kek, created.wrapped_for_standby.unwrap())), Ok(created.check_value));
    wait_until("the comparison", || mixed.check_standby().unwrap_err().to_string().contains("not a pair"));
}

#[test]
fn key_pair_whose_generation_has_timed_out_is_left_alone_until_it_is_complete() {
    let mut fixture = Fixture::new();
    fixture.config.workers = 4;
    let hsm = fixture.provisioned();
    let id = ObjectId([1; 16]);
    let scheme = ExactHsmScheme::EcdsaP256;
    fixture.set_faults("C_GenerateKeyPair hang");
    assert!(matches!(wait(hsm.create_signing_key(id, scheme)), Err(HsmError::Deadline { .. })));

    let retry = hsm.create_signing_key(id, scheme);
    assert!(matches!(wait(hsm.destroy_signing_key(id, scheme)), Err(HsmError::Deadline { .. })));
    assert_eq!(fixture.count("C_GenerateKeyPair"), 1);
    fixture.set_faults("");
    let public = wait(retry).unwrap();

    drop(hsm);
    assert_eq!(wait(fixture.connect().create_signing_key(id, scheme)).unwrap(), public);
}
