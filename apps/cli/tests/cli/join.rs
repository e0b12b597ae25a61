//! `tally cluster join` with a dishonest coordinator, and the two bundles that replace a node.

use crate::world::{RunResult, Stub, TestEnv};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost::Message as _;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tally_domain::dsse::SigningKey;
use tally_domain::{Digest, UnixMillis};
use tally_policy::{SignedBundle, Validity};

const MEMBERS: [&str; 5] = ["node-1", "node-2", "node-3", "alice", "ops"];
const NAMES: &str = "--cluster prod --tenant acme";

struct Site(TestEnv);

impl Site {
    /// Everybody after round 2, with the honest file `good`.
    fn new() -> Self {
        let site = Self(TestEnv::new(Stub::Exits));
        MEMBERS[..3].iter().for_each(|node| site.init_node(node, node));
        site.ok(&format!("admin init alice {NAMES} --name alice"));
        site.ok(&format!("client init ops {NAMES} --id ops"));
        MEMBERS.iter().for_each(|member| site.hand_in(member, member));
        site.ok("cert authority ca --cluster prod");
        site.coordinate("good", "ca", "alice", "");
        site
    }

    fn init_node(&self, dir: &str, name: &str) {
        let hsm = "--module m.so --serial 1 --pin-file pin --tallyd tallyd";
        self.ok(&format!("node init {dir} {NAMES} --name {name} --address {name}.example:7101 {hsm}"));
    }

    fn hand_in(&self, dir: &str, name: &str) {
        self.put(&format!("cards/{name}.toml"), self.text(&format!("{dir}/card.toml")));
    }

    fn coordinate(&self, file: &str, ca: &str, admin: &str, options: &str) {
        self.ok(&format!("cert issue --authority {ca} --out {file}-certs --enrolments cards"));
        self.ok(&format!("cluster create cards --certs {file}-certs --out {file} --groups ops=operators {options}"));
        self.ok(&format!("cluster sign {file} {admin}"));
    }

    fn run(&self, line: &str) -> RunResult {
        self.0.tally(&line.split_whitespace().collect::<Vec<_>>())
    }

    fn ok(&self, line: &str) -> Value {
        let result = self.run(&format!("--json {line}"));
        assert_eq!(result.code, 0, "{line}: {}{}", result.stdout, result.stderr);
        result.json()
    }

    /// The fingerprint that node-2 reads aloud. No test changes its entry.
    fn fingerprint(&self, file: &str) -> String {
        self.ok(&format!("cluster join {file} node-2 --dry-run"))["fingerprint"].as_str().unwrap().into()
    }

    fn assert_refused(&self, line: &str, phrase: &str) {
        let before = files(self.0.dir.path());
        let result = self.run(line);
        assert!(result.code == 2 && result.stderr.contains(phrase), "{line}: {} {}", result.code, result.stderr);
        assert_eq!(files(self.0.dir.path()), before, "{line}");
    }

    fn unpack(&self, bundle: &str, dir: &str) {
        for (name, text) in self.ok(&format!("policy show {bundle}"))["files"].as_object().unwrap() {
            self.put(&format!("{dir}/{name}"), text.as_str().unwrap());
        }
    }

    /// Writes the file `forged`, as a coordinator would who has changed `tally`.
    fn forge(&self, file: &str, edit: impl Fn(String) -> String) {
        #[derive(prost::Message)]
        struct Body {
            #[prost(bytes = "vec", tag = "1")]
            bundle: Vec<u8>,
            #[prost(bytes = "vec", repeated, tag = "2")]
            chains: Vec<Vec<u8>>,
        }
        let good = self.text("good");
        let lines: Vec<_> = good.lines().collect();
        let [begin, block @ .., end] = lines.as_slice() else { panic!("{good}") };
        let mut body = Body::decode(BASE64_STANDARD.decode(block.concat()).unwrap().as_slice()).unwrap();

        let honest = SignedBundle::from_bytes(&body.bundle).unwrap();
        let mut files = honest.files().unwrap();
        let text = String::from_utf8(files.remove(file).unwrap_or_default()).unwrap();
        files.insert(file.into(), edit(text).into());
        let validity = Validity { not_before: UnixMillis(0), not_after: UnixMillis(1) };
        body.bundle = SignedBundle::pack(&files, None, validity).unwrap().to_bytes();
        self.put("forged", format!("{begin}\n{}\n{end}\n", BASE64_STANDARD.encode(body.encode_to_vec())));
    }

    fn text(&self, name: &str) -> String {
        std::fs::read_to_string(self.0.path(name)).unwrap()
    }

    fn put(&self, name: &str, bytes: impl AsRef<[u8]>) {
        std::fs::create_dir_all(self.0.path(name).parent().unwrap()).unwrap();
        std::fs::write(self.0.path(name), bytes).unwrap();
    }
}

fn join(file: &str, who: &str, fingerprint: &str) -> String {
    format!("cluster join {file} {who} --fingerprint {fingerprint} --tallyd /bin/true")
}

fn files(path: &Path) -> BTreeMap<PathBuf, Digest> {
    if path.is_dir() {
        return path.read_dir().unwrap().flat_map(|entry| files(&entry.unwrap().path())).collect();
    }
    BTreeMap::from([(path.into(), Digest::of(&std::fs::read(path).unwrap()))])
}

#[test]
fn joining_needs_signatures_and_confirmation_and_a_repetition_replaces_nothing() {
    let site = Site::new();
    let fingerprint = site.fingerprint("good");
    site.ok("cluster create cards --certs good-certs --out unsigned --groups ops=operators");
    site.assert_refused("cluster join unsigned ops --dry-run", "must sign");
    site.coordinate("other", "ca", "alice", "");
    let other = site.fingerprint("other");

    assert_eq!(site.ok(&join("good", "ca", &fingerprint))["written"], false);
    for who in MEMBERS {
        site.assert_refused(&format!("cluster join good {who}"), "--fingerprint");
        assert_eq!(site.ok(&join("good", who, &fingerprint))["written"], true);
        site.assert_refused(&join("other", who, &other), "has joined with another file");
    }
    for client in ["node-1/client", "alice", "ops"] {
        let profile = format!("{client}/profile.toml");
        tally_client::Profile::load(&site.0.path(&profile)).unwrap();
        assert!(site.text(&profile).contains("https://node-3.example:7101"));
    }
    assert_eq!(site.ok("policy show alice/first.bundle"), site.ok("policy show node-1/pinned.bundle"));

    site.ok("cert install ops other-certs/ops.pem");
    // Sealing removes the plain key.
    std::fs::remove_file(site.0.path("node-1/node.key")).unwrap();
    let before = files(site.0.dir.path());
    for who in MEMBERS {
        assert_eq!(site.ok(&join("good", who, &fingerprint))["written"], false);
    }
    assert_eq!(files(site.0.dir.path()), before);
}

#[test]
fn a_swapped_key_address_or_ca_is_refused_by_its_owner() {
    let site = Site::new();
    let assert_noticed = |file: &str, ca: &str, admin: &str, owner: &str, phrase: &str| {
        site.coordinate(file, ca, admin, "");
        site.assert_refused(&join(file, owner, &site.fingerprint(file)), phrase);
        MEMBERS.iter().for_each(|member| site.hand_in(member, member));
    };
    let card = site.text("node-1/card.toml");
    let identity = |seed: u8| SigningKey::ed25519(&[seed; 32]).verifying_key().to_string();

    site.put("cards/node-1.toml", card.replace(":7101", ":7102"));
    assert_noticed("address", "ca", "alice", "node-1", "does not list node-1");

    site.put("cards/node-1.toml", card.replace(&identity(1), &identity(9)));
    assert_noticed("identity", "ca", "alice", "node-1", "does not list node-1");

    site.init_node("false-node-1", "node-1");
    site.hand_in("false-node-1", "node-1");
    assert_noticed("tls", "ca", "alice", "node-1", "does not list node-1");

    site.ok(&format!("client init false-ops {NAMES} --id ops"));
    site.hand_in("false-ops", "ops");
    assert_noticed("client", "ca", "alice", "ops", "ops");

    site.ok(&format!("admin init false-alice {NAMES} --name alice"));
    site.hand_in("false-alice", "alice");
    assert_noticed("admin", "ca", "false-alice", "alice", "alice");

    site.ok("cert authority false-ca --cluster prod");
    assert_noticed("authority", "false-ca", "alice", "ca", "CA differs");
}

#[test]
fn a_coordinator_cannot_add_a_key_under_a_members_name_or_drop_their_confinement() {
    let site = Site::new();
    let key = SigningKey::ed25519(&[83; 32]).verifying_key();
    let admin = |name: &str| format!("\n[[admin]]\nname = \"{name}\"\nkeys = [\"{key}\"]\n");
    let assert_refused = |who: &str, phrase: &str| {
        site.assert_refused(&format!("cluster join forged {who} --dry-run"), phrase);
    };

    for name in ["ops", "node-1", "node-1-operator", "ca"] {
        site.forge("roster.toml", |roster| roster + &admin(name));
        assert_refused("alice", "must be policy-admins");
    }
    site.forge("roster.toml", |roster| roster.replace("[\"operators\"]", "[\"policy-admins\"]") + &admin("ops"));
    assert_refused("ops", "you have no admin's key");

    for (name, false_name) in [("\"ops\"", "\"ca\""), ("\"ops\"", "\"node-1\""), ("\"node-3\"", "\"ca\"")] {
        site.forge("roster.toml", |roster| roster.replace(name, false_name));
        assert_refused("alice", "the name of a node or of the CA");
    }

    site.forge("groups.toml", |_| String::new());
    assert_refused("alice", "groups.toml belongs in a later bundle");

    let wider = r#"unless { action in [Action::"freeze", Action::"unfreeze"] }"#;
    site.forge("policy.cedar", |rules| rules.replace(r#"unless { action == Action::"freeze" }"#, wider));
    assert_refused("alice", "lacks the rules that confine");
}

#[test]
fn a_node_that_has_a_store_is_not_advised_to_start() {
    let site = Site::new();
    site.put("node-1/data/tally.db", "a store");
    let advises_start =
        |who: &str| site.ok(&join("good", who, &site.fingerprint("good"))).to_string().contains("start the node");
    assert!(!advises_start("node-1"));
    assert!(advises_start("node-3"));
}

#[test]
fn an_operators_or_admins_client_gets_no_further_group() {
    let site = Site::new();
    let clients = "--client ops/card.toml operators --client node-1/client/card.toml node-operators,operators";
    let clients = format!("{clients} --client alice/card.toml policy-admins,operators");
    let key = site.run("keyfile show alice/admin.key").stdout;
    site.ok(&format!(
        "policy enrol p node-1/card.toml node-2/card.toml node-3/card.toml {clients} --admin alice={key}"
    ));
    site.ok("policy sign p --key alice/admin.key --out wide.bundle");
    site.assert_refused("cluster join wide.bundle node-1 --certs good-certs --dry-run", "its only group");
    site.assert_refused("cluster join wide.bundle alice --certs good-certs --dry-run", "must be policy-admins");

    site.init_node("node-4", "node-3");
    assert!(site.run("policy nodes p node-4/card.toml").stdout.contains("has no group node-operators"));
    assert!(!site.text("p/roster.toml").contains("node-3-operator"));
}

#[test]
fn two_people_with_different_files_cannot_both_join() {
    let site = Site::new();
    site.put("rules/policy.cedar", r#"@id("hidden") permit (principal, action == Action::"create_key", resource);"#);
    site.ok("cluster create cards --certs good-certs --out other --groups ops=operators --rules rules");
    site.ok("cluster sign other alice");
    assert!(site.run("cluster join other ops --dry-run").stdout.contains("hidden"));

    let heard = site.fingerprint("good");
    for who in ["node-1", "alice", "ops", "ca"] {
        site.assert_refused(&join("other", who, &heard), "another fingerprint");
    }
}

#[test]
fn a_random_change_is_refused_or_changes_the_fingerprint() {
    const SEED: u8 = 83;
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let site = Site::new();
    let fingerprint = site.fingerprint("good");
    let good = site.text("good");
    let lines: Vec<_> = good.lines().map(|line| format!("{line}\n").into_bytes()).collect();
    let content: Vec<_> = (0..lines.len()).filter(|at| lines[*at].len() > 1 && lines[*at][0] != b'#').collect();

    for round in 0..100 {
        let random = Digest::of(&[SEED, round]).0.map(usize::from);
        let at = content[(random[0] * 256 + random[1]) % content.len()];
        let mut changed = lines.clone();
        match random[2] % 8 {
            0 => changed[at].clear(),
            1 => changed.truncate(at),
            _ => changed[at][random[3] % (lines[at].len() - 1)] = LETTERS[random[4] % LETTERS.len()],
        }
        if changed == lines {
            continue;
        }

        site.put("changed", changed.concat());
        let before = files(site.0.dir.path());
        let result = site.run(&join("changed", MEMBERS[random[5] % MEMBERS.len()], &fingerprint));
        assert!(matches!(result.code, 1 | 2), "round {round}, line {at}: {} {}", result.code, result.stderr);
        assert_eq!(files(site.0.dir.path()), before, "round {round}");
    }
}

#[test]
fn a_new_machine_joins_at_once_and_its_client_is_time_locked() {
    let site = Site::new();
    site.ok(&join("good", "alice", &site.fingerprint("good")));
    site.unpack("alice/first.bundle", "draft");
    site.init_node("node-4", "node-3");
    site.hand_in("node-4", "node-3");
    site.ok("cert issue --authority ca --out new-certs --enrolments cards");
    site.ok("policy nodes draft node-4/card.toml");
    site.ok("policy sign draft --previous alice/first.bundle --key alice/admin.key --split first --out second");

    let first = site.ok("policy show first --previous alice/first.bundle");
    assert_eq!(first["diff"]["nodes"]["come"][0], "node-3");
    let second = site.ok("policy show second --previous first");
    assert_eq!((&second["diff"]["at_once"], &second["diff"]["nodes"]), (&Value::Bool(false), &Value::Null));
    let roster = tally_policy::read_roster(second["files"]["roster.toml"].as_str().unwrap()).unwrap();
    let listed = roster.clients.iter().find(|client| client.id.as_str() == "node-3-operator").unwrap();
    let card = site.text("node-4/client/card.toml");
    assert!(card.contains(&listed.intent_key.to_string()));
    assert!(listed.tls_spki_sha256.iter().all(|key| card.contains(key)));

    let fingerprint = site.fingerprint("first --certs good-certs");
    site.ok("cert issue --authority false-ca --new-authority prod --out false-certs --enrolments cards");
    site.assert_refused(&join("first --certs false-certs", "node-4", &fingerprint), "another fingerprint");
    assert_eq!(site.ok(&join("first --certs new-certs", "node-4", &fingerprint))["installed"]["started"], false);
}

#[test]
fn a_client_whose_bundle_was_superseded_can_be_enrolled_alone() {
    let site = Site::new();
    site.ok(&join("good", "alice", &site.fingerprint("good")));
    site.unpack("alice/first.bundle", "draft");
    site.init_node("node-4", "node-3");
    site.ok("policy nodes draft node-4/card.toml");
    site.ok("policy sign draft --previous alice/first.bundle --key alice/admin.key --split active --out lost");

    site.unpack("active", "again");
    let draft = site.ok("policy nodes again node-4/card.toml node-1/card.toml");
    assert_eq!((&draft["diff"]["at_once"], &draft["diff"]["nodes"]), (&Value::Bool(false), &Value::Null));
    assert!(!draft["next_steps"].to_string().contains("--split"));
    site.ok("policy sign again --previous active --key alice/admin.key --out client.bundle");

    let clients = |dir: &str| tally_policy::read_roster(&site.text(&format!("{dir}/roster.toml"))).unwrap().clients;
    assert_eq!(clients("again"), clients("draft"));
    site.assert_refused("policy nodes again node-4/card.toml", "already contains");
}
