//! PANs in the wrong place: no error echoes one, and nothing that contains one is signed or stored.

use crate::world::{RunResult, Stub, TestEnv, run_result};
use std::fs::File;

const CARD: &str = "4111111111111111";

/// With a card on standard input.
fn with_card(world: &TestEnv, args: &[&str]) -> RunResult {
    std::fs::write(world.path("pan"), "4242424242424242\n").unwrap();
    let mut command = world.command(args);
    command.env("TALLY_PROFILE", "d/client/profile.toml").stdin(File::open(world.path("pan")).unwrap());
    run_result(command.output().unwrap())
}

fn assert_no_pan(result: &RunResult, args: &[&str]) {
    let text = format!("{}{}", result.stdout, result.stderr);
    for part in ["411111", "4111 1111", "4111-1111", "1111 1111", "4242"] {
        assert!(!text.contains(part), "{args:?}: {text}");
    }
}

#[test]
fn errors_never_echo_a_possible_card_number() {
    let world = TestEnv::with_cluster(Stub::Exits);
    for args in [
        vec!["token", "tokenize", CARD],
        vec!["token", "create", CARD],
        vec!["token", "create", "4111-1111-1111-1112", "--domain", "cards"],
        vec!["token", "create", "--domain", "4111 1111 1111 1111"],
        vec!["token", "create", "--domain", "cards", "--subject", "4111 1111 1111 1112"],
        vec!["token", "create", "--domain", "cards", "--request-id", CARD],
        vec!["token", CARD],
        vec![CARD, "show"],
        vec!["token", "delete", "4111 1111 1111 1111", "--domain", "cards"],
        vec!["domain", "create", "cards", "--format", CARD],
        vec!["domain", "create", "cards", "--life", CARD],
        vec!["sign", "hot", "--evm-tx", CARD],
        vec!["token", "import", CARD, "--domain", "cards", "--out", "o", "--rejects", "r"],
    ] {
        for json in [false, true] {
            let args: Vec<&str> = args.iter().copied().chain(json.then_some("--json")).collect();
            let result = with_card(&world, &args);
            assert_eq!(result.code, 2, "{args:?}: {} {}", result.stdout, result.stderr);
            assert_no_pan(&result, &args);
            assert_eq!(result.stdout.is_empty(), !json, "{args:?}: {}", result.stdout);
            let is_named = args[1] == "tokenize" || format!("{}{}", result.stdout, result.stderr).contains("[PAN]");
            assert!(is_named, "{args:?}: {}", result.stderr);
        }
    }
    let stderr = world.tally(&["token", "create", CARD]).stderr;
    assert!(stderr.contains("Pass card numbers on standard input"), "{stderr}");
    // A number that is too short to be a PAN is not redacted.
    assert!(world.tally(&["token", "show", "12345678901", "extra"]).stderr.contains("extra"));
}

#[test]
fn no_text_with_a_card_number_is_signed() {
    let world = TestEnv::with_cluster(Stub::Exits);
    for (args, field) in [
        (vec!["token", "create", "--domain", "cards", "--note", "card 4111 1111 1111 1111"], "note"),
        (vec!["token", "create", "--domain", CARD], "key"),
        (vec!["token", "create", "--domain", "cards", "--subject", CARD], "subject"),
        (vec!["token", "search", "--domain", "cards", "--subject", CARD], "subject"),
        (vec!["token", "delete", "--domain", "cards", "--subject", CARD], "subject"),
        (vec!["token", "reveal", CARD, "--domain", "cards", "--purpose", "refund"], "token"),
        (vec!["token", "reveal", "tok_a", "--domain", "cards", "--purpose", CARD], "purpose"),
        (vec!["token", "show", CARD, "--domain", "cards"], "token"),
        (vec!["token", "suspend", CARD, "--domain", "cards"], "token"),
        (vec!["token", "delete", CARD, "--domain", "cards"], "token"),
        (vec!["domain", "create", CARD, "--home", "node-1"], "key"),
        (vec!["domain", "suspend", "cards", "--note", CARD], "note"),
        (vec!["freeze", "--key", "hot", "--note", CARD], "note"),
        (vec!["wrap", "generate", "vault", "--context", "card=4111111111111111", "--out", "o"], "context"),
    ] {
        let result = with_card(&world, &args);
        assert_eq!(result.code, 2, "{args:?}: {}", result.stderr);
        assert!(result.stderr.contains(&format!("`{field}`")), "{args:?}: {}", result.stderr);
        assert_no_pan(&result, &args);
        assert!(!world.path("d/client/intents").exists(), "{args:?}");
    }
    // Numeric card tokens, and long numbers that belong to no card brand, are not treated as PANs.
    for args in [
        ["token", "show", "9000000000000000001", "--domain", "cards"],
        ["token", "show", "tok_4111111111111112", "--domain", "cards"],
    ] {
        assert_eq!(with_card(&world, &args).code, 5, "{args:?}");
    }
}

#[test]
fn a_dry_run_says_that_the_domain_was_not_checked_where_no_node_answers() {
    let world = TestEnv::with_cluster(Stub::Exits);
    std::fs::write(world.path("cards.csv"), format!("pan,subject\n{CARD},c-1\n")).unwrap();
    let args = ["token", "import", "cards.csv", "--domain", "cards", "--dry-run"];
    for result in [world.client(&args), world.tally(&args)] {
        assert_eq!(result.code, 0, "{}", result.stderr);
        assert!(result.stdout.contains("cards was not checked: "), "{}", result.stdout);
        assert_no_pan(&result, &args);
    }
}

#[test]
fn import_help_says_which_arguments_only_a_dry_run_may_omit() {
    let help = TestEnv::new(Stub::Exits).tally(&["token", "import", "--help"]).stdout;
    let words = help.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase();
    assert_eq!(words.matches("needed without --dry-run").count(), 3, "{help}");
}
