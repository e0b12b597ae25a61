//! Keys, certificates and enrolment files: file modes, overwrite protection and rejected input.
//! `tests/e2e/install.rs` runs real nodes on them.

use crate::world::{Ran, Stub, World};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};
use serde_json::Value;
use std::os::unix::fs::PermissionsExt as _;

const NODE: &str = "node init node-1 --cluster prod --name node-1 --address Node-1.example:7101 --module m.so --token t \
                    --serial 1 --pin-file pin --tallyd tallyd";
const CLIENT: &str = "client init ops --cluster prod --tenant acme --id ops --endpoint https://[::1]:7101/";
const SIGN: &str = "cert sign node-1/node.csr --authority ca";
const ENROL: &str = "policy enrol p node-1/card.toml ops/card.toml --group operators --admin alice=alice.key.pub";
const MAKERS: [&str; 4] = ["cert authority ca --cluster prod --days 200", NODE, CLIENT, "keyfile new alice.key"];

impl World {
    fn set_up() -> Self {
        let world = Self::new(Stub::Ends);
        MAKERS.iter().for_each(|line| drop(world.done(line)));
        world
    }

    fn line(&self, line: &str) -> Ran {
        self.tally(&line.split_whitespace().collect::<Vec<_>>())
    }

    fn done(&self, line: &str) -> Value {
        let ran = self.line(&format!("--json {line}"));
        assert_eq!(ran.code, 0, "{line}: {}{}", ran.stdout, ran.stderr);
        ran.json()
    }

    fn misused(&self, line: &str, words: &str) {
        let ran = self.line(line);
        assert!(ran.code == 2 && ran.stderr.contains(words), "{line}: {} {}", ran.code, ran.stderr);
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
    let world = World::set_up();
    let keys = ["ca/ca.key", "node-1/node.key", "ops/client.key", "ops/intent.key", "alice.key"];
    let mode = |name| world.path(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!((keys.map(mode), mode("ca"), mode("ops/card.toml")), ([0o400; 5], 0o700, 0o644));
    let before = keys.map(|key| world.text(key));
    MAKERS.iter().for_each(|line| world.misused(line, "never overwritten"));
    world.misused(&format!("{SIGN} --client ops --out ca/ca.key"), "never overwritten");
    std::os::unix::fs::symlink("nowhere", world.path("link")).unwrap();
    world.misused("keyfile new link", "never overwritten");
    assert_eq!(world.line("keyfile show alice.key").stdout, world.text("alice.key.pub"));
    world.misused("keyfile show alice.key.pub", "is a public key");
    world.misused("policy enrol p node-1/card.toml --admin alice=alice.key", "must end in .pub");

    world.done(ENROL);
    let new = world.done("cert renew ops --new-key")["tls_spki_sha256"].clone();
    assert_eq!(world.done("cert renew ops --new-key")["tls_spki_sha256"], new);
    assert_eq!(world.done("cert show ops/client.csr")["request"]["tls_spki_sha256"], new);
    world.done("cert sign ops/client.csr --authority ca --client ops --out new.pem");
    world.misused("cert install ops new.pem --ca ca/ca.pem", "--bundle");
    world.misused("cert install ops new.pem --ca ca/ca.pem --bundle p", "does not list the new key");
    assert_eq!(keys.map(|key| world.text(key)), before);
    assert_eq!(world.done("policy enrol p ops/card.toml")["cards"][0]["outcome"], "TLS key added");
    world.done("cert install ops new.pem --ca ca/ca.pem --bundle p");
    assert_eq!(world.text(&format!("ops/client.key.before-{:.8}", new.as_str().unwrap())), before[2]);
    assert_eq!(world.done("client card ops")["card"]["tls_spki_sha256"][0], new);
    tally_client::Profile::load(&world.path("ops/profile.toml")).unwrap();
}

#[test]
fn a_certificate_that_nodes_would_refuse_is_not_installed() {
    let world = World::set_up();
    let good = world.done(&format!("{SIGN} --node node-1 --host node-1.example --out good.pem"));
    let authority = world.done("cert show ca/ca.pem");
    assert_eq!(good["certificate"]["not_after_ms"], authority["certificates"][0]["not_after_ms"]);
    world.misused("cert install node-1 good.pem", "--ca FILE");
    world.done("cert install node-1 good.pem --ca ca/ca.pem");
    world.done("cert authority other --cluster prod");
    for (out, sign, words) in [
        ("a", "node-1/node.csr --authority ca --node node-2 --host node-1.example", "spiffe://prod/node/node-1"),
        ("b", "node-1/node.csr --authority ca --node node-1 --host elsewhere.example", "node-1.example"),
        ("c", "ops/client.csr --authority ca --node node-1 --host node-1.example", "does not match the private key"),
        ("d", "node-1/node.csr --authority other --node node-1 --host node-1.example", "no trusted authority"),
    ] {
        world.done(&format!("cert sign {sign} --out {out}"));
        world.misused(&format!("cert install node-1 {out}"), words);
    }
    world.misused("cert install node-1 node-1/node.csr", "no X.509 certificate");
    world.misused("cert sign good.pem --authority ca --client ops --out e", "certificate request");
    world.misused(&format!("{SIGN} --node node-1 --host node-1.example:7101 --out e"), "without scheme and port");
    assert_eq!(world.text("node-1/node.pem"), world.text("good.pem"));
}

#[test]
fn corporate_chain_in_windows_format_is_installed_and_the_old_ca_is_retained() {
    let world = World::set_up();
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

    let (mut ended, mut web) = (params.clone(), params.clone());
    ended.not_after = rcgen::date_time_ymd(2001, 1, 1);
    web.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    for (bad, words) in [(ended, "expired"), (web, "client authentication")] {
        world.put("bad.pem", chain(&bad));
        world.misused("cert install node-1 bad.pem --ca root.cer", words);
    }
    let good = chain(&params);
    let saved = format!("\u{feff}{}", good.replace('\n', " \r\n"));
    world.put("chain.pem", saved.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    world.done("cert install node-1 chain.pem --ca root.cer");
    assert_eq!(world.text("node-1/node.pem"), good);
    assert_eq!(world.text("node-1/ca.pem"), world.text("ca/ca.pem") + &root.pem());
}

#[test]
fn enrolment_file_can_add_only_its_own_keys() {
    let world = World::set_up();
    world.done(&format!("{ENROL} --dry-run"));
    assert!(!world.path("p").exists());
    world.done(ENROL);
    let (roster, client, node) =
        (world.text("p/roster.toml"), world.text("ops/card.toml"), world.text("node-1/card.toml"));
    let admin = format!("[[admin]]\nname = \"eve\"\nkeys = [\"{}\"]\n", world.text("alice.key.pub").trim());
    for (card, words) in [
        (format!("{client}groups = [\"operators\"]\n"), "only the admins"),
        (format!("admins_needed = 1\n{client}{admin}"), "and nothing else"),
        (client.replace("prod", "test"), "for cluster `test`"),
        (client.replace("acme", "other"), "another tenant"),
        (client.replace("\"ops\"", "\"twin\""), "public key"),
        (node.replace("7101", "7102"), "tally policy nodes"),
    ] {
        world.put("bad.toml", card);
        world.misused("policy enrol p bad.toml", words);
    }
    world.misused("policy enrol p --admins-needed 2", "nothing was written");
    world.put("again.toml", format!("\u{feff}{}", client.replace('\n', "\r\n")));
    world.done("policy enrol p again.toml node-1/card.toml");
    assert_eq!(world.text("p/roster.toml"), roster);

    // Somebody has changed the node's entry on its way to the admins.
    world.put("p/roster.toml", roster.replace("7101", "7102"));
    let signed = world.done("policy sign p --key alice.key --out 1.bundle");
    world.misused(
        &format!("node pin node-1 1.bundle --digest {}", signed["bundle"]["digest"].as_str().unwrap()),
        "as in its enrolment file",
    );
}
