//! The first node of a cluster as replicas on PostgreSQL, behind one address.

use super::certs::write_secret;
use super::cluster::{Cluster, HOLD_FILE, tallyd};
use super::ports;
use super::wait::{wait_for, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tally_client::{Client, Profile, ReplicasInfo};
use tokio::net::{TcpListener, TcpStream};

/// One `tallyd` of the node.
pub struct Replica {
    pub port: u16,
    pub direct: u16,
    pub config: PathBuf,
    child: Option<Child>,
}

/// `[store]`, with the URL in a file beside the configuration.
pub fn section(dir: &Path, name: &str, url: &str, advertise: &str) -> String {
    write_secret(&dir.join(format!("{name}.url")), url.as_bytes());
    format!(
        "[store]\nengine = \"postgres\"\nurl_file = \"{name}.url\"\nadvertise = \"{advertise}\"\nsynchronous_standby = false\n"
    )
}

/// Runs `tallyd --store-to` and returns its JSON report.
pub fn move_store(config: &Path, to: &str) -> serde_json::Value {
    let done = tallyd(config).args(["--store-to", to, "--json"]).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    serde_json::from_slice(&done.stdout).unwrap()
}

/// Prepares a replica for each URL and migrates the store, without starting them. The roster's address is proxied to
/// the replicas round-robin, like a host name with several addresses.
pub async fn prepare(cluster: &Cluster, urls: &[String]) -> Vec<Replica> {
    let node = &cluster.nodes[0];
    let usual = std::fs::read_to_string(node.dir.join("node.toml")).unwrap();
    let make = |(i, url): (usize, &String)| {
        let name = format!("replica-{i}");
        let port = ports::free();
        let direct = ports::free();
        let text = usual
            .replace(&format!(":{}\"", node.port), &format!(":{port}\""))
            .replace("\"data\"", &format!("\"{name}\""));
        let store = section(&node.dir, &name, url, &format!("127.0.0.1:{port}"));
        let config = node.dir.join(format!("{name}.toml"));
        std::fs::write(&config, format!("{text}{store}direct_listen = \"127.0.0.1:{direct}\"\n")).unwrap();
        Replica { port, direct, config, child: None }
    };
    let replicas: Vec<_> = urls.iter().enumerate().map(make).collect();
    assert!(tallyd(&replicas[0].config).arg("--new-store").output().unwrap().status.success());
    move_store(&replicas[0].config, "postgres");
    std::os::unix::fs::symlink("replica-0.log", node.dir.join("tallyd.log")).unwrap();
    let listener = TcpListener::bind(("127.0.0.1", node.port)).await.unwrap();
    tokio::spawn(load_balance(listener, replicas.iter().map(|replica| replica.port).collect()));
    replicas
}

async fn load_balance(listener: TcpListener, ports: Arc<[u16]>) {
    let next = AtomicUsize::new(0);
    while let Ok((mut caller, _)) = listener.accept().await {
        let first = next.fetch_add(1, Ordering::Relaxed);
        let ports = ports.clone();
        tokio::spawn(async move {
            for port in ports.iter().cycle().skip(first % ports.len()).take(ports.len()) {
                if let Ok(mut replica) = TcpStream::connect(("127.0.0.1", *port)).await {
                    let _closed = (caller.set_nodelay(true), replica.set_nodelay(true));
                    return drop(tokio::io::copy_bidirectional(&mut caller, &mut replica).await);
                }
            }
        });
    }
}

/// A client for `id` that uses only this port and does not retry.
pub fn client_at(cluster: &Cluster, id: &str, port: u16) -> Client {
    let mut profile = Profile::load(&cluster.dir.path().join(id).join("profile.toml")).unwrap();
    profile.endpoints = vec![format!("https://127.0.0.1:{port}")];
    Client::new(profile).unwrap().once()
}

/// Waits for an owner other than `not` with at least `followers` caught-up followers. Returns its index and status.
pub async fn owner(
    cluster: &Cluster,
    replicas: &[Replica],
    not: Option<usize>,
    followers: usize,
) -> (usize, ReplicasInfo) {
    let requested = || replicas.iter().enumerate().filter(|(i, replica)| Some(*i) != not && replica.child.is_some());
    wait_for("a replica is the owner", async || {
        for (i, replica) in requested() {
            let Ok(node) = client_at(cluster, "payouts-1", replica.port).node().await else { continue };
            let status = node.replicas.unwrap();
            let level = status.followers.iter().filter(|f| f.silent.as_secs() < 3 && f.behind < 100).count();
            if status.owner == format!("127.0.0.1:{}", replica.port) && level >= followers {
                return Some((i, status));
            }
        }
        None
    })
    .await
}

impl Replica {
    pub fn launch(&mut self) {
        self.launch_with(tallyd(&self.config));
    }

    /// Starts the replica with this command, which may be that of another release.
    pub fn launch_with(&mut self, mut command: std::process::Command) {
        let log = std::fs::File::options().create(true).append(true).open(self.config.with_extension("log")).unwrap();
        let hold = self.config.with_file_name(HOLD_FILE);
        self.child = Some(command.env("TALLY_HOLD", hold).stdout(Stdio::null()).stderr(log).spawn().unwrap());
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(self.child.as_ref().unwrap()), signal).unwrap();
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        self.child.take().map(|mut child| (child.kill(), child.wait()));
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub fn stop(&mut self) {
        self.signal(Signal::TERM);
        assert!(self.child.take().unwrap().wait().unwrap().success(), "{}", self.log());
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.config.with_extension("log")).unwrap_or_default()
    }

    /// Waits until its log has these words.
    pub async fn wait_for_log(&self, phrase: &str) {
        wait_until(&format!("a replica logs `{phrase}`"), async || self.log().contains(phrase)).await;
    }

    /// Simulates the loss of the replica's disk.
    pub fn wipe(&mut self) {
        self.kill();
        std::fs::remove_dir_all(self.config.with_extension("")).unwrap();
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = self.log();
            let is_news = |line: &&str| line.starts_with("tallyd:") || !line.contains("refused");
            let lines: Vec<_> = log.lines().filter(is_news).collect();
            println!("{}:\n{}", self.config.display(), lines[lines.len().saturating_sub(40)..].join("\n"));
        }
    }
}
