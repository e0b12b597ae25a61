//! Keys, certificates and enrolment files: file modes, overwrite protection and rejected input.
//! `tests/e2e/install.rs` runs real nodes on them.

use crate::world::{RunResult, Stub, TestEnv};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};
use serde_json::Value;
use std::os::unix::fs::PermissionsExt as _;

const NODE: &str = "node init node-1 --cluster prod --name node-1 --address Node-1.example:7101 --module m.so \
     --token t --serial 1 --pin-file pin --tallyd tallyd";
const CLIENT: &str = "client init ops --cluster prod --tenant acme --id ops --endpoint https://[::1]:7101/";
const SIGN: &str = "cert sign node-1/node.csr --authority ca";
const ENROL: &str = "policy enrol p node-1/card.toml ops/card.toml --group operators --admin alice=alice.key.pub";
const SETUP_COMMANDS: [&str; 4] =
    ["cert authority ca --cluster prod --days 200", NODE, CLIENT, "keyfile new alice.key"];

impl TestEnv {
    fn set_up() -> Self {
        let world = Self::new(Stub::Exits);
        SETUP_COMMANDS.iter().for_each(|line| drop(world.run_ok(line)));
        world
    }

    fn run_line(&self, line: &str) -> RunResult {
        self.tally(&line.split_whitespace().collect::<Vec<_>>())
    }

    fn run_ok(&self, line: &str) -> Value {
        let result = self.run_line(&format!("--json {line}"));
        assert_eq!(result.code, 0, "{line}: {}{}", result.stdout, result.stderr);
        result.json()
    }

    fn assert_usage_error(&self, line: &str, phrase: &str) {
        let result = self.run_line(line);
        assert!(result.code == 2 && result.stderr.contains(phrase), "{line}: {} {}", result.code, result.stderr);
    }

    fn text(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    fn put(&self, name: &str, bytes: impl AsRef<[u8]>) {
        std::fs::write(self.path(name), bytes).unwrap();
    }
}

#[test]
fn key_files_are_owner_only_and_never_overwritten() {
    let world = TestEnv::set_up();
    let keys = ["ca/ca.key", "node-1/node.key", "ops/client.key", "ops/intent.key", "alice.key"];
    let mode = |name| world.path(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!((keys.map(mode), mode("ca"), mode("ops/card.toml")), ([0o400; 5], 0o700, 0o644));
    let before = keys.map(|key| world.text(key));
    for line in SETUP_COMMANDS {
        world.assert_usage_error(&line.replace("prod", "other"), "never overwritten");
    }
    world.assert_usage_error(&format!("{SIGN} --client ops --out ca/ca.key"), "never overwritten");
    std::os::unix::fs::symlink("nowhere", world.path("link")).unwrap();
    world.assert_usage_error("keyfile new link", "never overwritten");
    assert_eq!(world.run_line("keyfile show alice.key").stdout, world.text("alice.key.pub"));
    world.assert_usage_error("keyfile show alice.key.pub", "is a public key");
    world.assert_usage_error("policy enrol p node-1/card.toml --admin alice=alice.key", "must end in .pub");

    world.run_ok(ENROL);
    let new = world.run_ok("cert renew ops --new-key")["tls_spki_sha256"].clone();
    assert_eq!(world.run_ok("cert renew ops --new-key")["tls_spki_sha256"], new);
    assert_eq!(world.run_ok("cert show ops/client.csr")["request"]["tls_spki_sha256"], new);
    world.run_ok("cert sign ops/client.csr --authority ca --client ops --out new.pem");
    world.assert_usage_error("cert install ops new.pem --ca ca/ca.pem", "--bundle");
    world.assert_usage_error("cert install ops new.pem --ca ca/ca.pem --bundle p", "does not list the new key");
    assert_eq!(keys.map(|key| world.text(key)), before);
    assert_eq!(world.run_ok("policy enrol p ops/card.toml")["cards"][0]["outcome"], "TLS key added");
    world.run_ok("cert install ops new.pem --ca ca/ca.pem --bundle p");
    assert_eq!(world.text(&format!("ops/client.key.before-{:.8}", new.as_str().unwrap())), before[2]);
    assert_eq!(world.run_ok("client card ops")["card"]["tls_spki_sha256"][0], new);
    tally_client::Profile::load(&world.path("ops/profile.toml")).unwrap();
}

#[test]
fn a_key_with_mode_0440_is_accepted_only_if_root_owns_it() {
    let world = TestEnv::set_up();
    for (mode, is_accepted) in [(0o440, rustix::process::geteuid().is_root()), (0o444, false), (0o460, false)] {
        std::fs::set_permissions(world.path("node-1/node.key"), std::fs::Permissions::from_mode(mode)).unwrap();
        assert_eq!(world.run_line("cert renew node-1").code == 0, is_accepted, "{mode:o}");
    }
}

#[test]
fn one_bad_request_prevents_all_certificates_and_the_new_authority() {
    let world = TestEnv::set_up();
    let issue = "cert issue --authority new --out certs --node node-1 node-1.example,::1 node-1/node.csr";
    world.assert_usage_error(issue, "--new-authority");
    for (client, phrase) in [("ops ops/card.toml", "certificate request"), ("node-1 ops/client.csr", "written twice")] {
        world.assert_usage_error(&format!("{issue} --new-authority prod --client {client}"), phrase);
    }
    assert!(!world.path("new").exists() && !world.path("certs").exists());
    let issued = world.run_ok(&format!("{issue} --new-authority prod"));
    assert_eq!(issued["certificates"][0]["certificate"]["hosts"], serde_json::json!(["node-1.example", "::1"]));
    assert_eq!(issued["next_steps"][0]["who"], "the operator of node-1");
}

#[test]
fn a_certificate_that_nodes_would_refuse_is_not_installed() {
    let world = TestEnv::set_up();
    let good = world.run_ok(&format!("{SIGN} --node node-1 --host node-1.example --out good.pem"));
    let authority = world.run_ok("cert show ca/ca.pem");
    assert_eq!(good["certificate"]["not_after_ms"], authority["certificates"][0]["not_after_ms"]);
    world.assert_usage_error("cert install node-1 good.pem", "--ca FILE");
    world.run_ok("cert install node-1 good.pem --ca ca/ca.pem");
    world.run_ok("cert authority other --cluster prod");
    for (out, sign, phrase) in [
        ("a", "node-1/node.csr --authority ca --node node-2 --host node-1.example", "spiffe://prod/node/node-1"),
        ("b", "node-1/node.csr --authority ca --node node-1 --host elsewhere.example", "node-1.example"),
        ("c", "ops/client.csr --authority ca --node node-1 --host node-1.example", "does not match the private key"),
        ("d", "node-1/node.csr --authority other --node node-1 --host node-1.example", "no trusted authority"),
    ] {
        world.run_ok(&format!("cert sign {sign} --out {out}"));
        world.assert_usage_error(&format!("cert install node-1 {out}"), phrase);
    }
    world.assert_usage_error("cert install node-1 node-1/node.csr", "no X.509 certificate");
    world.assert_usage_error("cert sign good.pem --authority ca --client ops --out e", "certificate request");
    world.assert_usage_error(
        &format!("{SIGN} --node node-1 --host node-1.example:7101 --out e"),
        "without scheme and port",
    );
    assert_eq!(world.text("node-1/node.pem"), world.text("good.pem"));
}

#[test]
fn corporate_chain_in_windows_format_is_installed_and_the_old_ca_is_retained() {
    let world = TestEnv::set_up();
    std::fs::copy(world.path("ca/ca.pem"), world.path("node-1/ca.pem")).unwrap();
    let authority = |name: &str| {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        params
    };
    let root = CertifiedIssuer::self_signed(authority("root"), KeyPair::generate().unwrap()).unwrap();
    let issuing = CertifiedIssuer::signed_by(authority("issuing"), KeyPair::generate().unwrap(), &root).unwrap();
    let key = KeyPair::from_pem(&world.text("node-1/node.key")).unwrap();
    let mut params = CertificateParams::new(["node-1.example".into()]).unwrap();
    params.subject_alt_names.push(SanType::URI("spiffe://prod/node/node-1".try_into().unwrap()));
    let chain = |params: &CertificateParams| params.signed_by(&key, &issuing).unwrap().pem() + &issuing.pem();
    world.put("root.cer", root.der());

    let mut ended = params.clone();
    let mut web = params.clone();
    ended.not_after = rcgen::date_time_ymd(2001, 1, 1);
    web.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    for (bad, phrase) in [(ended, "expired"), (web, "client authentication")] {
        world.put("bad.pem", chain(&bad));
        world.assert_usage_error("cert install node-1 bad.pem --ca root.cer", phrase);
    }
    let good = chain(&params);
    let saved = format!("\u{feff}{}", good.replace('\n', " \r\n"));
    world.put("chain.pem", saved.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    world.run_ok("cert install node-1 chain.pem --ca root.cer");
    assert_eq!(world.text("node-1/node.pem"), good);
    assert_eq!(world.text("node-1/ca.pem"), world.text("ca/ca.pem") + &root.pem());
}

#[test]
fn enrolment_file_can_add_only_its_own_keys() {
    let world = TestEnv::set_up();
    world.run_ok(&format!("{ENROL} --dry-run"));
    assert!(!world.path("p").exists());
    world.run_ok(ENROL);
    let roster = world.text("p/roster.toml");
    let client = world.text("ops/card.toml");
    let node = world.text("node-1/card.toml");
    let admin = format!("[[admin]]\nname = \"eve\"\nkeys = [\"{}\"]\n", world.text("alice.key.pub").trim());
    for (enrolment, phrase) in [
        (format!("{client}groups = [\"operators\"]\n"), "only the admins"),
        (format!("admins_needed = 1\n{client}{admin}"), "and nothing else"),
        (client.replace("prod", "test"), "for cluster `test`"),
        (client.replace("acme", "other"), "another tenant"),
        (client.replace("\"ops\"", "\"twin\""), "public key"),
        (node.replace("7101", "7102"), "tally policy nodes"),
    ] {
        world.put("bad.toml", enrolment);
        world.assert_usage_error("policy enrol p bad.toml", phrase);
    }
    world.assert_usage_error("policy enrol p --admins-needed 2", "nothing was written");
    world.put("again.toml", format!("\u{feff}{}", client.replace('\n', "\r\n")));
    world.run_ok("policy enrol p again.toml node-1/card.toml");
    assert_eq!(world.text("p/roster.toml"), roster);

    // Somebody has changed the node's entry on its way to the admins.
    world.put("p/roster.toml", roster.replace("7101", "7102"));
    let signed = world.run_ok("policy sign p --key alice.key --out 1.bundle");
    world.assert_usage_error(
        &format!("node pin node-1 1.bundle --digest {}", signed["bundle"]["digest"].as_str().unwrap()),
        "as in its enrolment file",
    );
}
