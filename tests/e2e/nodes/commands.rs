//! A membership change made through the command line.

use crate::harness::admins;
use crate::harness::programs;
use crate::harness::wait::wait_blocking;
use std::path::Path;
use std::process::{Child, Command, Stdio};

fn tally(dir: &Path, args: &str) -> Command {
    let mut command = Command::new(programs::path("tally"));
    command.args(args.split(' ')).current_dir(dir).env("TALLY_PROFILE", "d/client/profile.toml");
    command.envs(programs::digest_env());
    command
}

/// A running `tally dev up`, which stops its nodes on SIGTERM.
struct DevCluster(Child);

impl Drop for DevCluster {
    fn drop(&mut self) {
        use rustix::process::{Pid, Signal, kill_process};
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}

#[test]
fn the_commands_replace_a_node_of_a_development_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let gives = |args: &str, code: i32, expected_text: &str| {
        let done = tally(dir.path(), args).output().unwrap();
        let text = String::from_utf8([done.stdout, done.stderr].concat()).unwrap();
        println!("$ tally {args}\n{text}{}", done.status);
        done.status.code() == Some(code) && text.contains(expected_text)
    };
    let run = |args: &str, code: i32, expected_text: &str| assert!(gives(args, code, expected_text), "{args}");
    let until = |args: &str, code: i32, expected_text: &str| {
        wait_blocking(args, || gives(args, code, expected_text).then_some(()))
    };
    run("dev init --dir d --base-port 0 --witnesses 0", 0, "");
    run("dev replace node-3 --dir d", 5, "all other nodes must run");
    let up = DevCluster(tally(dir.path(), "dev up --dir d").stdout(Stdio::null()).spawn().unwrap());
    until("node status", 0, "");
    run("key create fast --scheme ed25519 --threshold 2", 0, "");
    run("audit export --out logs", 0, "");
    run("dev replace node-9 --dir d", 2, "only node-1 to node-3");
    run("dev replace node-3 --dir d", 0, "the new node-3 has finished state sync");
    run("audit export --out logs", 1, "logs/node-3@old");
    std::fs::rename(dir.path().join("logs/node-3"), dir.path().join("logs/node-3@old")).unwrap();
    run("audit export --out logs", 0, " new)");
    run("audit verify logs --bundle d/policy.bundle", 0, "node-3 (former machine): verified");

    run("policy nodes d/policy --remove node-1 --remove node-2", 2, "1 of the nodes would remain");
    run("policy nodes d/policy --remove node-1 --dry-run", 0, "cannot be replaced");
    let identity = admins::admin(9).verifying_key();
    let tls = "9".repeat(64);
    let card = format!(
        "cluster = 'dev'\n[[node]]\nname = 'node-2'\nrole = 'signer'\naddress = '127.0.0.1:{}'\nidentity = '{identity}'\n\
         tls_spki_sha256 = '{tls}'\n",
        crate::harness::ports::free()
    );
    std::fs::write(dir.path().join("card.toml"), card).unwrap();
    run("policy nodes d/policy card.toml --rebuild", 2, "leave out --rebuild");
    run("policy nodes d/policy card.toml --remove node-3 --rebuild --dry-run", 0, "rebuilt cluster");
    run("policy nodes d/policy card.toml --remove node-1 --rebuild", 2, "node-3 would never vote");
    run("policy nodes d/policy card.toml", 0, &format!("--accept-node node-2={identity},{tls}"));
    run("policy nodes d/policy card.toml", 2, "already");
    let sign =
        "policy sign d/policy --key d/client/admins/alice.key --key d/client/admins/bob.key --out 3.bundle --previous";
    run(&format!("{sign} d/policy.bundle"), 1, "no node would accept");
    run(&format!("{sign} d/node-3/first.bundle"), 0, "2 of node-1, node-3");
    until("policy propose 3.bundle", 5, "node-1: NODE_NOT_ACCEPTED");
    let end = admins::TestBundle::read(&dir.path().join("3.bundle")).bundle.header().validity.unwrap().not_after;
    run("policy propose 3.bundle", 5, ", when this bundle expires");
    run("--json policy propose 3.bundle", 5, &end.0.to_string());
    drop(up);
    run("dev down --dir d", 0, "no nodes are running");
}
