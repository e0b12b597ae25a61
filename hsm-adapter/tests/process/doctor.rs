//! Tests of the HSM doctor: its findings, that it leaves the HSM unchanged, and modules that crash, hang or return
//! wrong results.

use crate::fixture::{Fixture, wait};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tally_domain::SecretBytes;
use tally_hsm_adapter::doctor::{DoctorParams, Finding, Report, Verdict};
use tally_hsm_adapter::testing::SoftHsmToken;
use tally_hsm_adapter::{Level, Profile, RemoteConfig, RemoteHsm};
use tally_ports::hsm::{Hsm as _, SealingKeyId};

fn params(fixture: &Fixture) -> DoctorParams {
    DoctorParams {
        module: fixture.config.module.clone(),
        label: fixture.token.label.clone(),
        serial: None,
        pin_file: fixture.token.pin_file.clone(),
        write_token_objects: true,
        dry_run: false,
        profile: None,
        patience_s: 60,
        level: Level::Full,
    }
}

fn run_doctor(fixture: &Fixture, params: &DoctorParams) -> Report {
    let mut child = Command::new(tally_checkout::program("hsmd"))
        .arg("doctor")
        .envs(&fixture.config.env)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    serde_json::to_writer(child.stdin.take().unwrap(), params).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", output.status);
    serde_json::from_slice(&output.stdout).unwrap()
}

fn findings_of<'a>(report: &'a Report, check: &str) -> Vec<&'a Finding> {
    report.findings.iter().filter(|f| f.check == check).collect()
}

fn verdicts(report: &Report) -> Vec<Verdict> {
    report.jobs.iter().map(|job| job.verdict).collect()
}

/// Returns SoftHSM's object files. `token.object` is excluded, because it changes with every login.
fn object_files(fixture: &Fixture) -> Vec<(PathBuf, Vec<u8>)> {
    fn walk(dir: &Path, found: &mut Vec<(PathBuf, Vec<u8>)>) {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            match path.is_dir() {
                true => walk(&path, found),
                false if path.extension().is_some_and(|e| e == "object") && !path.ends_with("token.object") => {
                    found.push((path.clone(), std::fs::read(&path).unwrap()));
                }
                false => {}
            }
        }
    }
    let mut found = Vec::new();
    walk(&fixture.dir.path().join("tokens"), &mut found);
    found.sort();
    found
}

#[test]
fn healthy_hsm_passes_with_its_keys_untouched_and_a_usable_capability_file() {
    let fixture = Fixture::new();
    let key = SealingKeyId([1; 16]);
    let sealed = {
        let hsm = fixture.provisioned();
        wait(hsm.create_sealing_key(key)).unwrap();
        wait(hsm.seal(key, vec![], SecretBytes::new(b"share".to_vec()))).unwrap()
    };
    let before = object_files(&fixture);
    let report = run_doctor(&fixture, &params(&fixture));
    assert_eq!(report.usable, Some(true), "{:#?}", report.findings);
    assert!(object_files(&fixture) == before && before.len() == 3, "the HSM's objects have changed");

    assert_eq!(verdicts(&report), [Verdict::Ok; 7], "{:#?}", report.jobs);

    // The known quirks of SoftHSM 2.6 (its issues 305, 690, 726) are detected.
    for (check, verdict, expected) in [
        ("info", Verdict::Ok, "firmware 2.6"),
        ("AES defaults", Verdict::Differs, "Sensitive(false)"),
        ("AES-GCM vector", Verdict::Ok, "McGrew"),
        ("AES-GCM wrong tag", Verdict::Differs, "CKR_GENERAL_ERROR"),
        ("AES-GCM empty IV", Verdict::Differs, "accepted"),
        ("AES-KW lengths", Verdict::Differs, "must not have a length"),
        ("AES-KW vector", Verdict::Ok, "RFC 3394"),
        ("AES-KW odd length", Verdict::Differs, "20 bytes become 32"),
        ("AES-KWP number", Verdict::NotOffered, "0x210b"),
        ("HMAC-SHA-256", Verdict::Differs, "a key of 4 bytes is refused"),
        ("Ed25519", Verdict::Ok, "16 signatures verify"),
        ("RSA-PSS 3072", Verdict::Ok, "16 signatures verify"),
        ("RSA PKCS#1 3072", Verdict::Ok, "16 signatures verify"),
        ("ECDSA P-384", Verdict::Ok, "16 signatures verify"),
        ("RSA sizes", Verdict::Ok, "cover rsa-"),
        ("EXTRACTABLE", Verdict::Ok, ""),
        ("MODIFIABLE", Verdict::Ok, ""),
        ("mechanism kept", Verdict::Ok, ""),
        ("equal ids", Verdict::Differs, ""),
        ("templates", Verdict::Ok, ""),
        ("identity", Verdict::Ok, "Ed25519"),
        ("AES-GCM size", Verdict::Ok, ""),
        ("handles", Verdict::Ok, ""),
        ("sessions", Verdict::Ok, ""),
        ("stored keys", Verdict::Ok, ""),
        ("start anew", Verdict::Ok, ""),
    ] {
        let finding = findings_of(&report, check)[0];
        assert!(finding.verdict == verdict && finding.what.contains(expected), "{finding:?}");
    }
    let capability = report.capability.unwrap();
    let profile = Profile::parse(&capability).unwrap();
    assert_eq!((profile.kwp_mechanism, profile.run), (Some(0x210a), true), "{capability}");
    // Version 0.2.0 wrote `run = false` for every model.
    let profile = Profile::parse(&capability.replace("run = true", "run = false")).unwrap();
    let hsm = RemoteHsm::connect(RemoteConfig { profile: Some(profile), ..fixture.config.clone() }).unwrap();
    assert_eq!(wait(hsm.unseal(key, vec![], sealed)).unwrap().expose(), b"share");
    assert!(wait(hsm.status()).capabilities.contains("SoftHSM project SoftHSM v2 (tested)"));
}

#[test]
fn vendor_quirks_are_detected_and_the_capability_file_lets_a_node_use_the_hsm() {
    let both = [("identity", "P-256"), ("handles", "its own session")];
    let luna = [("AES-GCM IV", "appends"), ("AES-KW lengths", "must have"), ("AES-GCM vector", "does not import keys")];
    let refused = "CKA_PRIVATE = false and CKA_SIGN_RECOVER and CKA_ALLOWED_MECHANISMS";
    let cloud = [("AES-GCM IV", "in place"), ("AES-GCM size", "but not 100000"), ("templates", refused)];
    for (device, own) in [("luna-7-fips", luna), ("cloudhsm-5", cloud)] {
        let mut fixture = Fixture::new();
        fixture.set_faults(&format!("device {device}"));
        let report = run_doctor(&fixture, &params(&fixture));
        assert_eq!(report.usable, Some(true), "{device}: {:#?}", report.findings);
        for (check, expected) in both.into_iter().chain(own) {
            let finding = findings_of(&report, check)[0];
            assert!(finding.verdict == Verdict::Differs && finding.what.contains(expected), "{device}: {finding:?}");
        }
        assert_eq!(findings_of(&report, "Ed25519")[0].verdict, Verdict::Refused);
        assert_eq!(report.needs_modifiable_keys, device == "cloudhsm-5");
        assert!(!report.capability.as_ref().unwrap().contains("modifiable"));
        fixture.config.modifiable_keys = report.needs_modifiable_keys;
        fixture.config.profile = Some(Profile::parse(&report.capability.unwrap()).unwrap());
        assert!(fixture.provisioned().identity().to_string().starts_with("p256:"));
    }
}

#[test]
fn a_module_that_crashes_is_a_finding_and_the_other_checks_are_made() {
    let fixture = Fixture::new();
    fixture.set_faults("C_Encrypt crash");
    let report = run_doctor(&fixture, &params(&fixture));
    let vector = findings_of(&report, "AES-GCM vector")[0];
    assert_eq!((vector.verdict, vector.needed), (Verdict::Crashed, true));
    assert!(vector.what.starts_with("C_Encrypt ended the process") && vector.what.contains("SIGABRT"), "{vector:?}");
    assert_eq!(findings_of(&report, "ECDSA P-256")[0].verdict, Verdict::Ok);
    assert_eq!(findings_of(&report, "stored keys")[0].verdict, Verdict::Ok);
    assert_eq!(report.usable, Some(false));
    assert_eq!(verdicts(&report), [Verdict::Untested; 7]);
    // A capability that was not observed takes the known value for this kind of HSM, and is marked as such.
    assert!(report.capability.unwrap().contains("gcm_iv = \"caller\"   # not observed"));
}

#[test]
fn a_module_that_crashes_while_it_starts_leaves_nothing_to_check() {
    let fixture = Fixture::new();
    fixture.set_faults("C_Initialize crash");
    let report = run_doctor(&fixture, &params(&fixture));
    let [only] = report.findings.as_slice() else { panic!("{:?}", report.findings) };
    assert_eq!((only.check.as_str(), only.verdict), ("connecting", Verdict::Crashed));
    assert!(only.what.contains("C_Initialize"), "{only:?}");
    assert!(only.todo.as_ref().is_some_and(|todo| todo.contains("no node can start with it")), "{only:?}");
    assert_eq!((report.usable, report.capability), (Some(false), None));
}

#[test]
fn a_module_that_hangs_is_a_finding_and_the_other_checks_are_made() {
    let fixture = Fixture::new();
    fixture.set_faults("C_GenerateRandom hang");
    let report = run_doctor(&fixture, &DoctorParams { patience_s: 5, ..params(&fixture) });
    let random = findings_of(&report, "random numbers")[0];
    assert_eq!((random.verdict, random.what.as_str()), (Verdict::Hangs, "C_GenerateRandom did not return in time"));
    assert_eq!(findings_of(&report, "AES keys")[0].verdict, Verdict::Ok);
    assert_eq!(report.usable, Some(false));
}

#[test]
fn wrong_results_and_errors_are_distinguished_from_refusals() {
    let fixture = Fixture::new();
    for (fault, check, verdict, expected) in [
        ("C_Sign flip", "identity", Verdict::Wrong, "does not verify"),
        ("C_Sign rv=0x30", "identity", Verdict::Failed, "CKR_DEVICE_ERROR"),
        ("C_SignInit rv=0x70", "identity", Verdict::Refused, "CKR_MECHANISM_INVALID"),
        ("C_Encrypt flip", "AES-GCM vector", Verdict::Refused, "self-test of AES-GCM"),
        ("C_WrapKey flip", "AES-KW vector", Verdict::Refused, "self-test of AES-KW"),
        ("C_DestroyObject rv=0x30", "stored keys", Verdict::Failed, "CKR_DEVICE_ERROR"),
    ] {
        fixture.set_faults(fault);
        let report = run_doctor(&fixture, &params(&fixture));
        let finding = findings_of(&report, check)[0];
        assert!(finding.verdict == verdict && finding.what.contains(expected), "{fault}: {finding:?}");
        assert!(finding.todo.is_some(), "{fault}: the finding has no advice");
        assert_eq!(report.usable, Some(false), "{fault}: {finding:?}");
        // The next run removes only its own objects. Any that this run left behind need manual removal.
        fixture.set_faults("");
    }
}

#[test]
fn s_4_5_a_wrong_pin_is_tried_once() {
    let fixture = Fixture::new();
    fixture.set_faults("C_Login delay_ms=0");
    fixture.write_pin("not the pin");
    let report = run_doctor(&fixture, &params(&fixture));
    let [only] = report.findings.as_slice() else { panic!("{:?}", report.findings) };
    assert_eq!((only.verdict, only.what.as_str()), (Verdict::Failed, "the HSM refused the PIN"));
    assert_eq!(fixture.count("C_Login"), 1);
}

#[test]
fn invalid_module_or_unknown_hsm_is_reported() {
    let fixture = Fixture::new();
    let text = fixture.dir.path().join("text.so");
    std::fs::write(&text, "this is no library").unwrap();
    let absent = fixture.dir.path().join("absent.so");
    // A shared library that is not a PKCS#11 module: the libc that this test is linked with.
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
    let library = maps.lines().filter_map(|l| l.split_whitespace().last()).find(|p| p.contains("/libc.so")).unwrap();
    let dir = fixture.token.pin_file.parent().unwrap();
    let twins = ["twin", "twin"].map(|label| SoftHsmToken::create(dir, label).unwrap().serial);
    let base = || params(&fixture);
    for (params, expected) in [
        (DoctorParams { module: absent, ..base() }, vec!["absent.so"]),
        (DoctorParams { module: text, ..base() }, vec!["text.so", "cannot be loaded as a PKCS#11 module"]),
        (
            DoctorParams { module: library.into(), ..base() },
            vec!["cannot be loaded as a PKCS#11 module", "C_GetFunctionList"],
        ),
        (DoctorParams { label: "nobody".into(), ..base() }, vec!["no HSM with label `nobody`", "`node-1`", "`twin`"]),
        (DoctorParams { label: "twin".into(), ..base() }, vec!["also specify the serial number", &twins[0], &twins[1]]),
        (DoctorParams { pin_file: fixture.dir.path().join("no-pin"), ..base() }, vec!["no-pin", "cannot be read"]),
    ] {
        let report = run_doctor(&fixture, &params);
        let [only] = report.findings.as_slice() else { panic!("{:?}", report.findings) };
        assert!(
            only.verdict == Verdict::Failed && expected.iter().all(|w| only.what.contains(w)),
            "{expected:?}: {only:?}"
        );
        assert_eq!(report.usable, Some(false));
    }
    let one = DoctorParams { label: "twin".into(), serial: Some(twins[1].clone()), ..base() };
    assert_eq!(run_doctor(&fixture, &one).usable, Some(true));
}

#[test]
fn jobs_beside_a_live_node_store_nothing_and_name_what_the_hsm_forbids() {
    let fixture = Fixture::new();
    let node = fixture.provisioned();
    let before = object_files(&fixture);
    for (habit, expected) in [
        ("habit no-plain-keys 0x6", vec![]),
        ("habit no-private-wrap", vec!["backups", "import"]),
        ("habit no-wrap", vec!["keks", "cards", "backups", "import", "standby"]),
    ] {
        fixture.set_faults(habit);
        let report = run_doctor(&fixture, &DoctorParams { write_token_objects: false, ..params(&fixture) });
        let failed: Vec<_> = report.jobs.iter().filter(|j| j.verdict != Verdict::Ok).map(|j| j.job.as_str()).collect();
        assert_eq!((report.usable, failed), (Some(true), expected), "{habit}: {report:#?}");
        assert_eq!(Profile::parse(&report.capability.unwrap()).unwrap().kwp_mechanism, Some(0x210a), "{habit}");
    }
    assert!(object_files(&fixture) == before, "the HSM's objects have changed");
    wait(node.sign_identity(vec![1])).unwrap();
}

#[test]
fn the_level_shares_names_a_missing_key() {
    let fixture = Fixture::new();
    let level = Level::Shares { identity_key: "my-identity".into(), sealing_key: "my-sealing".into() };
    let report = run_doctor(&fixture, &DoctorParams { level, ..params(&fixture) });
    assert!(findings_of(&report, "shares")[0].what.contains("`my-identity`"), "{report:#?}");
    assert_eq!((report.usable, report.capability), (Some(false), None));
}

#[test]
fn a_dry_run_touches_nothing() {
    let fixture = Fixture::new();
    let absent = DoctorParams { module: "/nowhere/module.so".into(), dry_run: true, ..params(&fixture) };
    let report = run_doctor(&fixture, &absent);
    assert!(report.findings.iter().all(|f| f.verdict == Verdict::Planned) && report.findings.len() > 20);
    assert!(findings_of(&report, "stored keys")[0].what.contains("stored"), "{report:?}");
    assert_eq!((report.usable, report.capability), (None, None));

    let report = run_doctor(&fixture, &DoctorParams { write_token_objects: false, ..params(&fixture) });
    assert_eq!(findings_of(&report, "stored keys")[0].verdict, Verdict::Planned);
    assert_eq!((report.usable, object_files(&fixture).len()), (Some(true), 0));
}
