//! The salts of commitments. No node runs, so each request that is sent stays pending, with exit code 5.

use crate::world::{RunResult, Stub, TestEnv, run_result};
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use tally_client::{Profile, SignedIntent};
use tally_domain::RequestId;

const CARD: &str = "4242424242424242";
const ID: RequestId = RequestId([0xab; 16]);
const INTENTS: &str = "d/client/intents";

fn run(world: &TestEnv, line: &str, input: &str) -> RunResult {
    fs::write(world.path("input"), input).unwrap();
    let mut command = world.command(&line.split(' ').collect::<Vec<_>>());
    command.env("TALLY_PROFILE", "d/client/profile.toml").stdin(File::open(world.path("input")).unwrap());
    run_result(command.arg("--json").output().unwrap())
}

fn salts(world: &TestEnv) -> Vec<PathBuf> {
    let paths = fs::read_dir(world.path(INTENTS)).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "salt")).collect()
}

fn profile(world: &TestEnv) -> Profile {
    Profile::load(&world.path("d/client/profile.toml")).unwrap()
}

#[test]
fn the_intent_key_and_the_request_id_do_not_determine_a_commitment() {
    let world = TestEnv::with_cluster(Stub::Exits);
    for command in ["token create --domain cards", "token search --domain cards", "wrap wrap vault --in -"] {
        let content = || {
            assert_eq!(run(&world, &format!("{command} --request-id {ID}"), CARD).code, 5, "{command}");
            let stored = fs::read(world.path(&format!("{INTENTS}/{ID}"))).unwrap();
            fs::remove_dir_all(world.path(INTENTS)).unwrap();
            SignedIntent::from_bytes(&stored, &profile(&world)).unwrap().intent().content.clone()
        };
        assert_ne!(content(), content(), "{command}");
    }
}

#[test]
fn a_pending_request_keeps_its_salt_until_it_expires() {
    let world = TestEnv::with_cluster(Stub::Exits);
    let line = format!("token create --domain cards --expiry 2040-04 --request-id {ID}");
    assert_eq!(run(&world, &line, CARD).json()["can_be_sent_again"], true);
    assert_eq!(run(&world, &line, "5555555555554444").json()["reason"], "REQUEST_ID_CONFLICT");
    assert_eq!(run(&world, &line, CARD).json()["request_id"], ID.to_string());
    let salt = salts(&world).remove(0);
    assert_eq!(salt.metadata().unwrap().permissions().mode() & 0o777, 0o600);

    fs::rename(&salt, salt.with_file_name(format!("{ID}.1000.salt"))).unwrap();
    assert_eq!(run(&world, &line.replace("cards", "other"), CARD).json()["reason"], "REQUEST_ID_CONFLICT");
    assert!(salts(&world).is_empty());
    let again = run(&world, &line, CARD);
    assert_eq!(again.code, 5);
    assert_ne!(again.json()["request_id"], ID.to_string());
    assert!(again.stderr.contains("may have left another token"), "{}", again.stderr);
}

#[test]
fn the_salt_of_a_cvv_is_never_stored() {
    let world = TestEnv::with_cluster(Stub::Exits);
    let line = "token create --domain cards --details";
    let card = format!(r#"{{"number": "{CARD}", "cvv": "737"}}"#);
    assert_eq!(run(&world, line, &card).json()["can_be_sent_again"], false);
    assert_eq!(run(&world, &format!("{line} --request-id {ID}"), &card).code, 2);
    let update = "token update tok_abcdefghijkl --domain cards --revision 0 --details";
    assert_eq!(run(&world, update, r#"{"cvv": "737"}"#).code, 5);
    assert_eq!(run(&world, &format!("{update} --request-id {ID}"), r#"{"cvv": "737"}"#).code, 2);
    assert!(salts(&world).is_empty());
}
