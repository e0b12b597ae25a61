use crate::world::{RunResult, Stub, TestEnv};
use std::os::unix::fs::PermissionsExt as _;

const REPORT: &str = r#"{
  "findings": [
    {"check": "info", "verdict": "ok", "needed": true, "what": "ACME vault", "todo": null},
    {"check": "AES-GCM vector", "verdict": "crashed", "needed": true, "what": "C_Encrypt ended the process", "todo": "tell ACME"},
    {"check": "HMAC-SHA-256", "verdict": "not-offered", "needed": false, "what": "none", "todo": null}
  ],
  "capability": "name = \"ACME vault\"\n",
  "usable": USABLE
}"#;

/// A stub `hsmd` that records its request parameters and returns a report.
fn world(usable: &str) -> TestEnv {
    let world = TestEnv::new(Stub::Exits);
    std::fs::write(world.path("report"), REPORT.replace("USABLE", usable)).unwrap();
    std::fs::write(world.path("hsmd"), "#!/bin/sh\n[ \"$1\" = doctor ] || exit 9\ncat > order\ncat report\n").unwrap();
    std::fs::set_permissions(world.path("hsmd"), std::fs::Permissions::from_mode(0o755)).unwrap();
    world
}

fn doctor(world: &TestEnv, more: &[&str]) -> RunResult {
    let usual = ["hsm", "doctor", "--hsmd", "hsmd", "--module", "m.so", "--token", "vault", "--pin-file", "pin"];
    world.tally(&[&usual, more].concat())
}

#[test]
fn the_doctor_says_what_a_node_needs_and_writes_the_capability_file_once() {
    let usable = world("true");
    let result = doctor(&usable, &["--out", "vault.toml"]);
    assert_eq!(result.code, 0, "{}", result.stderr);
    for phrase in
        ["ok: ACME vault", "NEEDED, crashed: C_Encrypt", "-> tell ACME", "not offered: none", "can use this HSM"]
    {
        assert!(result.stdout.contains(phrase), "{phrase}: {}", result.stdout);
    }
    assert!(
        result.stdout.starts_with("a node can use this HSM; it failed only checks of optional features: "),
        "{}",
        result.stdout
    );
    assert!(!result.stdout.contains("NEEDED, not offered"));
    assert_eq!(std::fs::read_to_string(usable.path("vault.toml")).unwrap(), "name = \"ACME vault\"\n");
    let again = doctor(&usable, &["--out", "vault.toml"]);
    assert!(again.code == 1 && again.stderr.contains("vault.toml"), "a file that is there is kept: {}", again.stderr);

    let unusable = world("false");
    let result = doctor(&unusable, &[]);
    assert!(
        result.code == 1
            && result.stdout.contains("cannot use this HSM")
            && result.stdout.contains("name = \"ACME vault\"")
    );
    let result = doctor(&unusable, &["--json"]);
    assert_eq!((result.code, &result.json()["findings"][1]["verdict"]), (1, &"crashed".into()));
}

#[test]
fn the_report_to_send_has_no_path_label_or_serial_number() {
    let world = world("false");
    let report = r#"{"usable": false, "serial": "secret1", "capability": "", "findings": [
        {"check": "info", "verdict": "ok", "needed": true, "what": "ACME, serial secret1, firmware 7"},
        {"check": "connecting", "verdict": "failed", "needed": true, "what": "/secret2", "todo": "secret3"}
    ], "jobs": [{"job": "shares", "verdict": "refused", "what": "no key `secret4`"}]}"#;
    std::fs::write(world.path("report"), report).unwrap();
    let result = doctor(&world, &["--report", "sent.json"]);
    assert!(result.code == 1 && result.stdout.contains("--level shares"), "{}", result.stdout);
    let sent = std::fs::read_to_string(world.path("sent.json")).unwrap();
    assert!(sent.contains("firmware 7") && sent.contains("no key") && !sent.contains("secret"), "{sent}");
}

#[test]
fn doctor_forwards_its_options_but_no_secret() {
    let world = world("true");
    std::fs::write(world.path("pin"), "1234\n").unwrap();
    assert_eq!(doctor(&world, &["--serial", "7", "--write-token-objects", "--dry-run", "--patience", "9"]).code, 0);
    let params = std::fs::read_to_string(world.path("order")).unwrap();
    let sent: serde_json::Value = serde_json::from_str(&params).unwrap();
    let module = world.path("m.so");
    let expected = serde_json::json!({
        "module": module, "label": "vault", "serial": "7", "pin_file": "pin", "write_token_objects": true,
        "dry_run": true, "patience_s": 9,
    });
    assert_eq!(sent, expected);
    assert!(!params.contains("1234"));
}

#[test]
fn doctor_process_that_fails_to_start_or_prints_nothing_is_an_error() {
    let world = world("true");
    let usual = ["hsm", "doctor", "--module", "m.so", "--token", "vault", "--pin-file", "pin"];
    let absent = world.tally(&[&usual[..], &["--hsmd", "nowhere"]].concat());
    assert!(absent.code == 2 && absent.stderr.contains("nowhere"), "{}", absent.stderr);
    std::fs::write(world.path("report"), "nonsense").unwrap();
    let silent = doctor(&world, &[]);
    assert!(silent.code == 1 && silent.stderr.contains("no report"), "{}", silent.stderr);
    assert_eq!(world.tally(&["hsm", "doctor", "--module", "m.so"]).code, 2);
}

#[test]
fn hsm_status_exits_with_code_5_if_hsms_cannot_be_queried() {
    let world = TestEnv::with_cluster(Stub::Exits);
    let result = world.client(&["hsm", "status"]);
    assert!(result.code == 5 && result.stdout.matches(" down").count() == 5, "{}", result.stdout);
    let json = world.client(&["hsm", "status", "--json"]).json();
    assert_eq!((&json["well"], json["tokens"].as_array().unwrap().len()), (&false.into(), 5));
}
