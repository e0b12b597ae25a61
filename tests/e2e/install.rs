//! Installs a cluster with a separate command for each step, then renews certificates and keys with the commands in
//! docs/operate/certificates.md.

mod mistakes;
mod pages;
mod rounds;

use crate::harness::cluster::tallyd;
use crate::harness::wait::wait_blocking;
use crate::harness::{ports, programs};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use tally_hsm_adapter::testing::SoftHsmToken;
use tally_node::timings::TEST_TIMINGS;

const NODES: [&str; 3] = ["n1", "n2", "n3"];

struct Site {
    dir: tempfile::TempDir,
    nodes: Vec<Child>,
}

impl Drop for Site {
    fn drop(&mut self) {
        // A failed test keeps the nodes' logs.
        self.dir.disable_cleanup(std::thread::panicking());
        for node in &mut self.nodes {
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

impl Site {
    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn run(&self, line: &str) -> Result<Value, String> {
        let mut command = Command::new(programs::path("tally"));
        command.arg("--json").args(line.split_whitespace()).current_dir(self.dir.path());
        let output = command.env("TALLY_PROFILE", "ops/profile.toml").output().unwrap();
        match output.status.success() {
            true => Ok(serde_json::from_slice(&output.stdout).unwrap()),
            false => Err(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()),
        }
    }

    fn tally(&self, line: &str) -> Value {
        self.run(line).unwrap_or_else(|reported| panic!("tally {line}: {reported}"))
    }

    fn assert_fails(&self, line: &str, phrase: &str) {
        let reported = self.run(line).unwrap_err();
        assert!(reported.contains(phrase), "tally {line}: {reported}");
    }

    fn until(&self, line: &str, holds: impl Fn(&Value) -> bool) {
        let description = format!("`tally {line}` gives the expected answer in {}", self.dir.path().display());
        wait_blocking(&description, || self.run(line).ok().filter(&holds));
    }

    fn wait_all_joined(&self, version: u64) {
        let joined = |node: &Value| {
            node["bundle_version"] == version
                && node["peers"].as_array().unwrap().iter().all(|peer| peer["reachable"] == true)
        };
        self.until("node status", |status| status["nodes"].as_array().unwrap().iter().all(joined));
    }

    fn fetch(&self, dir: &str) {
        self.tally(&format!("policy fetch {dir}"));
        assert!(self.path(dir).exists());
    }

    /// Makes a fetched and changed directory the active bundle.
    fn activate(&self, dir: &str, version: u64) {
        self.tally(&format!(
            "policy sign {dir} --previous {dir}.bundle --key alice.key --key bob.key --out {version}.bundle"
        ));
        // The time lock is one second, counted by each node from when it stores the bundle. If the call takes longer,
        // the lock has ended at the called node and not yet at its peer, and the command reports that.
        if let Err(reported) = self.run(&format!("policy propose {version}.bundle")) {
            assert!(reported.contains("BUNDLE_WAITS"), "{reported}");
        }
        self.wait_all_joined(version);
    }

    fn edit(&self, name: &str, change: impl FnOnce(String) -> String) {
        std::fs::write(self.path(name), change(std::fs::read_to_string(self.path(name)).unwrap())).unwrap();
    }

    fn start(&self, name: &str) -> Child {
        let log = std::fs::File::create(self.path(name).join("log")).unwrap();
        tallyd(&self.path(name).join("node.toml"))
            .env(TEST_TIMINGS, "1")
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap()
    }

    /// Initializes a node, and returns its address.
    fn make_node(&self, name: &str) -> String {
        let hsm = SoftHsmToken::create(&self.path(&format!("{name}-token")), name).unwrap();
        let address = format!("127.0.0.1:{}", ports::free());
        let init = format!(
            "node init {name} --cluster prod --name {name} --address {address} --module {} --token {name} \
             --pin-file {name}-token/pin --env SOFTHSM2_CONF={name}-token/softhsm2.conf --serial",
            hsm.module.display()
        );
        self.assert_fails(&format!("{init} 0000"), &hsm.serial);
        let created = self.tally(&format!("{init} {}", hsm.serial));
        assert_eq!(self.tally(&format!("node card {name} --address {address}"))["card"], created["card"]);
        self.tally(&format!(
            "cert sign {name}/node.csr --authority ca --node {name} --host 127.0.0.1 --out {name}.pem"
        ));
        self.tally(&format!("cert install {name} {name}.pem --ca ca/ca.pem"));
        address
    }
}

#[test]
fn commands_in_the_manual_install_and_join_nodes_and_create_keys() {
    let mut site = Site { dir: tempfile::tempdir().unwrap(), nodes: Vec::new() };
    site.tally("cert authority ca --cluster prod");
    let endpoints = NODES.map(|name| site.make_node(name)).join(",");
    site.tally(&format!("client init ops --cluster prod --tenant acme --id ops --endpoint {endpoints}"));
    site.tally("cert sign ops/client.csr --authority ca --client ops --out ops.pem");
    site.tally("cert install ops ops.pem --ca ca/ca.pem");
    site.tally("keyfile new alice.key");
    site.tally("keyfile new bob.key --scheme p256");
    site.tally(
        "policy enrol policy n1/card.toml n2/card.toml n3/card.toml ops/card.toml --group operators \
         --admin alice=alice.key.pub --admin bob=bob.key.pub",
    );
    let signed = site.tally("policy sign policy --key alice.key --out 1.bundle");
    let digest = signed["bundle"]["digest"].as_str().unwrap();
    site.assert_fails(&format!("node pin n1 1.bundle --digest {digest}"), "cannot pin");
    site.tally("policy sign policy --key bob.key --out 1.bundle");
    site.assert_fails(&format!("node pin n1 1.bundle --digest {}", "ab".repeat(32)), "cannot pin");
    for name in NODES {
        site.tally(&format!("node pin {name} 1.bundle --digest {digest}"));
        let config = format!("{name}/node.toml");
        let checked = tallyd(&site.path(&config)).arg("--check-config").output().unwrap();
        assert!(checked.status.success(), "{checked:?}");
        // The generated configuration suits production, but this test cannot wait out a one-day time lock.
        site.edit(&config, |text| format!("mode = \"development\"\n{text}delay_max = \"1s\"\n"));
        site.nodes.push(site.start(name));
    }
    site.wait_all_joined(1);
    site.tally("key create first --scheme ed25519 --threshold 2");
    new_certificates_and_keys(&mut site);

    kill_process(Pid::from_child(&site.nodes[0]), Signal::KILL).unwrap();
    site.fetch("without-1");
    kill_process(Pid::from_child(&site.nodes[1]), Signal::KILL).unwrap();
    let fetched = site.run("policy fetch without-2");
    assert!(fetched.is_err() && !site.path("without-2").exists(), "{fetched:?}");
}

fn new_certificates_and_keys(site: &mut Site) {
    site.tally("cert renew n1");
    site.tally("cert sign n1/node.csr --authority ca --node n1 --host 127.0.0.1 --days 100 --out same.pem");
    let end = site.tally("cert install n1 same.pem")["certificate"]["not_after_ms"].to_string();
    kill_process(Pid::from_child(&site.nodes[0]), Signal::HUP).unwrap();
    site.until("node status", |status| status["nodes"][0].to_string().contains(&end));

    let card = &site.tally("cert renew n2 --new-key")["card"];
    for name in NODES {
        let seat = card["accept_node"].as_str().unwrap();
        let accepted = tallyd(&site.path(name).join("node.toml")).args(["--accept-node", seat]).output().unwrap();
        assert!(accepted.status.success(), "{accepted:?}");
    }
    site.tally("cert sign n2/node.csr --authority ca --node n2 --host 127.0.0.1 --out n2-new.pem");
    site.tally("cert renew ops --new-key");
    site.tally("cert sign ops/client.csr --authority ca --client ops --out ops-new.pem");
    site.fetch("next");
    site.assert_fails("cert install n2 n2-new.pem --bundle next.bundle", "does not list the new key");
    site.tally("policy nodes next n2/card.toml");
    site.activate("next", 2);
    site.tally("cert install n2 n2-new.pem --bundle 2.bundle");
    site.fetch("last");
    site.tally("policy enrol last ops/card.toml");
    site.activate("last", 3);
    site.tally("cert install ops ops-new.pem --bundle 3.bundle");
    // Restart the node, so that no connection still uses the old key.
    site.nodes[1].kill().unwrap();
    site.nodes[1].wait().unwrap();
    site.nodes[1] = site.start("n2");
    site.wait_all_joined(3);
}
