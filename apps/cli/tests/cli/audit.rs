use crate::world::{Stub, TestEnv};
use tally_audit::merkle::Frontier;
use tally_audit::{Checkpoint, checkpoint};
use tally_domain::dsse::SigningKey;
use tally_domain::{ClusterId, NodeName};

#[test]
fn invalid_logs_exit_with_code_1_and_a_finding() {
    let world = TestEnv::with_cluster(Stub::Exits);
    std::fs::create_dir_all(world.path("logs/node-1")).unwrap();
    assert_eq!(world.tally(&["audit", "verify", "logs/node-1", "--bundle", "d/policy"]).code, 2);
    std::fs::write(world.path("logs/node-1/checkpoint.txt"), "tally/dev/node/node-1\n0\n\n").unwrap();
    for entries in [vec![], vec![0, 0, 0, 1, 7], vec![0, 0, 0, 9]] {
        std::fs::write(world.path("logs/node-1/entries.bin"), entries).unwrap();
        let verified = world.tally(&["audit", "verify", "logs", "--bundle", "d/policy", "--partial", "--json"]);
        assert_eq!(verified.code, 1, "{}", verified.stdout);
        assert_eq!(verified.json()["verified"], false);
        assert!(verified.json()["findings"][0].as_str().unwrap().contains("node-1"));
    }
}

/// Writes the log of a node that has never started: no entries, and a checkpoint signed by its identity key.
fn empty_log(world: &TestEnv, i: u8) {
    let cluster = ClusterId::parse("dev").unwrap();
    let node = NodeName::parse(&format!("node-{i}")).unwrap();
    let key = SigningKey::ed25519(&[i; 32]);
    let origin = checkpoint::origin(&cluster, &node);
    let end = Checkpoint::from_frontier(&cluster, &node, &Frontier::new());
    let note = end.with_signature(&origin, &key.verifying_key(), &key.sign(&end.unsigned_note()));
    let dir = world.path("logs").join(node.as_str());
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join("checkpoint.txt"), note).unwrap();
    std::fs::write(dir.join("entries.bin"), "").unwrap();
}

#[test]
fn a_node_without_a_log_is_named_unless_the_check_is_partial() {
    let world = TestEnv::with_cluster(Stub::Exits);
    let verify = |more: &[&str]| {
        let args = [&["audit", "verify", "logs", "--bundle", "d/policy"], more].concat();
        world.tally(&args)
    };
    [1, 2, 4, 5].into_iter().for_each(|node| empty_log(&world, node));
    let missing = verify(&[]);
    assert_eq!(missing.code, 1);
    assert!(missing.stdout.contains("log of node-3: the log is missing"), "{}", missing.stdout);
    assert_eq!(verify(&["--partial"]).code, 0);
    empty_log(&world, 3);
    assert_eq!(verify(&[]).code, 0);
    // An unreadable log is reported once, and not also as missing.
    std::fs::write(world.path("logs/node-3/entries.bin"), [0, 0, 0, 9]).unwrap();
    let damaged = verify(&["--json"]);
    let findings = damaged.json()["findings"].as_array().unwrap().clone();
    assert_eq!((damaged.code, findings.len()), (1, 1), "{findings:?}");
}

#[test]
fn a_failed_export_is_a_warning_and_a_conflict_is_a_finding() {
    let world = TestEnv::with_cluster(Stub::Exits);
    let verify = |more: &[&str]| world.tally(&[&["audit", "verify", "logs", "--bundle", "d/policy"], more].concat());
    (1..=5).for_each(|node| empty_log(&world, node));
    std::fs::write(world.path("logs/node-2/export.time"), "1800000000000\n").unwrap();
    let text = verify(&[]).stdout;
    assert!(text.contains("at an unknown time") && text.contains("2027-01-15") && !text.contains("failed"), "{text}");

    assert_ne!(world.tally(&["audit", "export", "--out", "logs", "--profile", "missing.toml"]).code, 0);
    let warned = verify(&["--state", "state"]);
    assert_eq!((warned.code, warned.stdout.matches("the last export failed").count()), (0, 5), "{}", warned.stdout);
    let log = &verify(&["--json"]).json()["logs"][1];
    assert_eq!(log["exported_ms"], 1_800_000_000_000_u64);
    assert!(log["warnings"].to_string().contains("the last export failed"), "{log}");

    std::fs::write(world.path("logs/node-3/conflicting-checkpoint.txt"), "").unwrap();
    for options in [&["--partial"][..], &["--state", "state"]] {
        let failed = verify(options);
        assert!(failed.code == 1 && failed.stdout.contains("node-3/conflicting-checkpoint.txt"), "{}", failed.stdout);
    }
    std::fs::remove_dir_all(world.path("logs/node-1")).unwrap();
    assert_eq!(verify(&["--json"]).json()["findings"].as_array().unwrap().len(), 2, "a conflict hides no finding");
}
