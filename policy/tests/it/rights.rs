//! Removing a right takes effect immediately, except for the two protective rights, freeze and veto. For random bundles
//! and changes, these tests check the classification of restrictive changes against the engine's decisions.

use crate::common::bundle::*;
use crate::common::treasury::{change, changed, key, treasury};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use tally_domain::{ClientId, KeyName, PersonName, Scope, UnixMillis};
use tally_policy::{
    Approvals, Bundle, Change, Decision, DecisionRequest, PolicyAction, changes, decide_approved, takes_only_from,
    tightened_for_0_1, tightens_only,
};

const CLIENTS: [&str; 3] = ["payer", "guard", "helper"];
const GROUPS: [&str; 3] = ["payouts", "watch", "held"];
const PERSONS: [(&str, u8); 3] = [("alice", 11), ("bob", 12), ("carol", 14)];

/// The parts of a policy that these tests vary.
#[derive(Debug, Clone)]
struct World {
    /// (client, its groups)
    clients: Vec<(&'static str, BTreeSet<&'static str>)>,
    rules: Vec<(usize, String)>,
    /// The approvers, each with a key seed and whether they are in the group `treasury`.
    persons: Vec<(&'static str, u8, bool)>,
    listed: bool,
    next_rule: usize,
}

/// SplitMix64 (Steele, Lea, Flood 2014).
struct Choices(Cell<u64>);

impl Choices {
    fn of<T: Clone>(&self, all: &[T]) -> T {
        self.0.set(self.0.get().wrapping_add(0x9e37_79b9_7f4a_7c15));
        let mut z = self.0.get();
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        all[((z ^ (z >> 31)) % all.len() as u64) as usize].clone()
    }

    fn yes(&self) -> bool {
        self.of(&[false, true])
    }
}

impl World {
    fn any(choices: &Choices) -> Self {
        let groups = || GROUPS.into_iter().filter(|_| choices.yes()).collect();
        let mut world = Self {
            clients: CLIENTS.map(|client| (client, groups())).to_vec(),
            rules: vec![],
            persons: PERSONS.map(|(name, seed)| (name, seed, choices.yes())).to_vec(),
            listed: choices.yes(),
            next_rule: 0,
        };
        (0..choices.of(&[2, 3, 4, 5])).for_each(|_| world.add_rule(choices));
        world
    }

    fn add_rule(&mut self, choices: &Choices) {
        let who = match choices.of(&[0, 1, 1, 2]) {
            0 => "principal".to_owned(),
            1 => format!("principal in Group::\"{}\"", choices.of(&GROUPS)),
            _ => format!("principal == Client::\"{}\"", choices.of(&CLIENTS)),
        };
        let permits = choices.of(&[true, true, false]);
        let named = ["action == Action::\"sign\"", "action == Action::\"freeze\"", "action == Action::\"veto_policy\""];
        let several = ["action in [Action::\"freeze\", Action::\"unfreeze\"]", "action"];
        let action = if permits {
            choices.of(&[named[0], named[1], named[2], several[0]])
        } else {
            choices.of(&[named[0], several[0], several[1]])
        };
        let approvals =
            if permits && action == named[0] && choices.yes() { "@approvals(\"1 of treasury\") " } else { "" };
        let condition = choices.of(&[
            "",
            "",
            "when { context.now.hour < 6 }",
            "when { principal in Group::\"held\" }",
            "unless { principal in Group::\"watch\" }",
            "unless { action in [Action::\"freeze\", Action::\"veto_policy\"] }",
            "unless { action == Action::\"freeze\" || principal == Client::\"guard\" }",
            "when { action != Action::\"veto_policy\" && context.now.hour < 6 }",
            "when { Address::\"0x00000000000000000000000000000000deadbeef\" in List::\"vendors\" }",
            "when { if principal in Group::\"held\" then context.now.hour < 6 else action == Action::\"sign\" }",
            "when { context.now.hour + 9223372036854775800 > 0 && principal in Group::\"payouts\" }",
        ]);
        let effect = if permits { "permit" } else { "forbid" };
        self.rules.push((self.next_rule, format!("{approvals}{effect} ({who}, {action}, resource) {condition};")));
        self.next_rule += 1;
    }

    /// Applies one random change. Many of them only remove rights.
    fn change(&mut self, choices: &Choices) {
        match choices.of(&[0, 0, 1, 2, 3, 3, 4, 5, 6, 7, 8]) {
            0 if !self.rules.is_empty() => {
                drop(self.rules.remove(choices.of(&(0..self.rules.len()).collect::<Vec<_>>())))
            }
            1 => self.add_rule(choices),
            2 if !self.clients.is_empty() => {
                // Also remove the rules that name the client, or the bundle would not load.
                let (gone, _) = self.clients.remove(choices.of(&(0..self.clients.len()).collect::<Vec<_>>()));
                self.rules.retain(|(_, rule)| !rule.contains(&format!("\"{gone}\"")));
            }
            3 => self.clients.iter_mut().for_each(|(_, groups)| groups.retain(|_| choices.yes())),
            4 => self.clients.iter_mut().take(1).for_each(|(_, groups)| groups.extend([choices.of(&GROUPS)])),
            5 => drop(self.persons.pop()),
            6 => self.persons.iter_mut().take(1).for_each(|person| person.2 = !person.2),
            7 => self.listed = !self.listed,
            _ => {
                for (_, rule) in &mut self.rules {
                    *rule = rule.replace("1 of treasury", "2 of treasury");
                }
            }
        }
    }

    fn files(&self) -> Files {
        let mut files = treasury();
        files.retain(|path, _| !path.starts_with("tests/"));
        let mut roster = String::from_utf8(files["roster.toml"].clone()).unwrap();
        roster = roster.replace("groups = [\"operators\"]\nadmins", &format!("groups = {GROUPS:?}\nadmins"));
        let (nodes, rest) = roster.split_once("[[client]]").unwrap();
        let admins = rest.split_once("[[admin]]").unwrap().1;
        let mut roster = nodes.to_owned();
        for (i, (client, groups)) in self.clients.iter().enumerate() {
            let seed = CLIENTS.iter().position(|name| name == client).unwrap() as u8 + 100;
            let (key, spki) = (key(seed).verifying_key(), format!("{seed:064}"));
            let groups: Vec<_> = groups.iter().collect();
            writeln!(roster, "[[client]] # {i}\nid = \"{client}\"\ntenant = \"acme\"\nintent_key = \"{key}\"").unwrap();
            writeln!(roster, "tls_spki_sha256 = [\"{spki}\"]\ngroups = {groups:?}").unwrap();
        }
        write!(roster, "[[admin]]{admins}").unwrap();
        let mut persons = String::new();
        for (name, seed, _) in &self.persons {
            writeln!(persons, "[[person]]\nname = \"{name}\"\nkeys = [\"{}\"]", key(*seed).verifying_key()).unwrap();
        }
        let treasury: Vec<_> = self.persons.iter().filter(|person| person.2).map(|person| person.0).collect();
        writeln!(persons, "[[group]]\nname = \"treasury\"\npersons = {treasury:?}").unwrap();
        let rules = self.rules.iter().map(|(id, rule)| format!("@id(\"r{id}\") {rule}\n")).collect::<String>();
        let list = if self.listed { STRANGER } else { "" };
        for (path, text) in [
            ("roster.toml", roster.as_str()),
            ("groups.toml", &persons),
            ("policy.cedar", &rules),
            ("lists/vendors.txt", list),
        ] {
            files.insert(path.into(), text.as_bytes().to_vec());
        }
        files
    }
}

/// Returns the permitted requests among a fixed sample for every client, as (description, whether the action is
/// protective).
fn permitted(bundle: &Bundle) -> BTreeSet<(String, bool)> {
    let (hot, everything) = (KeyName::parse("hot").unwrap(), Scope::All);
    let frozen = Scope::Key(hot.clone());
    let payout = payout(1);
    let asked = [
        ("sign", PolicyAction::Sign(&payout), false),
        ("freeze hot", PolicyAction::Freeze(&frozen), true),
        ("freeze everything", PolicyAction::Freeze(&everything), true),
        ("unfreeze", PolicyAction::Unfreeze(&frozen), false),
        ("veto", PolicyAction::VetoPolicy(2), true),
    ];
    let persons = |names: &[&str]| names.iter().map(|name| PersonName::parse(name).unwrap()).collect();
    let mut all = BTreeSet::new();
    for client in &bundle.roster().clients {
        let client: &ClientId = &client.id;
        for (hour, approved) in
            [(3, &["alice", "bob", "carol"][..]), (12, &["alice", "bob"]), (12, &["carol"]), (23, &[])]
        {
            let approvals = Approvals::supposed(persons(approved), BTreeSet::new());
            for (what, action, protects) in asked {
                let request = DecisionRequest { client, key: &hot, action, statements: tally_policy::Statements::None };
                let decision = decide_approved(bundle, &request, &approvals, UnixMillis(hour * 3_600_000));
                if matches!(decision, Decision::Permit { .. }) {
                    all.insert((format!("{client} {what} at {hour} by {approved:?}"), protects));
                }
            }
        }
    }
    all
}

/// A family is a set of bundles derived from one by random changes. All pairs in it are compared, because loading a
/// bundle dominates the cost.
const FAMILIES: u64 = 24;
const FAMILY: usize = 10;

#[test]
fn restrictive_change_permits_nothing_new_and_removes_no_protective_right() {
    let (mut tightened, mut less, mut disarming) = (0, 0, 0);
    for seed in 0..FAMILIES {
        let choices = Choices(Cell::new(seed));
        let mut world = World::any(&choices);
        let mut family = Vec::new();
        for _ in 0..FAMILY {
            // Skip bundles that do not load because a rule can never match or a group has too few approvers.
            if let Ok(bundle) = Bundle::load(&world.files()) {
                family.push((permitted(&bundle), bundle, world.clone()));
            }
            if let Some((.., before)) = family.get(choices.of(&[0, 1, 2, 3, 4, 5])) {
                world = before.clone();
            }
            world.change(&choices);
        }
        for ((was, old, before), (is, new, after)) in family.iter().flat_map(|a| family.iter().map(move |b| (a, b))) {
            let changes = changes(old, new);
            if changes.is_empty() || !tightens_only(&changes) {
                disarming += usize::from(changes.iter().any(Change::only_disarms));
                continue;
            }
            let more: Vec<_> = is.difference(was).collect();
            assert!(more.is_empty(), "seed {seed}, newly permitted: {more:?}\n{changes:#?}\n{before:#?}\n{after:#?}");
            let taken: Vec<_> = was.difference(is).filter(|(_, protects)| *protects).collect();
            assert!(taken.is_empty(), "seed {seed}, revoked without a time lock: {taken:?}\n{changes:#?}\n{before:#?}\n{after:#?}");
            tightened += 1;
            less += usize::from(is.len() < was.len());
        }
    }
    let seen = [tightened, less, disarming];
    assert!(seen.iter().all(|count| *count >= 20), "too few samples: {seen:?}");
}

fn between(old: &Files, new: &Files) -> Vec<Change> {
    changes(&bundle(old), &bundle(new))
}

/// Returns the restrictive and the permissive changes, each as `item: words`.
fn told(old: &Files, new: &Files) -> (Vec<String>, Vec<String>) {
    let (tighter, looser): (Vec<_>, Vec<_>) =
        between(old, new).into_iter().partition(|change| tightens_only(std::slice::from_ref(change)));
    let words = |all: Vec<Change>| all.into_iter().map(|c| format!("{}: {}", c.item, c.words)).collect();
    (words(tighter), words(looser))
}

const SERVICE: &str = r#"[[client]]
id = "payout-service"
tenant = "acme"
intent_key = "ed25519:d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
tls_spki_sha256 = ["4444444444444444444444444444444444444444444444444444444444444444"]
groups = ["payouts"]
"#;

#[test]
fn removing_a_principal_is_reported_by_name_and_takes_effect_immediately() {
    let base = treasury();
    // Remove the client together with its own rule and limit, and its mention under the approver who operates it.
    let mut before = base.clone();
    let own = "@id(\"own\") forbid (principal == Client::\"payout-service\", action, resource) when { context.now.hour == 1 };\n";
    change(&mut before, "policy.cedar", "@id(\"deed-seven\")", &format!("{own}@id(\"deed-seven\")"));
    change(
        &mut before,
        "limits.toml",
        "[[limit]]",
        "[[limit]]\nid = \"own\"\nclient = \"payout-service\"\ncount = 9\nper = \"1h\"\n\n[[limit]]",
    );
    let mut gone = base.clone();
    change(&mut gone, "roster.toml", SERVICE, "");
    change(&mut gone, "roster.toml", "groups = [\"operators\"]", "groups = [\"operators\", \"payouts\"]");
    change(&mut gone, "groups.toml", "clients = [\"payout-service\"]\n", "");
    let (tighter, looser) = told(&before, &gone);
    assert_eq!(looser, [""; 0]);
    let expected = [
        "own: a forbid is removed with payout-service, the only client it applied to",
        "own: a limit is removed with payout-service, the only client it applied to",
        "payout-service: the client is removed (tenant acme, groups payouts)",
    ];
    assert_eq!(tighter, expected);
    let (_, back) = told(&gone, &base);
    assert!(back.contains(&"payout-service: the client is added (tenant acme, groups payouts)".to_owned()), "{back:?}");

    let spki = "4".repeat(64);
    let second = changed("roster.toml", &format!("[\"{spki}\"]"), &format!("[\"{spki}\", \"{}\"]", "6".repeat(64)));
    assert_eq!(told(&second, &base), (vec![format!("payout-service: TLS key {} is removed", "6".repeat(64))], vec![]));
    assert_eq!(told(&base, &second).0, [""; 0]);

    let keys = |file, from: &str, to: &str| told(&base, &changed(file, from, to));
    let bobs = "    \"ed25519:91a28a0b74381593a4d9469579208926afc8ad82c8839b7644359b9eba9a4b3a\",\n";
    assert!(keys("groups.toml", bobs, "").0[0].starts_with("bob: key ed25519:91a28a0b"));
    let graces = "    \"ed25519:66cd608b928b88e50e0efeaa33faf1c43cefe07294b0b87e9fe0aba6a3cf7633\",\n";
    assert!(keys("roster.toml", graces, "").0[0].starts_with("grace: key ed25519:66cd608b"));
    let frank = "[[admin]]\nname = \"frank\"\nkeys = [\"ed25519:d04ab232742bb4ab3a1368bd4615e4e6d0224ab71a016baf8520a332c9778737\"]\n";
    assert_eq!(keys("roster.toml", frank, ""), (vec!["frank: the admin is removed".into()], vec![]));
    // Replacing a key is also a permissive change.
    let (tighter, looser) =
        keys("groups.toml", "91a28a0b74381593a4d9469579208926afc8ad82c8839b7644359b9eba9a4b3a", &public(77));
    assert!(tighter[0].ends_with("is removed") && looser[0].ends_with("is added"), "{tighter:?} {looser:?}");
}

/// The hex digits of a public key that nobody has yet.
fn public(seed: u8) -> String {
    key(seed).verifying_key().to_string().trim_start_matches("ed25519:").to_owned()
}

#[test]
fn removing_an_admin_while_lowering_the_admin_quorum_is_permissive() {
    let grace = "[[admin]]\nname = \"grace\"";
    let frank = "[[admin]]\nname = \"frank\"\nkeys = [\"ed25519:d04ab232742bb4ab3a1368bd4615e4e6d0224ab71a016baf8520a332c9778737\"]\n";
    let three = changed("roster.toml", "admins_needed = 2", "admins_needed = 3");
    let mut two = three.clone();
    change(&mut two, "roster.toml", "admins_needed = 3", "admins_needed = 2");
    change(&mut two, "roster.toml", frank, "");
    assert!(String::from_utf8(two["roster.toml"].clone()).unwrap().contains(grace));
    let (tighter, looser) = told(&three, &two);
    assert_eq!((tighter.len(), looser.len()), (0, 2), "{tighter:?} {looser:?}");
    assert!(looser.contains(&": the number of admins who must sign changes from 3 to 2".to_owned()));
}

#[test]
fn leaving_a_group_that_a_forbid_names_is_permissive() {
    let held = "@id(\"held\") forbid (principal in Group::\"held\", action == Action::\"sign\", resource);\n@id(\"deed-seven\")";
    let mut free = changed("policy.cedar", "@id(\"deed-seven\")", held);
    change(&mut free, "roster.toml", "groups = [\"operators\"]\nadmins", "groups = [\"operators\", \"held\"]\nadmins");
    let mut bound = free.clone();
    change(&mut bound, "roster.toml", "groups = [\"payouts\"]", "groups = [\"payouts\", \"held\"]");
    assert_eq!(told(&free, &bound), (vec!["payout-service: the client joins group held".into()], vec![]));
    assert_eq!(told(&bound, &free), (vec![], vec!["payout-service: the client leaves group held".into()]));
    // Auditors' access to the logs does not come from a rule, but granting it is still never immediate.
    let auditor = changed("roster.toml", "groups = [\"payouts\"]", "groups = [\"payouts\", \"auditors\"]");
    assert_eq!(told(&auditor, &treasury()), (vec!["payout-service: the client leaves group auditors".into()], vec![]));
    assert_eq!(told(&treasury(), &auditor).0, [""; 0]);
}

/// Of the example's two clients `operator` may freeze keys and veto.
#[test]
fn removing_freeze_or_veto_rights_is_never_immediate() {
    let base = treasury();
    let operator = ClientId::parse("operator").unwrap();
    let rule =
        |text: &str| changed("policy.cedar", "@id(\"deed-seven\")", &format!("@id(\"x\") {text}\n@id(\"deed-seven\")"));
    let mut left = changed("roster.toml", "groups = [\"operators\"]\n\n[[admin]]", "groups = []\n\n[[admin]]");
    let takes = [
        changed(
            "policy.cedar",
            "@id(\"operators-veto\")\npermit (principal in Group::\"operators\", action == Action::\"veto_policy\", resource == Key::\"*\");",
            "",
        ),
        rule("forbid (principal == Client::\"operator\", action, resource);"),
        rule(
            "forbid (principal, action in [Action::\"freeze\", Action::\"create_key\"], resource) when { context.now.hour == 3 };",
        ),
        left.clone(),
        changed("roster.toml", &format!("[\"{}\"]", "5".repeat(64)), "[]"),
    ];
    for (n, next) in takes.iter().enumerate() {
        let all = between(&base, next);
        assert!(!tightens_only(&all) && all.iter().any(Change::only_disarms), "{n}: {all:?}");
        assert!(all.iter().any(|change| change.takes.iter().any(|taken| taken.client == operator)), "{n}");
        assert!(all.iter().any(|change| change.words.contains(" from operator")), "{n}: {all:?}");
        assert!(takes_only_from(&all, &operator), "nobody else has these powers: {n}");
        assert!(!takes_only_from(&all, &ClientId::parse("payout-service").unwrap()), "{n}");
    }
    // Nodes of release 0.1 do not check for protective rights, so their logs call a new forbid restrictive.
    assert!(tightened_for_0_1(&between(&base, &takes[1])) && !tightened_for_0_1(&between(&base, &left)));
    // If the client's keys are stolen, all its other rights can be removed immediately.
    let stop = "forbid (principal == Client::\"operator\", action, resource)\nunless { action in [Action::\"freeze\", Action::\"veto_policy\"] };";
    assert!(tightens_only(&between(&base, &rule(stop))));
    // The client may veto a bundle that also takes another client's rights or has another permissive change.
    change(&mut left, "limits.toml", "count = 20", "count = 21");
    assert!(!takes_only_from(&between(&base, &left), &operator));
}

#[test]
fn freeze_and_veto_remain_permitted_after_the_bundle_expires() {
    let first = crate::common::treasury::signed(&treasury(), None, &[16, 17]);
    let late = crate::common::treasury::month().not_after.plus(3_600_000);
    let over = first.open(tally_policy::Trust::Reopened(first.digest()), late).unwrap();
    let key = KeyName::parse("hot").unwrap();
    let scope = Scope::Key(key);
    for (action, permitted) in [
        (PolicyAction::Freeze(&scope), true),
        (PolicyAction::VetoPolicy(2), true),
        (PolicyAction::Unfreeze(&scope), false),
    ] {
        let decision = ask(&over, "operator", "hot", action, late);
        assert_eq!(matches!(decision, Decision::Permit { .. }), permitted, "{decision:?}");
    }
}
