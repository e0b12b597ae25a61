//! Packs and unpacks the clusters that are recorded for a release, so that they depend on no machine and no path.

use super::cluster::{CLUSTER, Cluster};
use super::released;
use rcgen::SanType;
use std::io::{ErrorKind, Read as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// The placeholders in the recorded files for the directory and the PKCS#11 module.
const PLACEHOLDERS: [&str; 2] = ["/released", "/softhsm.so"];

/// Below the ephemeral range.
pub const PORT: u16 = 20_101;

/// One archive in a release's folder. The addresses of its nodes are fixed, because its roster contains them.
pub struct Recording {
    pub archive: &'static str,
    /// The third byte of the nodes' loopback addresses. No other test uses them.
    pub subnet: u8,
    pub port: u16,
}

impl Recording {
    pub fn address(&self, node: usize) -> SocketAddr {
        ([127, 84, self.subnet, u8::try_from(node + 1).unwrap()], self.port).into()
    }

    /// Waits for exclusive use of the addresses, because another test or checkout may be using them. The wait has no
    /// timeout, because it can last for several whole tests.
    pub fn lock(&self) -> TcpListener {
        let address = self.address(99);
        loop {
            match TcpListener::bind(address) {
                Ok(listener) => return listener,
                Err(error) => assert_eq!(error.kind(), ErrorKind::AddrInUse, "{address}"),
            }
            // The holder never accepts the connection, so the read ends when it closes its listener.
            let _ = TcpStream::connect(address).and_then(|mut holder| holder.read_exact(&mut [0]));
        }
    }

    /// Gives node `i` its fixed address, and a certificate for it.
    pub fn fix_address(&self, cluster: &Cluster, i: usize) {
        let node = &cluster.nodes[i];
        let address = self.address(i);
        let profiles = cluster.clients.keys().map(|id| cluster.file(id).join("profile.toml"));
        for file in profiles.chain([node.dir.join("node.toml"), cluster.file("policy/roster.toml")]) {
            replace(&file, &format!("127.0.0.1:{}\"", node.port), &format!("{address}\""));
        }
        let uri = format!("spiffe://{CLUSTER}/node/{}", node.name);
        let name = SanType::IpAddress(address.ip());
        let tls = cluster.authority.renew_as(&uri, &node.tls, |params| params.subject_alt_names.push(name));
        std::fs::write(node.dir.join("node.pem"), tls.cert).unwrap();
    }

    pub fn fix_addresses(&self, cluster: &Cluster) {
        (0..cluster.nodes.len()).for_each(|i| self.fix_address(cluster, i));
    }

    /// Writes the newest release's archive, without the files that match a pattern. The nodes must have stopped.
    pub fn pack(&self, cluster: &Cluster, excluded: &[&str]) {
        for_each_path(cluster, replace);
        let mut tar = Command::new("tar");
        tar.args(excluded.iter().map(|pattern| format!("--exclude={pattern}")));
        tar.args(["--sort=name", "--owner=0", "--group=0", "-I", "gzip -9n", "-cf"]);
        tar.arg(released::recorded_path(released::newest(), self.archive)).arg("-C").arg(cluster.dir.path()).arg(".");
        assert!(tar.status().unwrap().success());
    }

    pub fn unpack(&self, version: &str) -> Cluster {
        let dir = TempDir::new().unwrap();
        let mut tar = Command::new("tar");
        tar.arg("-xmpzf").arg(released::recorded_path(version, self.archive));
        assert!(tar.args(["--no-same-owner", "-C"]).arg(dir.path()).status().unwrap().success());
        let cluster = Cluster::reopen(dir);
        for_each_path(&cluster, |file, path, placeholder| replace(file, placeholder, path));
        cluster
    }
}

pub fn replace(file: &Path, from: &str, to: &str) {
    std::fs::write(file, std::fs::read_to_string(file).unwrap().replace(from, to)).unwrap();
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
