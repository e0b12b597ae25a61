//! Tests the HSM port with the module in a separate process. It must behave as it does in-process. If the process
//! fails, callers get a typed error in time, and a new process replaces it.

use crate::fixture::{Fixture, wait, wait_until};
use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tally_domain::{Digest, ExactHsmScheme, SecretBytes};
use tally_hsm_adapter::{PinSource, RemoteConfig, RemoteHsm, hsmd_path, provision_remote};
use tally_ports::hsm::{
    BreakerState, Hsm, HsmError, Isolation, KekId, ObjectId, PinState, SealParams, SealingKeyId, StrictKey,
    VaultHsm as _, VaultKey,
};

const KEY: SealingKeyId = SealingKeyId([1; 16]);

fn secret(bytes: &[u8]) -> SecretBytes {
    SecretBytes::new(bytes.to_vec())
}

/// Returns whether this error is acceptable when the process dies during a call.
fn is_acceptable(e: &HsmError) -> bool {
    matches!(e, HsmError::Device { .. } | HsmError::Down { .. } | HsmError::Deadline { .. })
}

fn signs(hsm: &RemoteHsm) -> bool {
    match wait(hsm.sign_identity(b"vote".to_vec())) {
        Ok(signature) => hsm.identity().verify(b"vote", &signature).is_ok(),
        Err(e) => {
            assert!(is_acceptable(&e), "{e:?}");
            false
        }
    }
}

#[test]
fn every_operation_passes_through_the_pipe_and_back() {
    let fixture = Fixture::new();
    let identity = provision_remote(&fixture.config).unwrap();
    assert_eq!(provision_remote(&fixture.config).unwrap(), identity);
    let hsm = fixture.connect();
    assert!(hsm.identity() == identity && signs(&hsm));

    wait(hsm.create_sealing_key(KEY)).unwrap();
    assert!(
        matches!(wait(hsm.create_sealing_key(KEY)), Err(HsmError::KeyExists { detail: what }) if what.contains("0101"))
    );
    for length in [0, 32, 210_000] {
        let plain: Vec<u8> = (0..length).map(|i: u32| i as u8).collect();
        let sealed = wait(hsm.seal(KEY, b"aad".to_vec(), secret(&plain))).unwrap();
        assert_eq!(wait(hsm.unseal(KEY, b"aad".to_vec(), sealed.clone())).unwrap().expose(), plain);
        assert_eq!(wait(hsm.unseal(KEY, b"axd".to_vec(), sealed)).err(), Some(HsmError::Integrity));
    }
    wait(hsm.destroy_sealing_key(KEY)).unwrap();
    assert!(matches!(wait(hsm.seal(KEY, vec![], secret(b"x"))), Err(HsmError::KeyNotFound { .. })));

    // An RSA-4096 key takes long to generate. The end-to-end test `hsm_schemes` sends one through the pipe.
    let schemes = ExactHsmScheme::ALL.iter().filter(|scheme| !scheme.as_str().starts_with("rsa-4096"));
    for (n, &scheme) in (1..).zip(schemes) {
        let public = wait(hsm.create_signing_key(ObjectId([n; 16]), scheme)).unwrap();
        let to_sign = Digest::of(b"message").0.to_vec();
        let signature = wait(hsm.sign(ObjectId([n; 16]), scheme, to_sign.clone())).unwrap();
        assert_eq!(public.scheme(), scheme);
        public.verify(&to_sign, &signature).unwrap();
    }

    let seal = |n: u8, aad: &[u8]| SealParams { kek: KekId([n; 16]), aad: aad.to_vec() };
    for n in [1, 2] {
        assert_eq!(wait(hsm.create_kek(KekId([n; 16]))).unwrap().wrapped_for_standby, None);
    }
    let wrapped = wait(hsm.wrap(seal(1, b"a"), secret(b"data"))).unwrap();
    let rewrapped = wait(hsm.rewrap(seal(1, b"a"), wrapped.clone(), seal(2, b"b"))).unwrap();
    assert_eq!(wait(hsm.unwrap(seal(2, b"b"), rewrapped)).unwrap().expose(), b"data");
    let created = wait(hsm.generate_data_key(32, seal(1, b"a"))).unwrap();
    assert_eq!(wait(hsm.unwrap(seal(1, b"a"), created.sealed)).unwrap().expose(), created.plaintext.expose());
    assert!(matches!(wait(hsm.replicate_kek(KekId([1; 16]), wrapped.clone())), Err(HsmError::Configuration { .. })));
    wait(hsm.destroy_kek(KekId([1; 16]))).unwrap();
    assert!(matches!(wait(hsm.unwrap(seal(1, b"a"), wrapped)), Err(HsmError::KeyNotFound { .. })));

    let status = wait(hsm.status());
    assert_eq!((status.isolation, status.restarts, &status.fault), (Isolation::Process, 0, &None), "{status:?}");
    assert_eq!((status.label, status.serial), (fixture.token.label.clone(), fixture.token.serial.clone()));
    assert_eq!((status.breaker, status.pin, status.hung_workers), (BreakerState::Closed, PinState::Good, 0));
    assert_eq!((status.firmware.as_str(), status.hardware.as_str(), status.cryptoki.as_str()), ("2.6", "2.6", "2.40"));
    assert!(status.process.is_some() && status.latencies.iter().any(|l| l.operation == "signing" && l.count > 0));
}

#[test]
fn calls_that_share_writes_each_get_their_own_response() {
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    // More calls than one write carries.
    let calls: Vec<_> = (0..70_u8).map(|n| hsm.sign_identity(vec![n])).collect();
    for (n, call) in (0_u8..).zip(calls) {
        hsm.identity().verify(&[n], &wait(call).unwrap()).unwrap();
    }
}

#[test]
fn call_starts_even_if_its_future_is_never_polled() {
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    // A zero delay makes the fault module log the call.
    fixture.set_faults("C_GenerateKey delay_ms=0");
    drop(hsm.create_sealing_key(KEY));
    wait_until("the call", || fixture.count("C_GenerateKey") > 0);
}

#[test]
fn call_too_large_for_a_frame_is_rejected_and_other_calls_continue() {
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    let too_long = wait(hsm.sign_identity(vec![0; 3 * 1024 * 1024]));
    assert!(
        matches!(&too_long, Err(HsmError::Configuration { detail: what }) if what.contains("bytes")),
        "{too_long:?}"
    );
    assert!(signs(&hsm));
    assert_eq!(wait(hsm.status()).restarts, 0);
}

#[test]
fn module_crash_is_a_recoverable_error() {
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    wait(hsm.create_sealing_key(KEY)).unwrap();
    let sealed = wait(hsm.seal(KEY, vec![], secret(b"share"))).unwrap();
    for (n, call) in (1..).zip(["C_Decrypt", "C_Sign", "C_GenerateKey", "C_FindObjectsInit"]) {
        fixture.set_faults(&format!("{call} crash"));
        let crashed = match call {
            "C_Decrypt" => wait(hsm.unseal(KEY, vec![], sealed.clone())).err(),
            "C_Sign" => wait(hsm.sign_identity(vec![])).err(),
            _ => wait(hsm.create_sealing_key(SealingKeyId([n; 16]))).err(),
        };
        assert!(matches!(&crashed, Some(HsmError::Device { code, .. }) if code.contains("SIGABRT")), "{crashed:?}");
        // While the module keeps crashing, including during connection, the status reports it as down.
        assert!(matches!(wait(hsm.sign_identity(vec![])), Err(HsmError::Down { .. })));
        let status = wait(hsm.status());
        assert!(status.fault.is_some() && status.breaker != BreakerState::Closed && status.process.is_none());
        assert_eq!(status.label, fixture.token.label);
        fixture.set_faults("");
        wait_until(call, || signs(&hsm));
        assert!(wait(hsm.status()).restarts >= u32::from(n));
        assert_eq!(wait(hsm.unseal(KEY, vec![], sealed.clone())).unwrap().expose(), b"share");
    }
}

#[test]
fn process_killed_under_load_is_replaced_without_wrong_results() {
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    wait(hsm.create_sealing_key(KEY)).unwrap();
    let stop = AtomicBool::new(false);
    let done = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for caller in 0..8_u8 {
            let hsm = &hsm;
            let stop = &stop;
            let done = &done;
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let plain = [caller; 100];
                    let sealed = wait(hsm.seal(KEY, vec![caller], secret(&plain)));
                    let opened = sealed.and_then(|s| wait(hsm.unseal(KEY, vec![caller], s)));
                    match opened {
                        Ok(back) => {
                            assert_eq!(back.expose(), plain);
                            done.fetch_add(1, Ordering::Relaxed);
                        }
                        Err(e) => assert!(is_acceptable(&e), "{e:?}"),
                    }
                }
            });
        }
        for round in 1..=3 {
            let before = done.load(Ordering::Relaxed);
            wait_until("work", || done.load(Ordering::Relaxed) > before + 20);
            fixture.signal(&hsm, Signal::KILL);
            wait_until("another process", || wait(hsm.status()).restarts >= round);
        }
        let before = done.load(Ordering::Relaxed);
        wait_until("work again", || done.load(Ordering::Relaxed) > before + 20);
        stop.store(true, Ordering::Relaxed);
    });
}

#[test]
fn stopped_process_blocks_no_caller_and_is_replaced() {
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    let stopped = wait(hsm.status()).process.unwrap();
    fixture.signal(&hsm, Signal::STOP);
    let signing = hsm.sign_identity(b"vote".to_vec());
    let importing = hsm.replicate_kek(KekId([1; 16]), vec![1]);
    assert_eq!(wait(signing), Err(HsmError::Deadline { operation: "signing", started: true }));
    let late = wait(importing).err();
    assert_eq!(late, Some(HsmError::Deadline { operation: "taking a KEK over", started: true }));
    wait_until("another process", || signs(&hsm));
    let status = wait(hsm.status());
    assert!(status.restarts == 1 && status.process.is_some_and(|p| p != stopped), "{status:?}");
    assert!(!std::path::Path::new(&format!("/proc/{stopped}")).exists(), "the old one is still there");
}

#[test]
fn calls_not_delivered_to_a_stopped_process_are_reported_as_not_started() {
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    fixture.signal(&hsm, Signal::STOP);
    // Send more than the socket buffer holds.
    let calls: Vec<_> = (0..12).map(|_| hsm.sign_identity(vec![7; 256 * 1024])).collect();
    let outcomes: Vec<_> = calls.into_iter().map(|c| wait(c).unwrap_err()).collect();
    let late = |started_at| {
        outcomes.iter().filter(move |e| matches!(e, HsmError::Deadline { started, .. } if *started == started_at))
    };
    assert!(late(true).count() > 0 && late(false).count() > 0, "{outcomes:?}");
    assert_eq!(late(true).count() + late(false).count(), 12, "{outcomes:?}");
    wait_until("another process", || signs(&hsm));
}

#[test]
fn hung_module_releases_its_callers_and_is_replaced() {
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    fixture.set_faults("C_Sign hang");
    let late = wait(hsm.sign_identity(b"vote".to_vec()));
    assert_eq!(late, Err(HsmError::Deadline { operation: "signing", started: true }));
    // The circuit breaker's probes also hang, until no worker is left.
    wait_until("the end of the process", || wait(hsm.status()).restarts > 0);
    fixture.set_faults("");
    wait_until("service", || signs(&hsm));
    let status = wait(hsm.status());
    assert_eq!((status.hung_workers, status.fault), (0, None));
}

#[test]
fn s_4_5_wrong_pin_is_tried_once_even_across_process_restarts() {
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    // A zero delay makes the fault module log each login.
    fixture.set_faults("C_Login delay_ms=0");
    fixture.write_pin("not the pin");
    assert_eq!(RemoteHsm::connect(fixture.config.clone()).err(), Some(HsmError::PinRefused));
    assert_eq!(fixture.count("C_Login"), 1);
    assert!(signs(&hsm), "another process's try has ended this one's login");

    fixture.signal(&hsm, Signal::KILL);
    wait_until("the PIN to be refused", || wait(hsm.sign_identity(vec![])) == Err(HsmError::PinRefused));
    assert_eq!(fixture.count("C_Login"), 2);
    let status = wait(hsm.status());
    assert_eq!((status.pin, status.fault, status.process), (PinState::Refused, Some(HsmError::PinRefused), None));
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(fixture.count("C_Login"), 2, "it was tried again");
}

#[test]
fn hsm_process_reports_configuration_errors() {
    let fixture = Fixture::new();
    let refused = |config: RemoteConfig| match RemoteHsm::connect(config).err() {
        Some(HsmError::Configuration { detail: what }) => what,
        other => panic!("{other:?}"),
    };
    let config = || fixture.config.clone();
    let without = RemoteHsm::connect(config()).err();
    assert!(
        matches!(&without, Some(HsmError::KeyNotFound { detail: what }) if what.contains("tally-identity")),
        "{without:?}"
    );
    let absent = fixture.dir.path().join("none");
    for (config, expected) in [
        (RemoteConfig { module: absent.clone(), ..config() }, "the PKCS#11 module"),
        (RemoteConfig { pin: PinSource::File(absent.clone()), ..config() }, "cannot be read"),
        (RemoteConfig { token_label: "other".into(), ..config() }, "no HSM"),
        (RemoteConfig { workers: 0, ..config() }, "workers"),
        (RemoteConfig { log_level: "a=b=c".into(), ..config() }, "filter"),
        (RemoteConfig { program: absent, ..config() }, "cannot start"),
    ] {
        let what = refused(config);
        assert!(what.contains(expected), "{what}");
    }
}

#[test]
fn program_other_than_hsmd_is_an_error() {
    let fixture = Fixture::new();
    for (script, expected) in [
        ("exit 3", "exit status: 3"),
        // An invalid frame length, and a frame with an unknown response.
        ("printf '\\377\\377\\377\\377' >&0; exec sleep 5", "has ended"),
        ("printf '\\012\\000\\000\\000\\001\\000\\000\\000\\000\\000\\000\\000zz' >&0; exec sleep 5", "has ended"),
    ] {
        let program = fixture.script(script);
        let message = RemoteHsm::connect(RemoteConfig { program, ..fixture.config.clone() }).err().unwrap().to_string();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn missing_program_error_names_the_expected_location() {
    let message = hsmd_path().unwrap_err().to_string();
    let here = std::env::current_exe().unwrap();
    assert!(
        message.contains(here.with_file_name("hsmd").to_str().unwrap()) && message.contains("isolation"),
        "{message}"
    );
}

#[test]
fn a_module_that_crashes_while_it_initialises_is_named() {
    let fixture = Fixture::new();
    fixture.set_faults("C_Initialize crash");
    let message = RemoteHsm::connect(fixture.config.clone()).err().unwrap().to_string();
    let module = fixture.config.module.to_str().unwrap();
    assert!(
        message.contains(module) && message.contains("did not initialise") && message.contains("SIGABRT"),
        "{message}"
    );
}

#[test]
fn corrupted_wrapping_of_a_strict_data_key_is_never_returned() {
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    let [old, new] = [1, 2].map(|n| KekId([n; 16]));
    for kek in [old, new] {
        wait(hsm.create_vault_key(VaultKey::Wrapping(kek))).unwrap();
    }
    let key = StrictKey { kek: old, wrapped: wait(hsm.create_strict_key(old)).unwrap() };
    fixture.set_faults("C_WrapKey flip count=1");
    let rewrapped = wait(hsm.rewrap_strict_key(key.clone(), new));
    assert!(matches!(rewrapped, Err(HsmError::Device { .. })), "{rewrapped:?}");
    wait(hsm.rewrap_strict_key(key, new)).unwrap();
}

#[test]
fn s_4_5_pin_that_only_a_health_check_found_wrong_is_not_tried_by_a_new_process() {
    let fixture = Fixture::new();
    let hsm = fixture.provisioned();
    // All sessions are lost, and the PIN has been changed.
    fixture.set_faults("C_SignInit rv=0xb3\nC_GetSessionInfo rv=0xb3\nC_Login rv=0xa0");
    assert_eq!(wait(hsm.status()).fault, Some(HsmError::PinRefused));
    fixture.signal(&hsm, Signal::KILL);
    wait_until("the supervisor to give up", || {
        let status = wait(hsm.status());
        status.process.is_none() && status.fault == Some(HsmError::PinRefused)
    });
    assert_eq!(fixture.count("C_Login"), 1);
}

/// Passes frames between the node and `hsmd`, and flips a bit in each response that consists of 64 bytes of data.
const CORRUPTING_RELAY: &str = r#"
import os, socket, subprocess, sys, threading
ours, theirs = socket.socketpair()
subprocess.Popen([sys.argv[1], "serve"], stdin=theirs)
def forward():
    while data := os.read(0, 4096):
        ours.sendall(data)
    os._exit(0)
threading.Thread(target=forward).start()
responses = ours.makefile("rb")
while length := responses.read(4):
    frame = bytearray(responses.read(int.from_bytes(length, "little")))
    frame[-1] ^= frame[8:10] == bytes([2, 64])
    os.write(0, length + frame)
"#;

#[test]
fn node_does_not_trust_the_process_with_its_identity_signatures() {
    let fixture = Fixture::new();
    provision_remote(&fixture.config).unwrap();
    let program =
        fixture.script(&format!("exec python3 -c '{CORRUPTING_RELAY}' '{}'", fixture.config.program.display()));
    let hsm = RemoteHsm::connect(RemoteConfig { program, ..fixture.config.clone() }).unwrap();
    let error = wait(hsm.sign_identity(b"checkpoint".to_vec())).unwrap_err();
    assert!(error.to_string().contains("does not verify"), "{error}");
}
