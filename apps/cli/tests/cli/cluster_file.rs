//! The second round of a setup: certificates from enrolment files, the cluster file, and the admins' signatures.

use crate::world::{RunResult, Stub, TestEnv};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};
use serde_json::Value;
use std::fs;

const ISSUE: &str = "cert issue --authority ca --new-authority prod --out certs --enrolments cards";
const CREATE: &str = "cluster create cards --certs certs --groups ops=operators --out";

struct Round(TestEnv);

impl Round {
    fn new() -> Self {
        let round = Self(TestEnv::new(Stub::Exits));
        round.ok("node init cards/node-1 --cluster prod --tenant acme --name node-1 --address node-1.example:7101 \
             --module m.so --token t --serial 1 --pin-file pin --tallyd tallyd");
        round.ok("client init cards/ops --cluster prod --tenant acme --id ops");
        for name in ["alice", "bob"] {
            round.ok(&format!("admin init cards/{name} --cluster prod --tenant acme --name {name}"));
        }
        round
    }

    fn issued() -> Self {
        let round = Self::new();
        round.ok(ISSUE);
        fs::remove_file(round.0.path("ca/ca.key")).unwrap();
        round
    }

    fn run(&self, line: &str) -> RunResult {
        self.0.tally(&line.split_whitespace().collect::<Vec<_>>())
    }

    fn ok(&self, line: &str) -> Value {
        let result = self.run(&format!("--json {line}"));
        assert_eq!(result.code, 0, "{line}: {}{}", result.stdout, result.stderr);
        result.json()
    }

    fn refuses(&self, line: &str, phrase: &str) {
        let result = self.run(line);
        assert!(result.code != 0 && result.stderr.contains(phrase), "{line}: {}", result.stderr);
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path(name)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.0.path(name).parent().unwrap()).unwrap();
        fs::write(self.0.path(name), text).unwrap();
    }
}

#[test]
fn fingerprint_survives_mail_and_repeated_signing() {
    let round = Round::issued();
    let created = round.ok(&format!("{CREATE} f"));
    let text = round.read("f");
    round.write("f", &format!("\u{feff}Dear Alice,\r\n> {}Regards", text.replace('\n', " \r\n> ")));

    for (admin, missing) in [("alice --dry-run", 2), ("alice", 1), ("alice", 1), ("bob", 0)] {
        let signed = round.ok(&format!("cluster sign f cards/{admin}"));
        assert_eq!(signed["fingerprint"], created["fingerprint"]);
        assert_eq!(signed["missing"], missing);
    }
    round.refuses(&format!("{CREATE} f"), "already exists");

    for damaged in [text.repeat(2), text.replace("-----END", ""), text.replacen('\n', "\nAAAA", 1)] {
        round.write("f", &damaged);
        round.refuses("cluster sign f cards/alice", "not a valid cluster file");
    }
}

#[test]
fn admin_whose_key_was_swapped_signs_nothing() {
    let round = Round::issued();
    round.ok(&format!("{CREATE} f"));
    round.ok("admin init real --cluster prod --tenant acme --name alice");
    let before = round.read("f");
    round.refuses("cluster sign f real", "changes the admin alice");
    assert_eq!(round.read("f"), before);
}

#[test]
fn summary_shows_every_rule_as_plain_text() {
    let round = Round::issued();
    let rule = r#"@id("hidden") permit (principal, action == Action::"wrap", resource);"#;
    round.write("rules/policy.cedar", &format!("// \u{1b}[8m\r{rule}\n"));
    let service = "ops --for pay --key hot --asset ETH --payee 0x70997970C51812dc3A010C7d01b50e0d17dc79C8 --limit 0.01";
    let args: Vec<_> = CREATE.split(' ').chain(["f", "--rules", "rules", "--service", service]).collect();

    let RunResult { stdout, stderr, .. } = round.0.tally(&args);
    for part in ["\n  | @id(\"hidden\")", "ops-service", "0x7099", "node-1 at node-1.example:7101", "admins-only-veto"]
    {
        assert!(stdout.contains(part), "{part}: {stdout}{stderr}");
    }
    assert!(!stdout.contains(['\u{1b}', '\r']));
}

#[test]
fn wrong_groups_names_clusters_and_versions_are_refused() {
    let round = Round::new();
    round.refuses(&format!("{CREATE} f --groups node-1-operator=operators"), "no further rights");
    round.refuses(&format!("{CREATE} f --groups typo=auditors"), "no enrolment file has the client typo");
    round.refuses(&ISSUE.replace("prod", "staging"), "the CA is for `staging`");

    round.ok("client init cards/other --cluster prod --tenant acme --id node-1");
    round.refuses(ISSUE, "also named node-1");
    assert!(!round.0.path("ca").exists());

    round.write("cards/bob/card.toml", &round.read("cards/bob/card.toml").replace(env!("CARGO_PKG_VERSION"), "9.9.9"));
    round.refuses(&format!("{CREATE} f"), "install one version everywhere");
}

#[test]
fn company_ca_with_an_intermediate_works_unless_a_client_gets_a_nodes_host() {
    let round = Round::new();
    assert_eq!(round.run(&format!("{CREATE} f")).code, 4);
    round.ok("cert show certs/node-1-operator.csr");

    let ca = |name: &str| {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        params
    };
    let root = CertifiedIssuer::self_signed(ca("root"), KeyPair::generate().unwrap()).unwrap();
    let middle = CertifiedIssuer::signed_by(ca("middle"), KeyPair::generate().unwrap(), &root).unwrap();
    let issue = |serial: u8, key: &str, name: &str, host: &str| {
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        params.subject_alt_names.push(SanType::URI(format!("spiffe://prod/{name}").try_into().unwrap()));
        let key = KeyPair::from_pem(&round.read(&format!("cards/{key}.key"))).unwrap();
        let leaf = params.signed_by(&key, &middle).unwrap();
        round.write(&format!("certs/{serial}.crt"), &[leaf.pem(), middle.pem()].concat());
    };
    round.write("certs/ca.pem", &root.pem());
    issue(1, "node-1/node", "node/node-1", "node-1.example");
    issue(2, "node-1/client/client", "client/node-1-operator", "desk.example");
    issue(3, "alice/client", "client/alice", "desk.example");
    issue(4, "bob/client", "client/bob", "desk.example");
    issue(5, "ops/client", "client/ops", "node-1.example");
    round.refuses(&format!("{CREATE} f"), "pose as the node");

    issue(5, "ops/client", "client/ops", "desk.example");
    round.ok(&format!("{CREATE} f"));
}
