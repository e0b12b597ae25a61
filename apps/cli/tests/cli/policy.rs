use crate::world::{Stub, TestEnv, run_result};
use std::os::unix::fs::PermissionsExt as _;

#[test]
fn invalid_bundle_is_rejected_with_the_error_location() {
    let world = TestEnv::with_cluster(Stub::Exits);
    let policy = world.path("d/policy/policy.cedar");
    let text = std::fs::read_to_string(&policy).unwrap();
    std::fs::write(&policy, text.replace("List::\"vendors\"", "List::\"friends\"")).unwrap();
    let checked = world.tally(&["policy", "check", "d/policy"]);
    assert_eq!(checked.code, 1);
    assert!(checked.stderr.contains("d/policy/policy.cedar:5:"), "{}", checked.stderr);
    assert!(checked.stderr.contains("friends"), "{}", checked.stderr);
}

fn warnings(world: &TestEnv, dir: &str) -> Vec<String> {
    let checked = world.tally(&["policy", "check", dir, "--json"]);
    assert_eq!(checked.code, 0, "{}", checked.stdout);
    let warnings = checked.json()["warnings"].clone();
    serde_json::from_value(warnings).unwrap()
}

#[test]
fn shipped_policies_bound_fees_and_unbounded_fees_cause_a_warning() {
    let world = TestEnv::with_cluster(Stub::Exits);
    let example = tally_checkout::path("policy/examples/payouts");
    for shipped in ["d/policy", example.to_str().unwrap()] {
        assert_eq!(warnings(&world, shipped), [""; 0]);
    }
    let policy = world.path("d/policy/policy.cedar");
    let text = std::fs::read_to_string(&policy).unwrap();
    let bound = "\n       && context.tx.fee.lessThanOrEqual(decimal(\"0.05\"))";
    std::fs::write(&policy, text.replacen(bound, "", 1)).unwrap();
    let [unbounded] = warnings(&world, "d/policy").try_into().unwrap();
    assert!(unbounded.contains("`payouts-small`") && unbounded.contains("context.tx.fee"), "{unbounded}");
    let output = world.tally(&["policy", "check", "d/policy"]);
    assert!(output.code == 0 && output.stdout.contains("warning") && output.stdout.contains("payouts-small"));

    std::fs::write(&policy, "// nothing\n").unwrap();
    std::fs::write(world.path("d/policy/lists/friends.txt"), "# nobody\n").unwrap();
    let [nothing, empty] = warnings(&world, "d/policy").try_into().unwrap();
    assert!(nothing.contains("every request will be denied") && empty.contains("`friends` is empty"));
}

#[test]
fn examples_with_prices_pass_their_cases() {
    let world = TestEnv::new(Stub::Exits);
    for name in ["daily-total", "risk-strict", "risk-lenient"] {
        let dir = tally_checkout::path("policy/examples").join(name);
        let tested = world.tally(&["policy", "test", dir.to_str().unwrap()]);
        assert_eq!(tested.code, 0, "{name}: {}{}", tested.stdout, tested.stderr);
        let [known] = warnings(&world, dir.to_str().unwrap()).try_into().unwrap();
        assert!(known.contains("come from the example bundle"), "{name}: {known}");
    }
}

fn example(world: &TestEnv) {
    let created = world.tally(&["policy", "init", "p"]);
    assert_eq!(created.code, 0, "{}", created.stderr);
}

fn replace(world: &TestEnv, file: &str, from: &str, to: &str) {
    let text = std::fs::read_to_string(world.path(file)).unwrap();
    assert!(text.contains(from), "{file} has no {from}");
    std::fs::write(world.path(file), text.replacen(from, to, 1)).unwrap();
}

/// The key of an admin of the example, whose seeds everyone knows.
fn key_file(world: &TestEnv, name: &str, seed: u8) {
    let path = world.path(name);
    std::fs::write(&path, format!("ed25519:{}\n", format!("{seed:02x}").repeat(32))).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o400)).unwrap();
}

#[test]
fn the_example_is_checked_and_its_cases_pass() {
    let world = TestEnv::new(Stub::Exits);
    example(&world);
    let checked = world.tally(&["policy", "check", "p", "--json"]).json();
    assert_eq!((checked["limits"][0].as_str(), checked["groups"]["risk"].as_u64()), (Some("hot-usdc-day"), Some(2)));
    let [known] = warnings(&world, "p").try_into().unwrap();
    assert!(known.contains("9 approver or admin keys come from the example"), "{known}");
    replace(&world, "p/policy.cedar", "2 of treasury, 1 of risk", "3 of treasury");
    let unmet = warnings(&world, "p").into_iter().find(|w| w.contains("3 of treasury")).unwrap();
    for part in ["`payouts-large`", "`payout-service`", "2 of treasury may approve", "(alice)"] {
        assert!(unmet.contains(part), "{unmet}");
    }
    replace(&world, "p/policy.cedar", "3 of treasury", "2 of treasury, 1 of risk");
    let again = world.tally(&["policy", "init", "p"]);
    assert_eq!(again.code, 2, "{}", again.stderr);

    let tested = world.tally(&["policy", "test", "p"]);
    assert_eq!(tested.code, 0, "{}", tested.stdout);
    assert!(
        tested.stdout.ends_with("34 cases passed; they detect a one-step change to any threshold\n"),
        "{}",
        tested.stdout
    );
    replace(&world, "p/policy.cedar", "decimal(\"1000\")", "decimal(\"1001\")");
    let tested = world.tally(&["policy", "test", "p", "--json"]);
    assert_eq!((tested.code, tested.json()["failed"].as_u64()), (1, Some(1)));
    replace(&world, "p/tests/payouts.case.toml", "amount = \"1001\"", "amount = \"1002\"");
    let tested = world.tally(&["policy", "test", "p", "--json"]).json();
    assert_eq!(tested["unnoticed"][0]["could_be"], "1000");
    replace(&world, "p/tests/payouts.case.toml", "expect = \"permit\"", "expect = \"yes\"");
    let tested = world.tally(&["policy", "check", "p"]);
    assert!(tested.code == 1 && tested.stderr.contains("p/tests/payouts.case.toml:"), "{}", tested.stderr);
}

#[test]
fn bundle_without_test_cases_does_not_pass_and_output_shows_how_to_write_one() {
    let world = TestEnv::new(Stub::Exits);
    example(&world);
    std::fs::remove_dir_all(world.path("p/tests")).unwrap();
    let untried = world.tally(&["policy", "test", "p"]);
    assert_eq!(untried.code, 1, "{}", untried.stdout);
    assert!(untried.stdout.starts_with("there are no test cases"), "{}", untried.stdout);
    // The suggested test case passes against the example policy.
    let (_, output) = untried.stdout.split_once("such as\n").unwrap();
    std::fs::create_dir(world.path("p/tests")).unwrap();
    std::fs::write(world.path("p/tests/shown.case.toml"), output).unwrap();
    let tried = world.tally(&["policy", "test", "p", "--json"]);
    assert_eq!((tried.code, tried.json()["cases"].as_array().map(Vec::len)), (0, Some(1)), "{}", tried.stdout);
}

#[test]
fn admins_sign_one_after_the_other_and_the_next_bundle_follows() {
    let world = TestEnv::new(Stub::Exits);
    example(&world);
    for (name, seed) in [("erin", 16), ("frank", 17), ("stranger", 40)] {
        key_file(&world, name, seed);
    }
    let sign = |args: &[&str]| world.tally(&[&["policy", "sign", "p"], args].concat());
    let dry = sign(&["--dry-run", "--json"]).json();
    assert_eq!((dry["bundle"]["version"].as_u64(), dry["missing"].as_u64()), (Some(1), Some(2)));
    assert_eq!(sign(&[]).code, 2);
    let first = sign(&["--key", "erin", "--out", "1.bundle", "--json"]).json();
    assert_eq!((first["missing"].as_u64(), first["signed_by"][0].as_str()), (Some(1), Some("erin")));
    let digest = first["bundle"]["digest"].clone();
    let stranger = sign(&["--key", "stranger", "--out", "1.bundle"]);
    assert!(
        stranger.code == 2 && stranger.stderr.contains("none of the admins: erin, frank, grace"),
        "{}",
        stranger.stderr
    );
    let second = sign(&["--key", "frank", "--out", "1.bundle", "--json"]).json();
    assert_eq!((second["missing"].as_u64(), &second["bundle"]["digest"]), (Some(0), &digest));

    // The next bundle is a permissive change, under which a test case would fail.
    std::fs::remove_file(world.path("p/tests/payouts.case.toml")).unwrap();
    replace(&world, "p/bundle.toml", "version = 1", "version = 2");
    replace(&world, "p/limits.toml", "count = 20", "count = 30");
    let other = sign(&["--key", "frank", "--out", "1.bundle"]);
    assert!(other.code == 1 && other.stderr.contains("does not match the files in p"), "{}", other.stderr);
    let next = ["--previous", "1.bundle", "--out", "2.bundle", "--key", "erin", "--key", "frank", "--json"];
    let signed = sign(&next).json();
    assert_eq!((signed["missing"].as_u64(), &signed["bundle"]["previous"]), (Some(0), &digest));
    assert_eq!(signed["diff"]["at_once"], false);
    let diff = world.tally(&["policy", "diff", "1.bundle", "2.bundle"]);
    assert!(
        diff.code == 0
            && diff.stdout.contains("  permissive  ")
            && diff.stdout.contains("vendor-hour: the limit is higher"),
        "{}",
        diff.stdout
    );
    let back = world.tally(&["policy", "diff", "2.bundle", "1.bundle", "--json"]).json();
    assert_eq!((back["at_once"].as_bool(), back["changes"][0]["direction"].as_str()), (Some(true), Some("tighter")));

    let output = world.tally(&["policy", "show", "2.bundle", "--previous", "1.bundle"]);
    assert!(
        output.stdout.contains("erin, frank; 2 of 2 needed") && output.stdout.contains("@id(\"payouts-small\")"),
        "{}",
        output.stdout
    );
    assert!(world.tally(&["policy", "show", "2.bundle"]).stdout.contains("not checked"));
    the_native_engine_cannot_be_left(&world);
    replace(&world, "p/bundle.toml", "version = 2", "version = 1000003");
    let gap = sign(&["--previous", "2.bundle", "--dry-run"]);
    assert!(gap.code == 1 && gap.stderr.contains("above version 2, or 1000000 with `edition = 5`"), "{}", gap.stderr);
    let long = sign(&["--days", "31", "--dry-run"]);
    assert!(
        long.code == 1
            && long
                .stderr
                .contains("valid for 31 days; the validity period must be greater than zero and at most 30 days"),
        "{}",
        long.stderr
    );
    let torn = std::fs::read(world.path("2.bundle")).unwrap();
    std::fs::write(world.path("torn.bundle"), &torn[..torn.len() - 1]).unwrap();
    let output = world.tally(&["policy", "show", "torn.bundle"]);
    assert!(
        output.code == 1 && output.stderr.contains("torn.bundle: this is not a signed bundle"),
        "{}",
        output.stderr
    );
}

/// Signs the example as `1.bundle`, and makes the directory `p` a draft of its successor.
fn draft_of_signed_example(world: &TestEnv) {
    key_file(world, "erin", 16);
    assert_eq!(world.tally(&["policy", "sign", "p", "--key", "erin", "--out", "1.bundle"]).code, 0);
    replace(world, "p/bundle.toml", "version = 1", "version = 2");
}

/// Returns the review that `sign` shows once it is told to go on.
fn sign_after_refusal(world: &TestEnv, options: &[&str], finding: &str) -> serde_json::Value {
    let command = ["policy", "sign", "p", "--previous", "1.bundle", "--key", "erin", "--out", "2.bundle"];
    let sign = |more: &[&str]| world.tally(&[&command, options, more].concat());
    let refused = sign(&[]);
    let dry = sign(&["--dry-run"]);
    assert!(refused.code == 1 && refused.stderr.contains(finding), "{}{}", refused.stdout, refused.stderr);
    assert!(dry.code == 0 && dry.stdout.contains(finding), "{}", dry.stdout);
    assert!(!world.path("2.bundle").exists());
    let signed = sign(&["--ignore-review", "--json"]).json();
    std::fs::remove_file(world.path("2.bundle")).unwrap();
    signed["review"].clone()
}

#[test]
fn commands_show_one_review_and_sign_refuses_a_failed_one() {
    let world = TestEnv::new(Stub::Exits);
    example(&world);
    draft_of_signed_example(&world);
    let policy = std::fs::read_to_string(world.path("p/policy.cedar")).unwrap();
    for (action, finding) in [("sign", "FAILED"), ("unfreeze", "nobody can unfreeze")] {
        let forbid = format!("@id(\"stop\") forbid (principal, action == Action::\"{action}\", resource);");
        std::fs::write(world.path("p/policy.cedar"), format!("{policy}{forbid}")).unwrap();
        let review = sign_after_refusal(&world, &[], finding);
        assert_eq!(review["passed"], false);
        assert_eq!(world.tally(&["policy", "check", "p", "--json"]).json()["review"], review);
        assert_eq!(world.tally(&["policy", "diff", "1.bundle", "p", "--json"]).json()["review"], review);
    }
    std::fs::write(world.path("p/policy.cedar"), policy).unwrap();
    std::fs::write(world.path("p/tests/torn.case.toml"), "[[case").unwrap();
    sign_after_refusal(&world, &[], "the test cases cannot be read");
}

#[test]
fn review_refuses_a_split_with_nobody_to_unfreeze_between_its_bundles() {
    let world = TestEnv::new(Stub::Exits);
    example(&world);
    replace(&world, "p/policy.cedar", ", Action::\"unfreeze\"", "");
    let policy = std::fs::read_to_string(world.path("p/policy.cedar")).unwrap();
    let let_unfreeze = |id: &str, principal: &str| {
        let permit = format!("@id(\"{id}\") permit ({principal}, action == Action::\"unfreeze\", resource);");
        std::fs::write(world.path("p/policy.cedar"), format!("{policy}{permit}")).unwrap();
    };
    let_unfreeze("old", "principal in Group::\"operators\"");
    draft_of_signed_example(&world);
    let_unfreeze("new", "principal == Client::\"payout-service\"");
    let review = sign_after_refusal(&world, &["--split", "first.bundle"], "nobody can unfreeze between");
    assert_eq!(review["passed"], true);
}

/// Expects the directory `p` to be the successor of `1.bundle`.
fn the_native_engine_cannot_be_left(world: &TestEnv) {
    let engine = || world.tally(&["policy", "check", "p", "--json"]).json()["ecdsa_engine"].clone();
    assert_eq!(engine(), "native");
    replace(world, "p/bundle.toml", "ecdsa_engine =", "# ecdsa_engine =");
    assert_eq!(engine(), "legacy");
    let signed = world.tally(&["policy", "sign", "p", "--previous", "1.bundle", "--key", "erin", "--out", "back"]);
    assert!(signed.code == 1 && !world.path("back").exists(), "{}", signed.stdout);
    let checked = world.tally(&["policy", "check", "p"]);
    let diff = world.tally(&["policy", "diff", "1.bundle", "p"]);
    for text in [signed.stderr, checked.stdout, diff.stdout] {
        assert!(text.contains("`ecdsa_engine = \"native\"`"), "{text}");
    }
    replace(world, "p/bundle.toml", "# ecdsa_engine =", "ecdsa_engine =");
}

#[test]
fn next_signer_is_shown_who_gains_and_loses_which_rights() {
    let world = TestEnv::new(Stub::Exits);
    example(&world);
    assert_eq!(world.tally(&["policy", "init", "q"]).code, 0);
    replace(&world, "q/limits.toml", "count = 20", "count = 30");
    replace(&world, "q/policy.cedar", "context.tx.item == \"7\"", "context.tx.item == \"8\"");
    replace(&world, "q/groups.toml", "persons = [\"carol\", \"dave\"]", "persons = [\"carol\"]");
    replace(&world, "q/roster.toml", "groups = [\"operators\"]\n\n[[admin]]", "groups = []\n\n[[admin]]");
    let diff = world.tally(&["policy", "diff", "p", "q"]);
    for part in [
        "groups.toml risk: removed from the approver group: dave",
        "operator: the client leaves group operators; may revoke freeze from operator, veto_policy from operator",
        "- count 20 per 1h, list vendors, by to\n      + count 30 per 1h, list vendors, by to",
        "&& context.tx.item == \"8\"",
        "--split first.bundle --out second.bundle",
        "+ forbid (principal == Client::\"operator\", action, resource)",
    ] {
        assert!(diff.stdout.contains(part), "{part}\n{}", diff.stdout);
    }
    let json = world.tally(&["policy", "diff", "p", "q", "--json"]).json();
    let limit = json["changes"].as_array().unwrap().iter().find(|change| change["item"] == "vendor-hour").unwrap();
    assert_eq!(
        (&limit["before"], &limit["direction"]),
        (&"count 20 per 1h, list vendors, by to".into(), &"looser".into())
    );
    assert_eq!(
        (&json["split"]["first"][0]["item"], &json["split"]["stop"][0]["client"]),
        (&"risk".into(), &"operator".into())
    );

    // The suggested rule loads and takes effect immediately.
    let rule = json["split"]["stop"][0]["rule"].as_str().unwrap().to_owned();
    add_rule(&world, &rule);
    assert_eq!(world.tally(&["policy", "init", "r"]).code, 0);
    assert_eq!(world.tally(&["policy", "diff", "r", "p", "--json"]).json()["at_once"], true);

    // The rule is removed together with the client, not in an earlier bundle.
    let roster = std::fs::read_to_string(world.path("r/roster.toml")).unwrap();
    let operator = roster.split("[[").find(|table| table.contains("id = \"operator\"")).unwrap();
    replace(&world, "r/roster.toml", &format!("[[{operator}"), "");
    let json = world.tally(&["policy", "diff", "p", "r", "--json"]).json();
    assert_eq!((&json["at_once"], &json["split"]), (&false.into(), &serde_json::json!({ "first": [], "stop": [] })));
}

#[test]
fn cross_tenant_permit_causes_a_warning_unless_declared() {
    let world = TestEnv::new(Stub::Exits);
    example(&world);
    let cross_tenant_warnings =
        |world: &TestEnv| warnings(world, "p").into_iter().filter(|w| w.contains("several tenants")).count();
    replace(&world, "p/policy.cedar", "when { context.freeze.scope == \"key\" };", ";");
    assert_eq!(cross_tenant_warnings(&world), 0, "all clients are of one tenant");
    replace(&world, "p/roster.toml", "id = \"operator\"\ntenant = \"acme\"", "id = \"operator\"\ntenant = \"other\"");
    assert_eq!(cross_tenant_warnings(&world), 2, "to freeze, and to unfreeze");
    replace(&world, "p/policy.cedar", "resource == Key::\"*\"", "resource");
    assert_eq!(cross_tenant_warnings(&world), 3);
}

/// Appends a rule to the example's.
fn add_rule(world: &TestEnv, rule: &str) {
    let path = world.path("p/policy.cedar");
    let policy = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, format!("{policy}\n{rule}\n")).unwrap();
}

/// Lines of a proof, without their indentation.
fn proof(world: &TestEnv, args: &[&str], code: i32) -> Vec<String> {
    let proven = world.tally(&[&["policy", "check", "p", "--prove"], args].concat());
    assert_eq!(proven.code, code, "{}\n{}", proven.stdout, proven.stderr);
    let (proof, _review) = proven.stdout.split_once("\n  cases ").unwrap();
    proof.lines().map(|line| line.trim().to_owned()).collect()
}

#[test]
fn rules_that_fail_or_never_decide_are_found_by_proof() {
    let world = TestEnv::new(Stub::Exits);
    example(&world);
    let proven = proof(&world, &[], 0);
    assert_eq!(proven, ["proven: none of the 14 rules can fail", "proven: every rule decides some request"]);
    // This rule is subsumed by payouts-small, which requires no approval either.
    let small = std::fs::read_to_string(world.path("p/policy.cedar")).unwrap();
    let small = small.split("@description").nth(1).unwrap().split_once("permit").unwrap().1.split_once(';').unwrap().0;
    add_rule(&world, &format!("@id(\"tiny\") permit {};", small.replace("1000", "10")));
    let [found, _, count] = proof(&world, &[], 0).try_into().unwrap();
    assert!(found.starts_with("never decides") && found.ends_with("tiny"), "{found}");
    assert!(count.starts_with("1 rules never decide"), "{count}");
    let overflow =
        "@id(\"late\") forbid (principal, action, resource) when { context.now.hour * 4611686018427387904 > 3 };";
    add_rule(&world, overflow);
    let found = proof(&world, &[], 1);
    assert!(found.iter().any(|l| l.starts_with("can fail") && l.ends_with("late")), "{found:?}");
    assert!(found.iter().any(|l| l.contains("hour: ")), "{found:?}");
}

#[test]
fn proofs_cover_values_and_state_their_assumption() {
    let world = TestEnv::new(Stub::Exits);
    example(&world);
    std::fs::write(world.path("p/prices.toml"), "currency = 'USD'\nas_of = '2027-01-01'\n").unwrap();
    let rule = |bound: u32| {
        format!(
            "@id(\"up-to-{bound}\") permit (principal, action == Action::\"sign\", resource)\n\
             when {{ context.value.amount.lessThanOrEqual(decimal(\"{bound}\")) }};\n"
        )
    };
    std::fs::write(world.path("p/policy.cedar"), rule(10) + &rule(20)).unwrap();
    std::fs::remove_dir_all(world.path("p/tests")).unwrap();
    let text = world.tally(&["policy", "check", "p", "--prove"]).stdout;
    let redundant: Vec<_> =
        text.lines().filter_map(|line| line.trim().strip_prefix("never decides")).map(str::trim).collect();
    assert_eq!(redundant, ["up-to-10"], "{text}");
    assert!(text.contains("assume that every asset has a price"), "{text}");
}

#[test]
fn permissions_added_by_a_draft_are_shown_with_an_example() {
    let world = TestEnv::new(Stub::Exits);
    example(&world);
    let copied = std::process::Command::new("cp").args(["-r", "p", "old"]).current_dir(world.dir.path()).status();
    assert!(copied.unwrap().success());
    let nothing = "proven: the new rules are no more permissive than the old rules";
    assert!(proof(&world, &["--against", "old"], 0).iter().any(|l| l == nothing));
    // A higher amount without approval. payouts-large permits it too, but requires approval.
    replace(&world, "p/policy.cedar", "decimal(\"1000\")", "decimal(\"1000.0001\")");
    let found = proof(&world, &["--against", "old"], 0);
    assert!(found.iter().any(|l| l.starts_with("permits more") && l.ends_with("payouts-small")), "{found:?}");
    assert!(
        found.iter().any(|l| l.contains("amount: decimal(\"1000.0001\")") && l.contains("asset: \"USDC\"")),
        "{found:?}"
    );
    assert!(found.iter().any(|l| l.ends_with("is in List::\"vendors\"")), "{found:?}");
    // Requiring fewer approvals is a permissive change, and requiring more is not.
    replace(&world, "p/policy.cedar", "decimal(\"1000.0001\")", "decimal(\"1000\")");
    replace(&world, "p/policy.cedar", "2 of treasury, 1 of risk", "3 of treasury, 1 of risk");
    assert!(proof(&world, &["--against", "old"], 0).iter().any(|l| l == nothing));
    replace(&world, "p/policy.cedar", "3 of treasury, 1 of risk", "1 of treasury, 1 of risk");
    let found = proof(&world, &["--against", "old"], 0);
    assert!(found.iter().any(|l| l.starts_with("permits more") && l.ends_with("payouts-large")), "{found:?}");
}

#[test]
fn missing_solver_is_reported_with_install_instructions() {
    let world = TestEnv::new(Stub::Exits);
    example(&world);
    let args = ["policy", "check", "p", "--prove"];
    let missing = run_result(world.command(&args).env("CVC5", "/nowhere/cvc5").output().unwrap());
    assert!(missing.code == 2 && missing.stderr.contains("apt-get install cvc5"), "{}", missing.stderr);
    let silent = run_result(world.command(&args).env("CVC5", "/bin/true").output().unwrap());
    assert!(silent.code == 1 && silent.stderr.contains("cvc5 returned no result"), "{}", silent.stderr);
}

#[test]
fn init_quotes_the_directory_only_in_text_output() {
    let world = TestEnv::new(Stub::Exits);
    assert_eq!(world.tally(&["policy", "init", "my policy", "--json"]).json()["dir"], "my policy");
    assert!(world.tally(&["policy", "init", "my draft"]).stdout.contains("tally policy check 'my draft'"));
}

#[test]
fn prices_are_shown_with_the_limits_that_depend_on_them() {
    let example = tally_checkout::path("policy/examples/daily-total");
    let shown = TestEnv::with_cluster(Stub::Exits).tally(&["policy", "show", example.to_str().unwrap()]).stdout;
    assert!(shown.contains("ETH = \"3_000\""), "{shown}");
}

/// Gives the development cluster's admins only passkeys, which must sign at two of three consoles.
fn use_only_passkeys(world: &TestEnv) {
    use base64::Engine as _;
    let encode = |bytes: &[u8]| base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(bytes);

    let roster = std::fs::read_to_string(world.path("d/policy/roster.toml")).unwrap();
    let other_tables: Vec<_> = roster.split("\n[[").filter(|table| !table.starts_with("admin]]")).collect();
    let mut roster = other_tables.join("\n[[") + "\n";
    let mut groups = std::fs::read_to_string(world.path("d/policy/groups.toml")).unwrap_or_default();
    let mut console = "rp_id = \"tally.example\"\npages_needed = 2\n[pages]\n".to_owned();
    console.extend([1, 4, 5].map(|n| format!("node-{n} = \"https://node-{n}.tally.example\"\n")));
    for (name, seed) in [("yan", 101), ("zoe", 102)] {
        let key = tally_domain::dsse::SigningKey::ed25519(&[seed; 32]).verifying_key();
        let key = encode(tally_domain::passkey::CredentialKey::from(key).spki());
        let id = encode(&[seed]);
        roster += &format!("[[admin]]\nname = '{name}'\nkeys = []\n");
        groups += &format!("\n[[person]]\nname = '{name}'\nkeys = []\n");
        console += &format!(
            "[[passkey]]\nperson = '{name}'\nadmin = true\nlabel = 'phone'\nsynced = true\nid = '{id}'\nkey = '{key}'\n"
        );
    }

    for (file, text) in [("roster.toml", roster), ("groups.toml", groups), ("console.toml", console)] {
        std::fs::write(world.path("d/policy").join(file), text).unwrap();
    }
}

#[test]
fn commands_warn_of_the_last_spare_console_and_refuse_to_lock_the_admins_out() {
    let world = TestEnv::with_cluster(Stub::Exits);
    use_only_passkeys(&world);
    let assert_refused = |args: &[&str], code| {
        let refused = world.tally(&[&["policy"], args].concat());
        assert!(refused.code == code && refused.stderr.contains("lock the admins out"), "{args:?}: {}", refused.stderr);
    };

    let removed = world.tally(&["policy", "nodes", "d/policy", "--remove", "node-5", "--dry-run"]);
    assert!(removed.code == 0 && removed.stdout.contains("the loss of one console"), "{}", removed.stderr);

    replace(&world, "d/policy/console.toml", "node-4 =", "node-8 =");
    assert!(warnings(&world, "d/policy").concat().contains("the loss of one console"));
    assert_refused(&["nodes", "d/policy", "--remove", "node-5"], 2);

    replace(&world, "d/policy/console.toml", "node-5 =", "node-9 =");
    assert_refused(&["check", "d/policy"], 1);
    assert_refused(&["enrol", "d/policy", "--admins-needed", "1"], 2);
    assert_refused(&["sign", "d/policy", "--ignore-review", "--key", "erin", "--out", "next.bundle"], 1);
}
