//! Settings that weaken a node, and the warnings about them.

use crate::imitation::{CLOUDHSM, Imitation, LUNA_FOR_EXPORT};
use tally_hsm_adapter::{Profile, RemoteConfig, RemoteHsm, provision_remote};
use tally_ports::hsm::{BreakerState, Hsm as _};
use tally_softhsm_tests::process::wait;

/// The settings that the doctor of 0.4.0 wrote where it could not import its test keys: no `kwp_mechanism`.
const OLD_PROFILE: &str = r#"
name = "old"
run = false
manufacturer = ""
model = ""
gcm_iv = "caller"
ec_point = "der"
unwrap_value_len = "forbidden"
restart = true
"#;

fn warns_of(device: &Imitation, setting: &str) -> bool {
    let status = wait(device.start().unwrap().status());
    assert_eq!((status.breaker, status.fault), (BreakerState::Closed, None));
    status.warnings.iter().any(|warning| warning.contains(setting))
}

#[test]
fn an_old_profile_is_a_warning_only_if_it_switches_off_backups_that_would_work() {
    for (rules, has_kwp) in [("habit no-plain-keys", true), (LUNA_FOR_EXPORT, true), ("habit no-kwp", false)] {
        let mut device = Imitation::new(rules);
        assert!(!warns_of(&device, "kwp_mechanism"), "{rules}");
        device.config.profile = Some(Profile::parse(OLD_PROFILE).unwrap());
        assert_eq!(warns_of(&device, "kwp_mechanism"), has_kwp, "{rules}");
    }
}

#[test]
fn s_4_4_modifiable_keys_take_the_operators_setting() {
    let device = Imitation::new(CLOUDHSM);
    let without = RemoteConfig { modifiable_keys: false, ..device.config.clone() };
    let message = provision_remote(&without).unwrap_err().to_string();
    assert!(message.contains("modifiable_keys = true"), "{message}");
    assert!(device.objects().is_empty());

    assert!(warns_of(&device, "modifiable_keys"));
    assert!(RemoteHsm::connect(without).is_err());
}
