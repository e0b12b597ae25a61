//! Packs and unpacks a recorded cluster, so that it depends on neither the machine nor the directory.

use crate::harness::cluster::{CLUSTER, Cluster};
use crate::harness::released;
use crate::harness::wait::wait_for;
use rcgen::SanType;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const ARCHIVE: &str = "stores.tar.gz";

/// The placeholders in the recorded files for the directory and the PKCS#11 module.
const PLACEHOLDERS: [&str; 2] = ["/released", "/softhsm.so"];

/// The addresses are fixed, because the recorded roster contains them. The port is below the ephemeral range.
fn address(node: usize) -> SocketAddr {
    ([127, 84, 77, u8::try_from(node + 1).unwrap()], 20_101).into()
}

/// Waits for exclusive use of the addresses, because another checkout may be running the same test.
pub async fn lock_addresses() -> TcpListener {
    wait_for("no other run uses the folder's addresses", async || TcpListener::bind(address(99)).ok()).await
}

fn replace(file: &Path, from: &str, to: &str) {
    std::fs::write(file, std::fs::read_to_string(file).unwrap().replace(from, to)).unwrap();
}

/// Gives each node its fixed address, and a certificate for it.
pub fn fix_addresses(cluster: &Cluster) {
    for (i, node) in cluster.nodes.iter().enumerate() {
        let profiles = cluster.clients.keys().map(|id| cluster.file(id).join("profile.toml"));
        for file in profiles.chain([node.dir.join("node.toml"), cluster.file("policy/roster.toml")]) {
            replace(&file, &format!("127.0.0.1:{}\"", node.port), &format!("{}\"", address(i)));
        }
        let uri = format!("spiffe://{CLUSTER}/node/{}", node.name);
        let name = SanType::IpAddress(address(i).ip());
        let tls = cluster.authority.renew_as(&uri, &node.tls, |params| params.subject_alt_names.push(name));
        std::fs::write(node.dir.join("node.pem"), tls.cert).unwrap();
    }
}

/// Calls `edit` with a file, a path of this machine that the file may name, and that path's placeholder.
fn for_each_path(cluster: &Cluster, edit: fn(&Path, &str, &str)) {
    for node in &cluster.nodes {
        let paths = [cluster.dir.path().canonicalize().unwrap(), node.hsm.module.clone()];
        for (path, placeholder) in paths.iter().zip(PLACEHOLDERS) {
            for file in ["node.toml", "token/softhsm2.conf"] {
                edit(&node.dir.join(file), path.to_str().unwrap(), placeholder);
            }
        }
    }
}

/// Writes the newest release's archive. The nodes must have stopped.
pub fn pack(cluster: &Cluster) {
    for_each_path(cluster, replace);
    let mut tar = Command::new("tar");
    tar.args(["--exclude=tallyd.log", "--sort=name", "--owner=0", "--group=0", "-I", "gzip -9n", "-cf"]);
    tar.arg(released::recorded_path(released::newest(), ARCHIVE)).arg("-C").arg(cluster.dir.path()).arg(".");
    assert!(tar.status().unwrap().success());
}

pub fn unpack(version: &str) -> Cluster {
    let dir = TempDir::new().unwrap();
    let mut tar = Command::new("tar");
    tar.arg("-xpzf").arg(released::recorded_path(version, ARCHIVE)).args(["--no-same-owner", "-C"]).arg(dir.path());
    assert!(tar.status().unwrap().success());
    let cluster = Cluster::reopen(dir);
    for_each_path(&cluster, |file, path, placeholder| replace(file, placeholder, path));
    cluster
}
