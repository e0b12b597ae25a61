//! Responses that a real server does not give on demand. `tests/e2e/s3.rs` tests against a real one.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tally_archive::{ArchiveError, Storage as _};
use tally_archive_s3::{Addressing, S3, S3Config, parse_credentials};
use tempfile::NamedTempFile;

const CREDENTIALS: &str = "aws_access_key_id = ID\naws_secret_access_key = SECRET\naws_session_token = SECRET2=\n";

struct Server {
    listener: TcpListener,
    config: S3Config,
    credentials: NamedTempFile,
}

impl Server {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let credentials = NamedTempFile::new().unwrap();
        std::fs::write(&credentials, CREDENTIALS).unwrap();
        let config = S3Config {
            endpoint: format!("http://{}", listener.local_addr().unwrap()),
            region: "here".into(),
            bucket: "logs".into(),
            prefix: "/a/b/".into(),
            addressing: Addressing::Path,
            credentials_file: credentials.path().into(),
            ca_file: None,
            read_file: Arc::new(|path| Ok(std::fs::read(path).unwrap().into())),
            proxy: None,
            timeout: Duration::from_secs(60),
        };
        Self { listener, config, credentials }
    }

    /// Gives each response on its own connection, and returns the heads of all requests.
    fn answer(&self, responses: Vec<String>) -> JoinHandle<String> {
        let listener = self.listener.try_clone().unwrap();
        let serve = move |response: String| {
            let mut stream = listener.accept().unwrap().0;
            let mut request = head(&stream);
            if request.starts_with("CONNECT") {
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
                request += &head(&stream);
            }
            stream.write_all(response.as_bytes()).unwrap();
            request
        };
        std::thread::spawn(move || responses.into_iter().map(serve).collect())
    }
}

fn head(stream: &TcpStream) -> String {
    BufReader::new(stream).lines().map(|line| line.unwrap() + "\n").take_while(|line| line != "\n").collect()
}

fn response(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
}

fn error(status: u16, code: &str) -> String {
    response(status, "", &format!("<Error><Code>{code}</Code><Token-0>SECRET2=</Token-0></Error>"))
}

#[test]
fn upload_is_conditional_and_is_repeated_while_the_store_is_busy() {
    let server = Server::new();
    let responses = [(503, "SlowDown"), (409, "ConditionalRequestConflict"), (412, "PreconditionFailed")];
    let requests = server.answer(responses.map(|(status, code)| error(status, code)).into());
    S3::new(server.config.clone()).unwrap().put("x", b"").unwrap();
    let requests = requests.join().unwrap();
    for part in ["PUT /logs/a/b/x?", "if-none-match: *\n", "X-Amz-Security-Token=SECRET2%3D"] {
        assert_eq!(requests.matches(part).count(), 3, "{requests}");
    }
}

#[test]
fn store_without_conditional_writes_is_explained() {
    let server = Server::new();
    let requests = server.answer(vec![error(501, "NotImplemented")]);
    let error = S3::new(server.config.clone()).unwrap().put("x", b"").unwrap_err();
    assert!(error.to_string().contains("conditional writes"), "{error}");
    requests.join().unwrap();
}

#[test]
fn doubtful_responses_mean_unavailable_and_reveal_no_secret() {
    let server = Server::new();
    let s3 = S3::new(server.config.clone()).unwrap();
    let cut = response(206, "content-range: bytes 2-5/9\r\n", "2345").replace("2345", "23");
    for (responses, expected) in [
        (vec![error(403, "AccessDenied")], "s3:ListBucket"),
        (vec![error(403, "InvalidObjectState")], "must be restored"),
        (vec![error(400, "ExpiredToken")], "renew the credentials"),
        (vec![error(404, "NoSuchBucket")], "create the bucket"),
        (vec![error(404, "?X-Amz-Security-Token=SECRET2")], "404 without an error code"),
        (vec![response(307, "location: /elsewhere\r\n", "")], "endpoint and region"),
        (vec![response(200, "", "012345678")], "requested range"),
        (vec![response(206, "content-range: bytes 2-3/9\r\n", "23")], "requested range"),
        (vec![cut; 3], "connection failed"),
    ] {
        let requests = server.answer(responses);
        let error = s3.get("x", 2..6).unwrap_err();
        let text = error.to_string();
        assert!(matches!(error, ArchiveError::Unavailable { .. }) && text.contains(expected), "{text}");
        assert!(!text.contains("SECRET") && !text.contains("X-Amz"), "{text}");
        requests.join().unwrap();
    }
    let impatient = S3::new(S3Config { timeout: Duration::from_millis(50), ..server.config.clone() }).unwrap();
    assert!(impatient.get("x", 0..1).unwrap_err().to_string().contains("did not answer in time"));
}

#[test]
fn virtual_host_is_reached_through_the_proxy() {
    let server = Server::new();
    let port = server.listener.local_addr().unwrap().port();
    let endpoint = format!("http://localhost:{port}");
    let proxy = Some(server.config.endpoint.clone());
    let s3 = S3::new(S3Config { endpoint, proxy, addressing: Addressing::VirtualHost, ..server.config.clone() });
    let requests = server.answer(vec![response(206, "content-range: bytes 2-3/4\r\n", "23")]);
    assert_eq!(s3.unwrap().get("x", 2..6).unwrap(), b"23");
    let requests = requests.join().unwrap();
    assert!(requests.starts_with(&format!("CONNECT logs.localhost:{port} ")), "{requests}");
    assert!(requests.contains("GET /a/b/x?") && requests.contains("range: bytes=2-5\n"), "{requests}");
}

#[test]
fn unusable_settings_are_named_without_their_values() {
    let server = Server::new();
    let valid = || server.config.clone();
    for (config, expected) in [
        (S3Config { endpoint: "http://store.invalid".into(), ..valid() }, "https://"),
        (S3Config { endpoint: "https://id:SECRET@store.invalid".into(), ..valid() }, "`endpoint`"),
        (S3Config { bucket: "s3://logs".into(), ..valid() }, "`bucket`"),
        (S3Config { prefix: "a/../b".into(), ..valid() }, "`prefix`"),
        (S3Config { addressing: Addressing::VirtualHost, ..valid() }, "`addressing`"),
        (S3Config { proxy: Some("http://me:SECRET@proxy.invalid".into()), ..valid() }, "`proxy`"),
        (S3Config { ca_file: Some(server.credentials.path().into()), ..valid() }, "not a PEM file"),
    ] {
        let text = S3::new(config).unwrap_err().to_string();
        assert!(text.contains(expected) && !text.contains("SECRET"), "{text}");
    }
}

#[test]
fn credentials_are_read_as_tools_and_editors_write_them() {
    for file in [
        format!("\u{feff}# note\n[default]\n{CREDENTIALS}[other]\naws_access_key_id = X\n").replace('\n', "\r\n"),
        format!("[only]\nregion = here\n{CREDENTIALS}"),
        "export AWS_ACCESS_KEY_ID=ID\nAWS_SECRET_ACCESS_KEY=\"SECRET\"\nAWS_SESSION_TOKEN='SECRET2='".into(),
    ] {
        let read = parse_credentials(file.as_bytes()).unwrap();
        assert_eq!((read.key(), read.secret(), read.token()), ("ID", "SECRET", Some("SECRET2=")));
    }
    let ambiguous = format!("[a]\n{CREDENTIALS}[b]\n{CREDENTIALS}");
    for file in [ambiguous, CREDENTIALS.repeat(2), CREDENTIALS.replace('\n', " # note\n"), "ID:SECRET".into()] {
        assert!(!parse_credentials(file.as_bytes()).unwrap_err().contains("SECRET"));
    }
}
