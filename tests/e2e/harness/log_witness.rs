//! A real log witness, `litewitness`, and a time-stamp authority that runs `openssl ts`. Both listen on loopback.

use super::cluster::KillOnDrop;
use super::wait::wait_blocking;
use super::{ports, stock};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper_util::rt::TokioIo;
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsStr;
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// Runs a program in `dir`, with the SSH agent of that directory, and returns its output.
fn run(dir: &Path, program: impl AsRef<OsStr>, args: &str) -> Vec<u8> {
    let mut command = Command::new(program);
    let output = command.args(args.split(' ')).current_dir(dir).env("SSH_AUTH_SOCK", "agent").output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", stock::output_text(&output));
    output.stdout
}

fn sink(name: &str, kind: &str, port: u16) -> String {
    format!(
        "[[sink]]\nname = \"{name}\"\nkind = \"{kind}\"\nurl = \"http://127.0.0.1:{port}\"\n\
         allow = [\"127.0.0.1\"]\ninterval = \"1s\"\n"
    )
}

pub struct LogWitness {
    pub verifier_key: String,
    name: String,
    port: u16,
    server: Option<KillOnDrop>,
    _agent: KillOnDrop,
    dir: TempDir,
}

impl LogWitness {
    pub fn start(name: &str) -> Self {
        let dir = TempDir::new().unwrap();
        let mut agent = Command::new("ssh-agent");
        agent.args(["-D", "-a", "agent"]).current_dir(dir.path()).stdout(Stdio::null());
        let agent = KillOnDrop(agent.spawn().expect("ssh-agent is missing: run `make setup`"));
        wait_blocking("ssh-agent listens", || UnixStream::connect(dir.path().join("agent")).ok());
        // The final space gives an empty passphrase.
        run(dir.path(), "ssh-keygen", "-q -t ed25519 -f key -N ");
        run(dir.path(), "ssh-add", "key");
        let verifier_key = String::new();
        let name = name.into();
        let mut this = Self { verifier_key, name, port: ports::free(), server: None, _agent: agent, dir };
        this.launch();
        this
    }

    pub fn launch(&mut self) {
        let dir = self.dir.path();
        let fingerprint = String::from_utf8(run(dir, "ssh-keygen", "-l -f key.pub")).unwrap();
        let address = format!("127.0.0.1:{}", self.port);
        let mut server = Command::new(stock::go_tools().join("litewitness"));
        server.args(["-name", &self.name, "-ssh-agent", "agent", "-listen", &address]);
        server.args(["-key", fingerprint.split(' ').nth(1).unwrap()]);
        server.current_dir(dir).stderr(std::fs::File::create(dir.join("log")).unwrap());
        self.server = Some(KillOnDrop(server.spawn().unwrap()));
        wait_blocking("litewitness listens", || TcpStream::connect(&address).ok());
        let log = std::fs::read_to_string(dir.join("log")).unwrap();
        self.verifier_key = log.split_whitespace().find_map(|word| word.strip_prefix("vkey=")).unwrap().into();
    }

    /// From now on, it accepts connections but never responds.
    pub fn hang(&self) {
        kill_process(Pid::from_child(&self.server.as_ref().unwrap().0), Signal::STOP).unwrap();
    }

    pub fn kill(&mut self) {
        self.server = None;
    }

    /// Registers the log that has this verifier key.
    pub fn register(&self, log_key: &str) {
        let program = stock::go_tools().join("witnessctl");
        let origin = log_key.split('+').next().unwrap();
        run(self.dir.path(), &program, &format!("add-log -origin {origin}"));
        run(self.dir.path(), &program, &format!("add-key -origin {origin} -key {log_key}"));
    }

    /// A `[[sink]]` that submits a checkpoint every second.
    pub fn sink(&self, name: &str) -> String {
        format!("{}verifier_key = \"{}\"\n", sink(name, "witness", self.port), self.verifier_key)
    }
}

pub struct TimestampAuthority {
    port: u16,
    dir: TempDir,
}

impl TimestampAuthority {
    pub async fn start() -> Self {
        let dir = TempDir::new().unwrap();
        std::fs::write(dir.path().join("tsa.cnf"), include_str!("tsa.cnf")).unwrap();
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tsa.key";
        run(dir.path(), "openssl", &format!("req -x509 -config tsa.cnf {key} -out tsa.pem"));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let path = dir.path().to_owned();
        tokio::spawn(async move {
            // One connection at a time, because the calls of OpenSSL share their files.
            while let Ok((tcp, _)) = listener.accept().await {
                let service = hyper::service::service_fn(|request| Self::reply(&path, request));
                drop(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(tcp), service).await);
            }
        });
        Self { port, dir }
    }

    async fn reply(dir: &Path, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, hyper::Error> {
        assert_eq!(request.headers()["content-type"], "application/timestamp-query");
        let query = request.into_body().collect().await?.to_bytes();
        std::fs::write(dir.join("query"), query).unwrap();
        Ok(Response::new(run(dir, "openssl", "ts -reply -config tsa.cnf -queryfile query").into()))
    }

    /// A `[[sink]]` that asks for a time stamp every second.
    pub fn sink(&self, name: &str) -> String {
        sink(name, "timestamp", self.port)
    }

    /// Whether `openssl ts -verify` accepts an exported time stamp.
    pub fn verifies(&self, response: &Path) -> bool {
        let mut openssl = Command::new("openssl");
        openssl.args(["ts", "-verify", "-CAfile", "tsa.pem", "-in"]).arg(response).current_dir(self.dir.path());
        openssl.arg("-data").arg(response.with_extension("txt")).output().unwrap().status.success()
    }
}
