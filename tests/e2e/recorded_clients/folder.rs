//! Packs and unpacks `clients.tar.gz`, so that it depends on no machine and no path.

use super::Facts;
use crate::harness::cluster::{CLUSTER, Cluster};
use crate::harness::released;
use rcgen::SanType;
use std::io::{ErrorKind, Read as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const ARCHIVE: &str = "clients.tar.gz";

/// The placeholders in the recorded files for the directory and the PKCS#11 module.
const PLACEHOLDERS: [&str; 2] = ["/released", "/softhsm.so"];

/// The addresses are fixed, because the recorded roster contains them. The port is below the ephemeral range.
pub fn address(node: usize) -> SocketAddr {
    ([127, 84, 78, u8::try_from(node + 1).unwrap()], 20_101).into()
}

/// Waits for exclusive use of the addresses, because another test or checkout may be using them.
pub fn lock() -> TcpListener {
    loop {
        match TcpListener::bind(address(99)) {
            Ok(listener) => return listener,
            Err(error) => assert_eq!(error.kind(), ErrorKind::AddrInUse),
        }
        // The holder never accepts the connection, so the read ends when it closes its listener.
        let _ = TcpStream::connect(address(99)).and_then(|mut holder| holder.read_exact(&mut [0]));
    }
}

pub fn replace(file: &Path, from: &str, to: &str) {
    std::fs::write(file, std::fs::read_to_string(file).unwrap().replace(from, to)).unwrap();
}

/// Gives each node its fixed address, and a certificate for it.
pub fn fix_addresses(cluster: &Cluster) {
    for (i, node) in cluster.nodes.iter().enumerate() {
        for file in [&format!("{}/node.toml", node.name), "policy/roster.toml", "payouts-1/profile.toml"] {
            replace(&cluster.file(file), &format!("127.0.0.1:{}\"", node.port), &format!("{}\"", address(i)));
        }
        let uri = format!("spiffe://{CLUSTER}/node/{}", node.name);
        let name = SanType::IpAddress(address(i).ip());
        let tls = cluster.authority.renew_as(&uri, &node.tls, |params| params.subject_alt_names.push(name));
        std::fs::write(node.dir.join("node.pem"), tls.cert).unwrap();
    }
}

/// Calls `edit` with each file that names a path of this machine, that path, and its placeholder.
fn substitute_paths(cluster: &Cluster, edit: fn(&Path, &str, &str)) {
    for node in &cluster.nodes {
        let paths = [cluster.dir.path().canonicalize().unwrap(), node.hsm.module.clone()];
        for (path, placeholder) in paths.iter().zip(PLACEHOLDERS) {
            for file in ["node.toml", "token/softhsm2.conf"] {
                edit(&node.dir.join(file), path.to_str().unwrap(), placeholder);
            }
        }
    }
}

pub fn pack(cluster: &Cluster, facts: &Facts) {
    substitute_paths(cluster, replace);
    std::fs::write(cluster.file("facts.json"), serde_json::to_vec_pretty(facts).unwrap()).unwrap();
    let mut tar = Command::new("tar");
    tar.args(
        ["*.log", "*.sock", "*.reached", "intents", "payouts-2", "reader"].map(|name| format!("--exclude={name}")),
    );
    tar.args(["--sort=name", "--owner=0", "--group=0", "-I", "gzip -9n", "-cf"]);
    tar.arg(released::recorded_path(released::newest(), ARCHIVE)).arg("-C").arg(cluster.dir.path()).arg(".");
    assert!(tar.status().unwrap().success());
}

pub fn unpack(version: &str) -> (Cluster, Facts) {
    let dir = TempDir::new().unwrap();
    let mut tar = Command::new("tar");
    tar.arg("-xmpzf").arg(released::recorded_path(version, ARCHIVE)).args(["--no-same-owner", "-C"]).arg(dir.path());
    assert!(tar.status().unwrap().success());
    let cluster = Cluster::reopen(dir);
    substitute_paths(&cluster, |file, path, placeholder| replace(file, placeholder, path));
    let facts = serde_json::from_slice(&std::fs::read(cluster.file("facts.json")).unwrap()).unwrap();
    (cluster, facts)
}
