//! Repeated and interrupted runs of `tally node init`, `tally admin init` and `tally client init`.

use crate::world::{Stub, TestEnv};
use serde_json::Value;
use std::fs::{read_to_string, remove_file, write};

const NODE: &str = "node init node-1 --cluster prod --tenant acme --name node-1 --address node-1.example:7101 \
     --module m.so --serial 1 --pin-file pin --tallyd tallyd";
const ADMIN: &str = "admin init alice --cluster prod --tenant acme --name alice";
const CLIENT: &str = "client init ops --cluster prod --tenant acme --id ops";

fn run(world: &TestEnv, line: &str) -> Value {
    let result = world.tally(&line.split_whitespace().chain(["--json"]).collect::<Vec<_>>());
    assert_eq!(result.code, 0, "{line}: {}{}", result.stdout, result.stderr);
    result.json()
}

fn assert_refused(world: &TestEnv, line: &str, phrase: &str) {
    let result = world.tally(&line.split_whitespace().collect::<Vec<_>>());
    assert!(result.code == 2 && result.stderr.contains(phrase), "{line}: {} {}", result.code, result.stderr);
}

#[test]
fn a_repeated_init_changes_nothing_and_an_interrupted_one_keeps_its_keys() {
    let world = TestEnv::new(Stub::Exits);
    for (line, written_last) in [
        (NODE, ["node-1/card.toml", "node-1/node.csr"]),
        (ADMIN, ["alice/card.toml", "alice/profile.toml"]),
        (CLIENT, ["ops/card.toml", "ops/profile.toml"]),
    ] {
        let first = run(&world, line);
        assert_eq!(first["changed"], true);
        let card = read_to_string(world.path(written_last[0])).unwrap();
        assert_eq!(run(&world, line)["changed"], false);
        assert_eq!(read_to_string(world.path(written_last[0])).unwrap(), card);
        // Release 0.4.0 accepts only `cluster` and one entry.
        assert_eq!(toml::from_str::<toml::Table>(&card).unwrap().len(), 2);

        written_last.iter().for_each(|file| remove_file(world.path(file)).unwrap());
        assert_eq!(run(&world, line), first);
    }
}

#[test]
fn a_different_option_is_refused_by_name() {
    let world = TestEnv::new(Stub::Exits);
    for line in [NODE, ADMIN, CLIENT] {
        run(&world, line);
        assert_refused(&world, &line.replace("prod", "test"), "different --cluster,");
        assert_refused(&world, &line.replace("acme", "globex"), "different --tenant,");
    }
    for (line, option) in [
        (NODE.replace(".example", ".test"), "--address"),
        (NODE.replace("m.so", "n.so"), "--module"),
        (format!("{NODE} --witness"), "--witness"),
        (format!("{NODE} --data-dir elsewhere"), "--data-dir"),
        (ADMIN.replace("--name alice", "--name bob"), "--name"),
        (format!("{CLIENT} --scheme p256"), "--scheme"),
        (format!("{CLIENT} --endpoint node-1.example:7101"), "--endpoint"),
    ] {
        assert_refused(&world, &line, &format!("different {option},"));
    }
}

#[test]
fn init_of_a_joined_and_sealed_node_needs_no_key_and_cannot_allow_a_new_store() {
    let world = TestEnv::new(Stub::Exits);
    run(&world, NODE);
    let file = world.path("node-1/node.toml");
    let config = read_to_string(&file).unwrap() + "\n[policy]\npinned = \"sha256:00\"\n";
    write(&file, &config).unwrap();
    remove_file(world.path("node-1/node.key")).unwrap();
    // Only `tallyd` can allow a new store.
    remove_file(world.path("tallyd")).unwrap();

    assert_eq!(run(&world, NODE)["changed"], false);
    remove_file(world.path("node-1/card.toml")).unwrap();
    assert_refused(&world, NODE, "has joined a cluster");
    assert_eq!(read_to_string(&file).unwrap(), config);
    assert!(!world.path("node-1/node.key").exists());
    remove_file(&file).unwrap();
    assert_refused(&world, NODE, "never overwritten");
}

#[test]
fn without_a_terminal_a_missing_pin_file_is_named() {
    assert_refused(&TestEnv::new(Stub::Exits), &NODE.replace("--pin-file pin", ""), "node-1/pin");
}
