//! `console.toml`: loading, what a passkey may sign, and how changes are classified. Also covers form-based edits.

use crate::common::bundle::*;
use crate::common::treasury::*;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::approval::{APPROVAL_TYPE, Verdict};
use tally_domain::cancel::{CANCELLATION_TYPE, Cancellation};
use tally_domain::dsse::{Envelope, Signature, content_digest};
use tally_domain::passkey::{Assertion, Passkey, PasskeySignature, RelyingParty};
use tally_domain::*;
use tally_policy::{
    Bundle, Direction, EnrolledPasskey, InvalidApproval, Screen, changes, check_approval, lookalike_key,
};
use tally_policy_tools::Edit;

pub const CONSOLE_URLS: [&str; 2] = ["https://one.tally.example", "https://two.tally.example:8443"];

pub fn enrolled(user: &str, seed: u8) -> EnrolledPasskey {
    let party = Arc::new(RelyingParty { id: String::new(), consoles: Default::default(), consoles_needed: 1 });
    let passkey = Passkey {
        id: vec![seed],
        key: key(seed).verifying_key().into(),
        synced: false,
        relying_party: party,
        rules: Default::default(),
    };
    EnrolledPasskey { user: user.parse().unwrap(), admin: false, label: "phone".into(), passkey }
}

/// The example with two consoles. Bob has passkey 101. Zoe, who is an admin and operates the client, has passkey 102.
pub fn files() -> Files {
    let mut files = treasury();
    let nodes = bundle(&files).roster().nodes.iter().map(|node| node.name.clone()).collect::<Vec<_>>();
    let console = format!(
        "rp_id = \"tally.example\"\npages_needed = 2\n[pages]\n{} = \"{}\"\n{} = \"{}\"\n\n\
         [[view]]\ngroup = \"treasury\"\ntenants = [\"acme\"]\nkeys = [\"hot\"]\n\n{}\n{}",
        nodes[0],
        CONSOLE_URLS[0],
        nodes[1],
        CONSOLE_URLS[1],
        enrolled("bob", 101).entry(),
        EnrolledPasskey { admin: true, ..enrolled("zoe", 102) }.entry()
    );
    files.insert("console.toml".into(), console.into());
    files.insert("bundle.toml".into(), "version = 1\nedition = 2\n".into());
    files
        .get_mut("groups.toml")
        .unwrap()
        .extend(b"\n[[person]]\nname = \"zoe\"\nkeys = []\nclients = [\"payout-service\"]\n");
    files.get_mut("roster.toml").unwrap().extend(b"\n[[admin]]\nname = \"zoe\"\nkeys = []\n");
    files
}

fn edited(path: &str, from: &str, to: &str) -> Files {
    let mut files = files();
    change(&mut files, path, from, to);
    files
}

pub fn passkey_signature(seed: u8, digest: Digest, urls: &[&str]) -> Signature {
    let assertions = urls.iter().map(|url| Assertion::simulated(&key(seed), "tally.example", url, digest.as_bytes()));
    let signature = PasskeySignature { assertions: assertions.collect(), batch: Vec::new() }.encode_to_vec();
    Signature { key_id: enrolled("any", seed).passkey.to_string(), signature }
}

fn passkey_envelope(seed: u8, payload_type: &str, payload: Vec<u8>, urls: &[&str]) -> Envelope {
    let unsigned = Envelope { payload, payload_type: payload_type.into(), signatures: Vec::new() };
    Envelope { signatures: vec![passkey_signature(seed, content_digest(&unsigned), urls)], ..unsigned }
}

#[test]
fn passkey_approval_survives_a_new_bundle_only_under_its_passkey_rules() {
    let fixture = |version: u64, pages: &str| {
        let mut files = edited("console.toml", "pages_needed = 2", pages);
        files.insert("bundle.toml".into(), format!("version = {version}\nedition = 3\n").into());
        ApprovalFixture::with(&files, payout(50_000_000_000))
    };
    let body = fixture(1, "pages_needed = 1").approval("bob", Verdict::Approve).to_bytes();
    let envelope = passkey_envelope(101, APPROVAL_TYPE, body, &CONSOLE_URLS[..1]);
    let counts = |new: ApprovalFixture| check_approval(&new.bundle, &new.subject(), &envelope, EVENING).is_ok();
    assert!(counts(fixture(2, "pages_needed = 1")) && !counts(fixture(2, "pages_needed = 2")));
}

#[test]
fn passkey_approval_needs_two_consoles_and_rejection_needs_one() {
    let fixture = ApprovalFixture::with(&files(), payout(50_000_000_000));
    let check = |user, seed, verdict, reason, urls| {
        let envelope =
            passkey_envelope(seed, APPROVAL_TYPE, fixture.approval(user, verdict).to_bytes_with_reason(reason), urls);
        check_approval(&fixture.bundle, &fixture.subject(), &envelope, EVENING).is_ok()
    };
    assert!(check("bob", 101, Verdict::Approve, "", &CONSOLE_URLS));
    assert!(!check("bob", 101, Verdict::Approve, "", &CONSOLE_URLS[..1]));
    assert!(!check("bob", 101, Verdict::Approve, "only a rejection says why", &CONSOLE_URLS));
    assert!(!check("carol", 101, Verdict::Approve, "", &CONSOLE_URLS));
    assert!(check("bob", 101, Verdict::Reject, "wrong invoice", &CONSOLE_URLS[1..]));
    assert!(!check("bob", 101, Verdict::Reject, "two\nlines", &CONSOLE_URLS));
    let by_file = fixture.approval("bob", Verdict::Approve).sign(&key(BOB));
    assert!(check_approval(&fixture.bundle, &fixture.subject(), &by_file, EVENING).is_ok());

    let first = ApprovalFixture::with(&changed("bundle.toml", "edition = 2", ""), payout(50_000_000_000));
    let why = key(BOB).seal(APPROVAL_TYPE, first.approval("bob", Verdict::Reject).to_bytes_with_reason("no"));
    assert_eq!(check_approval(&first.bundle, &first.subject(), &why, EVENING), Err(InvalidApproval::Reason));
}

#[test]
fn admin_counts_after_the_passkey_signs_at_two_consoles() {
    let active = bundle(&files());
    let mut next = signed(&files(), None, &[]);
    let mut by = |seed, urls| {
        next.attach(passkey_signature(seed, next.digest(), urls));
        next.signers(active.admins()).map(Vec::from_iter).ok()
    };
    assert_eq!(by(102, &CONSOLE_URLS[..1]), Some(vec![]));
    assert_eq!(by(102, &CONSOLE_URLS), Some(vec!["zoe".to_owned()]));
    assert_eq!(by(101, &CONSOLE_URLS), None, "bob's passkey is not for bundles");
}

/// Whether the client accepts an intent that a passkey has signed at these consoles.
fn accepts_intent(bundle: &Bundle, seed: u8, action: Action, urls: &[&str]) -> bool {
    let client = bundle.roster().client(&"payout-service".parse().unwrap()).unwrap();
    let intent = Intent {
        request_id: RequestId([1; 16]),
        tenant: client.tenant.clone(),
        client: client.id.clone(),
        action,
        key: KeyName::parse("hot").unwrap(),
        path: DerivationPath::default(),
        kind: ContentKind::FreezeSpec,
        chain: String::new(),
        content: vec![1],
        detached: None,
        purpose: Purpose::Message,
        not_before: EVENING,
        expires_at: EVENING,
        min_bundle_version: 0,
        note: String::new(),
        cluster: bundle.roster().cluster.clone(),
        statements: Vec::new(),
    };
    client.verify_intent(&passkey_envelope(seed, intent::PAYLOAD_TYPE, intent.to_bytes(), urls)).is_ok()
}

#[test]
fn operator_can_unfreeze_only_under_edition_three_and_at_enough_consoles() {
    let second = bundle(&files());
    let third = bundle(&edited("bundle.toml", "edition = 2", "edition = 3"));
    assert!(accepts_intent(&third, 102, Action::Unfreeze, &CONSOLE_URLS));
    assert!(!accepts_intent(&second, 102, Action::Unfreeze, &CONSOLE_URLS));
    assert!(!accepts_intent(&third, 102, Action::Unfreeze, &CONSOLE_URLS[..1]));
    assert!(!accepts_intent(&third, 102, Action::Unfreeze, &[CONSOLE_URLS[0]; 2]));
    assert!(!accepts_intent(&third, 101, Action::Unfreeze, &CONSOLE_URLS), "bob does not operate the client");
    assert!(accepts_intent(&third, 102, Action::Freeze, &CONSOLE_URLS[..1]));
    for action in [Action::Sign, Action::CreateKey, Action::DestroyKey, Action::Reveal] {
        assert!(!accepts_intent(&third, 102, action, &CONSOLE_URLS), "{action:?}");
    }
}

#[test]
fn operator_can_take_only_stop_actions_on_behalf_of_the_client() {
    let bundle = bundle(&files());
    let client = bundle.roster().client(&"payout-service".parse().unwrap()).unwrap();
    let cluster = bundle.roster().cluster.clone();
    let tenant = client.tenant.clone();
    let key = KeyName::parse("hot").unwrap();
    let verifies = |seed, action| accepts_intent(&bundle, seed, action, &CONSOLE_URLS[..1]);
    assert!(verifies(102, Action::Freeze) && verifies(102, Action::VetoPolicy));
    assert!(!verifies(102, Action::Sign) && !verifies(102, Action::Unfreeze) && !verifies(101, Action::Freeze));
    let request_id = RequestId([1; 16]);
    let intent_digest = Digest([2; 32]);
    let body = Cancellation {
        cluster: cluster.clone(),
        tenant: tenant.clone(),
        client: client.id.clone(),
        request_id,
        intent_digest,
        key: key.clone(),
        action: Action::Sign,
    };
    let cancels = |seed| {
        client
            .verify_cancellation(&passkey_envelope(seed, CANCELLATION_TYPE, body.to_bytes(), &CONSOLE_URLS[..1]))
            .is_ok()
    };
    assert!(cancels(102) && !cancels(101));
}

#[test]
fn console_configuration_errors_are_reported() {
    let twice = format!("{}\n[[passkey]]", enrolled("carol", 101).entry());
    let also_a_file = format!("{}\n[[passkey]]", enrolled("carol", BOB).entry());
    for (path, from, to, expected) in [
        ("bundle.toml", "edition = 2", "", "edition 2"),
        ("console.toml", "\"tally.example\"", "\"10.0.0.1\"", "rp_id"),
        ("console.toml", "https://one", "http://one", "localhost only"),
        ("console.toml", "one.tally.example", "onetally.example", "below `rp_id`"),
        ("console.toml", "one.tally.example", "one.tally.example/", "no `/`"),
        ("console.toml", "8443", "443", "unless it is 443"),
        ("console.toml", "two.tally.example:8443", "one.tally.example", "console URL"),
        ("console.toml", "pages_needed = 2", "pages_needed = 3", "at most the number of console URLs"),
        ("console.toml", "\"bob\"", "\"nobody\"", "approvers are defined in groups.toml"),
        ("console.toml", "[[passkey]]", &twice, "public key"),
        ("console.toml", "[[passkey]]", &also_a_file, "public key"),
        ("console.toml", "admin = true", "", "`zoe` has no keys"),
        ("console.toml", "\"treasury\"", "\"nobody\"", "approver group"),
        ("console.toml", "tenants = [\"acme\"]", "", "needs `tenants`"),
        ("roster.toml", "name = \"zoe\"", "name = \"zed\"", "admins are defined in roster.toml"),
    ] {
        let error = load_error(&edited(path, from, to)).to_string();
        assert!(error.contains(expected), "{to}: {error}");
    }
    let mut bound = edited("groups.toml", "name = \"treasury\"", "name = \"treasury\"\npasskeys = \"device-bound\"");
    bundle(&bound);
    change(&mut bound, "console.toml", "synced = false", "synced = true");
    assert!(load_error(&bound).to_string().contains("device-bound"));
}

#[test]
fn a_view_shows_its_tenants_keys_to_its_group() {
    let bundle = bundle(&files());
    let [bob, zoe] = ["bob", "zoe"].map(|name| bundle.user_access(&name.parse().unwrap()));
    let views = |access: &tally_policy::UserAccess, tenant: &str, key: &str| {
        access.views(&tenant.parse().unwrap(), &key.parse().unwrap())
    };
    assert!(
        views(&bob, "acme", "hot")
            && !views(&bob, "acme", "bank")
            && !views(&bob, "other", "hot")
            && !views(&zoe, "acme", "hot")
    );
    assert!(
        !bob.can_open(Screen::Rules)
            && !bob.can_open(Screen::Nodes)
            && zoe.can_open(Screen::Rules)
            && zoe.can_open(Screen::Nodes)
    );
}

fn directions(after: &Files) -> Vec<Direction> {
    changes(&bundle(&files()), &bundle(after)).iter().map(|change| change.direction).collect()
}

#[test]
fn granting_a_right_is_time_locked_and_revoking_is_immediate() {
    use Direction::{Permissive, Restrictive};
    for (from, to, expected) in [
        ("\"phone\"", "\"old phone\"", &[][..]),
        ("pages_needed = 2", "pages_needed = 1", &[Permissive]),
        ("8443", "8444", &[Restrictive, Permissive]),
        ("synced = false", "synced = true", &[Restrictive, Permissive]),
        ("keys = [\"hot\"]", "", &[Restrictive, Permissive]),
    ] {
        assert_eq!(directions(&edited("console.toml", from, to)), expected, "{to}");
    }
    let new = enrolled("yan", 103);
    let with_yan = Edit::Enrol { entry: new.entry(), groups: ["treasury".into()].into() }.apply(files()).unwrap();
    assert_eq!(directions(&with_yan), [Permissive; 3], "the person, the group, the passkey");
    assert!(
        changes(&bundle(&files()), &bundle(&with_yan))
            .iter()
            .any(|change| change.description.contains(&new.fingerprint_words()))
    );
    let without = Edit::RemovePerson { name: "yan".into() }.apply(with_yan).unwrap();
    assert_eq!(directions(&without), []);
    assert_eq!(directions(&Edit::RemovePasskey { id: "ZQ".into() }.apply(files()).unwrap()), [Restrictive]);
}

#[test]
fn form_edit_leaves_unrelated_bytes_unchanged() {
    let list = || "vendors".to_owned();
    let address = || STRANGER.to_owned();
    let added =
        Edit::AddPayee { list: list(), address: address(), name: " Müller & Co ".into() }.apply(files()).unwrap();
    assert_eq!(
        text(&added, "lists/vendors.txt"),
        format!("{}{STRANGER} = Müller & Co\n", text(&files(), "lists/vendors.txt"))
    );
    assert_eq!(Edit::RemovePayee { list: list(), address: address() }.apply(added).unwrap(), files());
    let limit = bundle(&files()).limit_summaries().remove(0);
    let lowered = Edit::SetLimit { id: limit.id.to_string(), max: "7".into() }.apply(files()).unwrap();
    let before = text(&files(), "limits.toml");
    let after = text(&lowered, "limits.toml");
    assert_eq!(before.lines().zip(after.lines()).filter(|(was, is)| was != is).count(), 1);
    assert_eq!(directions(&lowered), [Direction::Restrictive]);
    let two = format!("{}[[view]]\ngroup = \"treasury\"\ntenants = [\"*\"]\n", enrolled("yan", 103).entry());
    for wrong in [
        Edit::AddPayee { list: list(), address: address(), name: format!("x\n{VENDOR}") },
        Edit::AddPayee { list: "../roster".into(), address: address(), name: String::new() },
        Edit::RemovePayee { list: list(), address: address() },
        Edit::SetLimit { id: "none".into(), max: "1".into() },
        Edit::Enrol { entry: two, groups: [].into() },
    ] {
        assert!(wrong.apply(files()).is_err(), "{wrong:?}");
    }
}

#[test]
fn lookalike_addresses_are_detected_by_prefix_and_suffix() {
    let twin = format!("0x7099{}79C8", "0".repeat(32));
    assert_eq!(bundle(&files()).listed_lookalikes(&lookalike_key(&twin).into_iter().collect())[0].address, VENDOR);
    assert_ne!(
        lookalike_key("bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4"),
        lookalike_key("bc1qx508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4")
    );
}

#[test]
fn removing_a_payee_compares_parsed_entries() {
    let lines = [
        "So11111111111111111111111111111111111111112 = Acme\n",
        "so11111111111111111111111111111111111111112 = Acme Two\n",
        "\"Shop #1\";de89 3704 0044 0532 0130 00\r\n",
        "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed # was DE89370400440532013000\n",
    ];
    let remove = |address: &str| {
        let files = [("lists/vendors.txt".to_owned(), lines.concat().into_bytes())].into();
        let edited = Edit::RemovePayee { list: "vendors".into(), address: address.into() }.apply(files);
        edited.ok().map(|files| files["lists/vendors.txt"].clone())
    };
    let without = |line: &str| Some(lines.concat().replace(line, "").into_bytes());
    assert_eq!(remove("So11111111111111111111111111111111111111112"), without(lines[0]));
    assert_eq!(remove("DE89370400440532013000"), without(lines[2]));
    assert_eq!(remove("0x5aaeb6053f3e94c9b9a09f33669435e7ef1beaed"), without(lines[3]));
    for not_a_payee in ["Acme", "3704", ""] {
        assert_eq!(remove(not_a_payee), None, "{not_a_payee}");
    }
}

fn edition_three(mut files: Files) -> Files {
    change(&mut files, "bundle.toml", "edition = 2", "edition = 3");
    files
}

fn device_bound_treasury() -> Files {
    edited("groups.toml", "name = \"treasury\"", "name = \"treasury\"\npasskeys = \"device-bound\"")
}

#[test]
fn edition_and_groups_select_the_passkey_rules_for_nodes_and_auditors() {
    let android = |assertion: &mut Assertion| {
        assertion.client_data = String::from_utf8_lossy(&assertion.client_data).replace('/', "\\/").into_bytes();
    };
    let now_synced = |assertion: &mut Assertion| assertion.authenticator_data[32] |= 0x18;
    for (files, expected) in [
        (files(), [false, false]),
        (edition_three(files()), [true, true]),
        (edition_three(device_bound_treasury()), [true, false]),
    ] {
        let fixture = ApprovalFixture::with(&files, payout(50_000_000_000));
        let is_accepted = |alter: fn(&mut Assertion)| {
            let payload = fixture.approval("bob", Verdict::Approve).to_bytes_with_reason("");
            let mut envelope = passkey_envelope(101, APPROVAL_TYPE, payload, &CONSOLE_URLS);
            let mut signature = PasskeySignature::decode(&*envelope.signatures[0].signature).unwrap();
            for assertion in &mut signature.assertions {
                alter(assertion);
                assertion.signature = key(101).sign(&assertion.signed());
            }
            envelope.signatures[0].signature = signature.encode_to_vec();
            let at_node = check_approval(&fixture.bundle, &fixture.subject(), &envelope, EVENING).is_ok();
            let audited = fixture.bundle.approver_keys(&"bob".parse().unwrap()).unwrap();
            assert_eq!(audited.iter().any(|key| key.verify(&envelope, &signature.encode_to_vec()).is_some()), at_node);
            at_node
        };
        assert_eq!([is_accepted(android), is_accepted(now_synced)], expected);
    }
}

#[test]
fn dropping_the_device_bound_requirement_is_permissive_under_edition_three() {
    let [free, bound] = [files(), device_bound_treasury()].map(|files| bundle(&edition_three(files)));
    let between = |old, new| changes(old, new).iter().map(|change| change.direction).collect::<Vec<_>>();
    assert_eq!(between(&bound, &free), [Direction::Permissive]);
    assert_eq!(between(&free, &bound), [Direction::Restrictive]);
    assert_eq!(directions(&device_bound_treasury()), []);
}
