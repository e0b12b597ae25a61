//! `tallyd --check-config` reports each fault and its remedy without starting the node.

use crate::harness::admins;
use crate::harness::certs::{Authority, write_secret};
use crate::harness::cluster::{CLUSTER, Cluster, tallyd};
use crate::harness::programs;
use std::path::{Path, PathBuf};
use std::process::Command;

fn run_check(config: &Path) -> (bool, String) {
    let output = tallyd(config).arg("--check-config").output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}

#[test]
fn all_configuration_errors_are_reported_together_and_nothing_is_started() {
    let cluster = Cluster::prepare(1);
    let node = &cluster.nodes[0];
    let file = node.dir.join("node.toml");
    let (good, reported) = run_check(&file);
    assert!(good && reported.contains("is valid"), "{reported}");
    assert!(!node.dir.join("data").exists());

    let text = std::fs::read_to_string(&file).unwrap();
    let pin = node.hsm.pin_file.display().to_string();
    std::fs::write(node.dir.join("open-pin"), "1\n").unwrap();
    let bad = text
        .replace("name = \"node-1\"", "name = \"node-9\"")
        .replace(&format!("cluster = \"{CLUSTER}\""), "cluster = \"another\"")
        .replace("level = \"info\"", "level = \"loud\"")
        .replace("cert = \"node.pem\"", "cert = \"missing.pem\"")
        .replace(&node.hsm.module.display().to_string(), "/nonexistent/module.so")
        .replace(&pin, &node.dir.join("open-pin").display().to_string())
        .replace("data_dir = \"data\"", "data_dir = \"node.pem/data\"")
        .replace("[metrics]\nlisten = \"127.0.0.1:0\"", &format!("[metrics]\nlisten = \"127.0.0.1:{}\"", node.port));
    std::fs::write(&file, bad).unwrap();
    let (good, reported) = run_check(&file);
    assert!(!good);
    for fault in [
        "`node-9`",
        "`another`",
        "`loud`",
        "missing.pem",
        "module.so is not a file",
        "open-pin",
        "data_dir",
        "metrics.listen",
    ] {
        assert!(reported.contains(fault), "{fault} is not told: {reported}");
    }
    assert!(reported.contains("8 faults") && reported.matches("\n- ").count() == 8, "{reported}");
}

/// A fixture that injects one fault at a time into node 1's files.
struct Fixture {
    cluster: Cluster,
    text: String,
}

impl Fixture {
    fn new(cluster: Cluster) -> Self {
        let text = std::fs::read_to_string(cluster.nodes[0].dir.join("node.toml")).unwrap();
        Self { cluster, text }
    }

    fn dir(&self) -> &Path {
        &self.cluster.nodes[0].dir
    }

    /// Changes the configuration once, and asserts that exactly one fault is reported and contains `phrases`.
    fn assert_fault(&self, from: &str, to: &str, phrases: &[&str]) {
        assert!(self.text.contains(from), "{from}");
        let file = self.dir().join("changed.toml");
        std::fs::write(&file, self.text.replacen(from, to, 1)).unwrap();
        let (good, reported) = run_check(&file);
        assert!(!good && reported.contains("1 fault\n- ") && reported.matches("\n- ").count() == 1, "{to}: {reported}");
        phrases
            .iter()
            .for_each(|phrases| assert!(reported.contains(phrases), "{to}: `{phrases}` is not in {reported}"));
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir().join(name);
        std::fs::write(&path, text).unwrap();
        path
    }
}

#[test]
fn each_configuration_file_error_suggests_a_fix() {
    let fixture = Fixture::new(Cluster::prepare(1));
    let (good, reported) = run_check(Path::new("nowhere.toml"));
    assert!(!good && reported.contains("`--config` names a node.toml"), "{reported}");
    fixture.assert_fault("mode =", "mood =", &["unknown field `mood`", "`mode`"]);
    fixture.assert_fault("cluster =", "# cluster =", &["missing field `cluster`"]);
    fixture.assert_fault("[tls]", "[tls", &["not valid", "line"]);
    let port = fixture.cluster.nodes[0].port;
    let listen = format!("listen = \"127.0.0.1:{port}\"");
    for address in ["localhost:7101", "10.0.0.1", "10.0.0.1:99999"] {
        let phrases = [address, "not a valid listen address", "an IP address of this machine and a port"];
        fixture.assert_fault(&listen, &format!("listen = \"{address}\""), &phrases);
    }
    // 203.0.113.0/24 is for documentation (RFC 5737).
    let elsewhere = format!("listen = \"203.0.113.7:{port}\"");
    fixture.assert_fault(
        &listen,
        &elsewhere,
        &["`listen` is 203.0.113.7", "no address 203.0.113.7", "use one that it has"],
    );
    let same = format!("[metrics]\n{listen}");
    fixture.assert_fault(
        "[metrics]\nlisten = \"127.0.0.1:0\"",
        &same,
        &["`listen` and `metrics.listen`", "a port of its own"],
    );
    fixture.assert_fault("level = \"info\"", "level = \"loud\"", &["`loud`", "use off, error, warn"]);
    fixture.assert_fault(
        "data_dir = \"data\"",
        "data_dir = \"node.pem/data\"",
        &["no directory", "name another directory"],
    );
}

#[test]
fn each_certificate_key_and_pin_error_suggests_a_fix() {
    let fixture = Fixture::new(Cluster::prepare(1));
    let node = &fixture.cluster.nodes[0];
    let uri = format!("spiffe://{CLUSTER}/node/node-1");
    let authority = &fixture.cluster.authority;
    fixture.assert_fault("\"node.pem\"", "\"gone.pem\"", &["gone.pem", "put the PEM file there, or correct `cert`"]);
    fixture.assert_fault("\"../ca.pem\"", "\"gone.pem\"", &["gone.pem", "or correct `ca`"]);
    fixture.assert_fault("\"node.key\"", "\"gone.key\"", &["gone.key", "put the key there"]);
    fixture.write("nonsense.pem", "nonsense");
    fixture.assert_fault("\"node.pem\"", "\"nonsense.pem\"", &["holds no certificate", "a PEM file"]);
    fixture.assert_fault("\"node.key\"", "\"node.pem\"", &["node.pem holds no private key", "correct the path"]);
    fixture.write("open.key", &node.tls.key);
    fixture.assert_fault("\"node.key\"", "\"open.key\"", &["others can read it", "chmod 0400"]);

    let cert = |name: &str, issued: &crate::harness::certs::IssuedCert| drop(fixture.write(name, &issued.cert));
    let expired = authority.renew_as(&uri, &node.tls, |params| {
        params.not_before = rcgen::date_time_ymd(2020, 1, 1);
        params.not_after = rcgen::date_time_ymd(2021, 1, 1);
    });
    cert("expired.pem", &expired);
    fixture.assert_fault("\"node.pem\"", "\"expired.pem\"", &["not valid now", "expired", "renewed for the same key"]);
    cert("early.pem", &authority.renew_as(&uri, &node.tls, |p| p.not_before = rcgen::date_time_ymd(2099, 1, 1)));
    fixture.assert_fault("\"node.pem\"", "\"early.pem\"", &["not valid now", "it is not valid yet", "clock"]);
    cert("foreign.pem", &Authority::new().renew(&uri, &node.tls));
    fixture.assert_fault("\"node.pem\"", "\"foreign.pem\"", &["not valid now", "another authority", "add the other"]);
    let server_only = |p: &mut rcgen::CertificateParams| p.extended_key_usages.truncate(1);
    cert("server.pem", &authority.renew_as(&uri, &node.tls, server_only));
    fixture.assert_fault("\"node.pem\"", "\"server.pem\"", &["not valid now", "clientAuth"]);
    let another = authority.issue(&uri);
    cert("another.pem", &another);
    fixture.assert_fault("\"node.pem\"", "\"another.pem\"", &["do not match", "must belong together"]);
    write_secret(&fixture.dir().join("another.key"), another.key.as_bytes());
    let both = "cert = \"node.pem\"\nkey = \"node.key\"";
    let phrases = ["is not the one that the roster names", "renewed for the old key"];
    fixture.assert_fault(both, "cert = \"another.pem\"\nkey = \"another.key\"", &phrases);

    let pin = node.hsm.pin_file.display().to_string();
    fixture.write("open-pin", "1234\n");
    fixture.assert_fault(&pin, "open-pin", &["open-pin", "mode 0400 or 0600"]);
    fixture.assert_fault(&pin, "no-pin", &["no-pin", "cannot be read", "a file with one line, the PIN"]);
    write_secret(&fixture.dir().join("empty-pin"), b"\n");
    fixture.assert_fault(&pin, "empty-pin", &["empty-pin", "is empty"]);
    let two = format!("pin_file = \"{pin}\"\npin_fd = 7");
    fixture.assert_fault(
        &format!("pin_file = \"{pin}\""),
        &two,
        &["exactly one of `pin_file`, `pin_fd` and `pin_credential`"],
    );
    let module = node.hsm.module.display().to_string();
    fixture.assert_fault(&module, "/nonexistent/module.so", &["module.so is not a file", "install the PKCS#11 module"]);
    fixture.write("other.so", "\u{7f}ELF and no such function");
    fixture.assert_fault(
        &module,
        "other.so",
        &["other.so is not a PKCS#11 module", "C_GetFunctionList", "correct the path"],
    );
    let pin_line = format!("pin_file = \"{pin}\"");
    let conf = node.hsm.env.1.display().to_string();
    fixture.assert_fault(&conf, "nope.conf", &["[hsm] `env`", "nope.conf is not a file", "correct `SOFTHSM2_CONF`"]);
    fixture.assert_fault(&pin_line, &format!("{pin_line}\nworkers = 0"), &["1 to 64 workers"]);
    fixture.assert_fault(&pin_line, "pin = \"998877\"", &["unknown field `pin`", "`pin_file`"]);
}

#[test]
fn tls_certificate_must_name_the_node_and_its_address() {
    let fixture = Fixture::new(Cluster::prepare(1));
    let node = &fixture.cluster.nodes[0];
    let uri = format!("spiffe://{CLUSTER}/node/node-1");
    let authority = &fixture.cluster.authority;
    let cert = |name: &str, issued: &crate::harness::certs::IssuedCert| drop(fixture.write(name, &issued.cert));
    let exact = ["does not name this node", "exactly one URI", &uri, "for the same key"];
    let uri_of =
        |p: &mut rcgen::CertificateParams| p.subject_alt_names.retain(|n| !matches!(n, rcgen::SanType::URI(_)));
    cert("bare.pem", &authority.renew_as(&uri, &node.tls, |p| p.subject_alt_names.clear()));
    cert("nameless.pem", &authority.renew_as(&uri, &node.tls, uri_of));
    let twice = rcgen::SanType::URI(format!("spiffe://{CLUSTER}/node/node-2").as_str().try_into().unwrap());
    cert("twice.pem", &authority.renew_as(&uri, &node.tls, |p| p.subject_alt_names.push(twice)));
    cert("other.pem", &authority.renew(&format!("spiffe://{CLUSTER}/node/node-2"), &node.tls));
    cert("strange.pem", &authority.renew("spiffe://another/node/node-1", &node.tls));
    for name in ["bare", "nameless", "twice", "other", "strange"] {
        fixture.assert_fault("\"node.pem\"", &format!("\"{name}.pem\""), &exact);
    }
    let hostless =
        |p: &mut rcgen::CertificateParams| p.subject_alt_names.retain(|n| matches!(n, rcgen::SanType::URI(_)));
    cert("hostless.pem", &authority.renew_as(&uri, &node.tls, hostless));
    fixture.assert_fault(
        "\"node.pem\"",
        "\"hostless.pem\"",
        &["is not for 127.0.0.1:", "address in the roster", "that host among"],
    );
}

#[test]
fn each_policy_and_roster_error_suggests_a_fix() {
    let (cluster, first) = admins::prepare();
    let fixture = Fixture::new(cluster);
    assert_eq!(run_check(&fixture.dir().join("node.toml")), (true, good(&fixture.dir().join("node.toml"))));
    fixture.assert_fault(
        "name = \"node-1\"",
        "name = \"node-9\"",
        &["has no node `node-9`", "node-1, node-2, node-3", "correct `name`"],
    );
    let cluster = format!("cluster = \"{CLUSTER}\"");
    fixture.assert_fault(&cluster, "cluster = \"another\"", &["the configuration for `another`", "correct `cluster`"]);
    // A wrong pinned bundle digest.
    let wrong = format!("sha256:{}", "ab".repeat(32));
    let digest = first.digest().to_string();
    let pinned = format!("sha256:{digest}");
    let phrases = ["not the one that [policy] pins", &digest, "tally policy show", "correct `pinned`"];
    fixture.assert_fault(&pinned, &wrong, &phrases);
    fixture.assert_fault(&pinned, "sha256:12", &["`pinned` must be `sha256:` followed by the 64 hex digits"]);
    fixture.assert_fault("first.bundle", "gone.bundle", &["gone.bundle", "correct `bundle` under [policy]"]);
    fixture.write("nonsense.bundle", "nonsense");
    fixture.assert_fault(
        "\"../first.bundle\"",
        "\"nonsense.bundle\"",
        &["nonsense.bundle", "not a signed policy bundle"],
    );
    let development = fixture.text.replace("mode = \"development\"", "mode = \"production\"");
    assert!(run_check(&fixture.write("production.toml", &development)).1.contains("`delay_max`"));

    // The endpoint for EVM libraries.
    let port = fixture.cluster.nodes[0].port;
    let rpc = |client: &str, key: &str, port: u16| {
        format!(
            "[rpc]\nlisten = \"127.0.0.1:{port}\"\nclient = \"{client}\"\nintent_key = \"{key}\"\nchains = [1]\n\
             accounts = [{{ key = \"hot\" }}]\n[tls]"
        )
    };
    let own = "../payouts-1/intent.key";
    fixture.assert_fault("[tls]", &rpc("payouts-1", own, port), &["[rpc] `listen`", "a port of its own"]);
    fixture.assert_fault("[tls]", &rpc("payouts-9", own, 1), &["no client `payouts-9`", "have it added"]);
    fixture.assert_fault(
        "[tls]",
        &rpc("payouts-1", "../reader/intent.key", 1),
        &["is not the key", "that client's own file"],
    );
    fixture.assert_fault("[tls]", &rpc("payouts-1", "gone.key", 1), &["[rpc] `intent_key`", "put the key there"]);
    fixture.write("open-intent.key", "ed25519:00\n");
    fixture.assert_fault("[tls]", &rpc("payouts-1", "open-intent.key", 1), &["chmod 0400"]);
}

fn good(file: &Path) -> String {
    format!("{} is valid; the HSM was not tested (run `tally hsm doctor` to test it)\n", file.display())
}

#[test]
fn shell_completions_and_man_page_list_every_tallyd_option() {
    let run = |args: &[&str]| {
        let output = Command::new(programs::path("tallyd")).args(args).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let help = run(&["--help"]);
    let args = help.split_whitespace().map(|word| word.trim_matches(|c: char| !c.is_ascii_lowercase() && c != '-'));
    let options: std::collections::BTreeSet<_> = args.filter(|word| word.starts_with("--")).collect();
    assert!(options.len() >= 7 && options.contains("--check-config"), "{options:?}");
    let page = run(&["--man"]);
    for option in &options {
        assert!(page.contains(&option.replace('-', "\\-")), "the page has no {option}");
        for shell in ["bash", "zsh", "fish"] {
            let script = run(&["--completion", shell]);
            // fish has no dashes in front of long names.
            assert!(script.contains(option.trim_start_matches('-')), "{shell} is not told of {option}");
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let script = dir.path().join("tallyd.bash");
    std::fs::write(&script, run(&["--completion", "bash"])).unwrap();
    let requested =
        "source \"$1\"; COMP_WORDS=(tallyd --che); COMP_CWORD=1; _tallyd tallyd --che tallyd; echo \"${COMPREPLY[@]}\"";
    let output = Command::new("bash").args(["-c", requested, "bash"]).arg(&script).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), "--check-config", "{output:?}");
    let bare = Command::new(programs::path("tallyd")).output().unwrap();
    assert!(!bare.status.success() && String::from_utf8_lossy(&bare.stderr).contains("--config"), "{bare:?}");
}
