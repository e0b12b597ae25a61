//! A real S3 server (moto) with one bucket. It checks signatures, and the bucket has Object Lock.

use super::certs::{Authority, write_secret};
use super::stock;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tally_archive_s3::{Addressing, S3Config};
use tempfile::TempDir;

pub const BUCKET: &str = "audit-logs";
pub const REGION: &str = "us-east-1";
pub const SECRET: &str = "secret/of+the-test";

pub struct S3Server {
    process: Child,
    dir: TempDir,
    endpoint: String,
}

impl S3Server {
    /// Serves plain HTTP.
    pub fn start() -> Self {
        Self::serve("http", &[])
    }

    /// Serves HTTPS, with a certificate from a private authority.
    pub fn start_with_tls() -> Self {
        Self::serve("https", &["server.pem", "server.key"])
    }

    fn serve(scheme: &str, tls_files: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new();
        std::fs::write(dir.path().join("ca.pem"), authority.pem()).unwrap();
        authority.issue("test://s3").write(dir.path(), "server");
        let mut command = Command::new(stock::moto());
        command.arg(tally_checkout::path("tests/e2e/s3/server.py")).args([BUCKET, REGION, SECRET]).args(tls_files);
        command.current_dir(&dir).env("AWS_EC2_METADATA_DISABLED", "true").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let port = BufReader::new(process.stdout.take().unwrap()).lines().next().expect("moto did not start").unwrap();
        let server = Self { process, dir, endpoint: format!("{scheme}://127.0.0.1:{port}") };
        server.write_credentials(SECRET);
        server
    }

    pub fn endpoint(&self) -> String {
        self.endpoint.clone()
    }

    pub fn credentials_file(&self) -> PathBuf {
        self.dir.path().join("credentials")
    }

    /// Replaces the credentials file. The server accepts only [`SECRET`].
    pub fn write_credentials(&self, secret: &str) {
        let text = format!(
            "[default]\naws_access_key_id = ID\naws_secret_access_key = {secret}\naws_session_token = a/b+c=\n"
        );
        write_secret(&self.dir.path().join("new"), text.as_bytes());
        std::fs::rename(self.dir.path().join("new"), self.credentials_file()).unwrap();
    }

    pub fn config(&self) -> S3Config {
        S3Config {
            endpoint: self.endpoint(),
            region: REGION.into(),
            bucket: BUCKET.into(),
            prefix: "tally/test".into(),
            addressing: Addressing::Path,
            credentials_file: self.credentials_file(),
            ca_file: Some(self.dir.path().join("ca.pem")),
            read_file: Arc::new(|path| Ok(std::fs::read(path).unwrap().into())),
            proxy: None,
            timeout: Duration::from_secs(60),
        }
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
