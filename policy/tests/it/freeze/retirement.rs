//! Who may retire and destroy keys, and that older bundles neither gain that power nor stop loading.

use crate::common::bundle::*;
use tally_domain::key::end::{KeyFacts, KeyRetirement, KeyShape};
use tally_domain::{KeySpec, Purpose, Scheme, Threshold};
use tally_policy::{Decision, Files, PolicyAction};
use tally_policy_tools::Case;

const RETIRE: &str = r#"@id("retire")
permit (principal == Client::"operator", action == Action::"retire_key", resource) when { context.key.purpose == "message" };
"#;

fn second_edition(policy: &str) -> Files {
    let mut files = example_with("policy.cedar", policy);
    files.insert("bundle.toml".into(), "version = 1\nedition = 2\n".into());
    files
}

fn decide(files: &Files, end: KeyRetirement) -> Decision {
    let spec = KeySpec { scheme: Scheme::Ed25519, purpose: Purpose::Message, threshold: Threshold::new(2, 3).unwrap() };
    let facts = KeyFacts { shape: KeyShape::Threshold(spec), public_key: vec![1; 32], evm_address: None };
    decide_action(&bundle(files), "operator", "hot", PolicyAction::RetireKey(end, &facts), EVENING)
}

#[test]
fn retirement_and_destruction_need_an_explicit_rule_and_edition_2() {
    assert_eq!(decide(&second_edition(RETIRE), KeyRetirement::Retire), permit("retire"));
    denied(decide(&second_edition(RETIRE), KeyRetirement::Destroy));
    denied(decide(&example(), KeyRetirement::Retire));
    load_error(&second_edition("@id(\"all\") permit (principal == Client::\"operator\", action, resource);"));
    assert!(policy_error(RETIRE).contains("write `edition = 2`"));
    assert!(load_error(&second_edition(&RETIRE.replace("message", "mesage"))).to_string().contains("mesage"));
}

#[test]
fn a_forbid_that_lists_all_other_actions_still_loads_and_denies() {
    let others = "sign sign_allowance sign_typed_data sign_payment sign_opaque sign_raw create_key generate_data_key \
         wrap unwrap rewrap create_kek change_kek freeze unfreeze veto_policy";
    let others: Vec<_> = others.split(' ').map(|name| format!("Action::\"{name}\"")).collect();
    let forbid = format!(
        "@id(\"long\") forbid (principal, action, resource is Key) unless {{ action in [{}] }} when {{ \
         context.message.bytes > 9 }};",
        others.join(", ")
    );
    bundle(&example_with("policy.cedar", &forbid));
    policy_error(&forbid.replace("Action::\"wrap\", ", ""));
    assert_eq!(denied(decide(&second_edition(&(forbid + RETIRE)), KeyRetirement::Retire)).errors.len(), 1);
}

#[test]
fn cases_can_test_retirement_and_destruction() {
    let case = |step, purpose| {
        format!(
            "[[case]]\nname = \"{step} {purpose}\"\nclient = \"operator\"\nkey = \"jwt\"\nat = 2026-11-21T12:00:00Z\nexpect = \"permit\"\n\
             {step} = {{ backing = \"hsm\", scheme = \"ed25519\", purpose = \"{purpose}\", home = \"node-1\" }}\n"
        )
    };
    let mut files = second_edition(RETIRE);
    files.retain(|path, _| !path.starts_with("tests/"));
    let cases = [case("retire_key", "message"), case("retire_key", "raw"), case("destroy_key", "message")];
    files.insert("tests/ends.case.toml".into(), cases.concat().into());
    let bundle = bundle(&files);
    let passed: Vec<_> =
        Case::load_all(&bundle, &files).unwrap().iter().map(|case| case.run(&bundle).mismatch.is_none()).collect();
    assert_eq!(passed, [true, false, false]);
}
