//! Settings, credentials and TLS.

use crate::server::{Server, error, http, result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tally_chain_rpc::{Endpoint, EndpointConfig, Kind};

fn write(folder: &Path, name: &str, mode: u32, content: impl AsRef<[u8]>) -> PathBuf {
    let path = folder.join(name);
    std::fs::write(&path, content).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
    path
}

#[test]
fn no_secret_reaches_an_error_even_if_the_server_echoes_it() {
    let server = Server::start(|request, number| {
        let text = format!("\u{1b}[2J{} pass@word KEY0123456789 {}", request.head, "long ".repeat(5000));
        match number % 3 {
            0 => request.answer(|_| error(-32000, &text)),
            1 => request.answer(|_| result(text.as_str())),
            _ => http(400, "", text),
        }
    });
    let folder = tempfile::tempdir().unwrap();
    let password_file = write(folder.path(), "password", 0o600, "pass@word\n");
    let place = format!("127.0.0.1:{}/v3/key0123456789?token=t0ps3cr3t", server.port);
    for settings in [
        json!({ "url": format!("http://alice:pass%40word@{place}") }),
        json!({ "url": format!("http://{place}"), "user": "alice", "password_file": password_file }),
    ] {
        for _ in 0..3 {
            let endpoint = server.endpoint_with(settings.clone());
            let error = endpoint.call_once::<u64>("m", json!([])).unwrap_err();
            assert!(error.message.contains("POST [hidden]") && error.message.len() < 450, "{error}");
            assert!(error.message.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{error:?}");
            let header = STANDARD.encode("alice:pass@word");
            assert!(server.requests()[0].head.contains(&header));
            let shown = format!("{error} {error:?} {endpoint:?}");
            for secret in ["0123456789", "t0ps3cr3t", "pass@word", "127.0.0.1", &header] {
                assert!(!shown.contains(secret), "{shown}");
            }
        }
    }
    assert!(!format!("{:?}", EndpointConfig::with_url("own", place)).contains("0123456789"));
}

#[test]
fn the_cookie_of_a_restarted_node_is_read() {
    let server = Server::start(|request, _| match request.head.contains(&STANDARD.encode("__cookie__:new")) {
        true => request.answer(|_| result(7)),
        false => http(401, "", ""),
    });
    let folder = tempfile::tempdir().unwrap();
    let endpoint = server.endpoint_with(json!({ "cookie_file": folder.path().join(".cookie") }));
    let call = || {
        server.clock.advance(60);
        endpoint.call::<u64>("getblockcount", json!([])).map_err(|error| error.kind)
    };
    assert_eq!(call(), Err(Kind::Unavailable));
    write(folder.path(), ".cookie", 0o640, "__cookie__:old");
    assert_eq!(call(), Err(Kind::Unauthorized));
    write(folder.path(), ".cookie", 0o640, "__cookie__:new");
    assert_eq!(call(), Ok(7));
}

#[test]
fn a_url_file_is_read_as_editors_save_it() {
    let server = Server::start(|request, _| request.answer(|_| result(7)));
    let folder = tempfile::tempdir().unwrap();
    let url = server.url();
    let utf16 = format!("\u{feff}{url}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [url.clone().into_bytes(), format!("\u{feff}{url} \r\n\r\n").into_bytes(), utf16] {
        write(folder.path(), "own.url", 0o600, content);
        let mut config: EndpointConfig =
            serde_json::from_value(json!({ "name": "own", "url_file": "own.url" })).unwrap();
        config.resolve(folder.path());
        assert_eq!(Endpoint::new(&config).unwrap().call("m", json!([])), Ok(7));
    }
}

#[test]
fn unusable_settings_are_explained_without_their_values() {
    let folder = tempfile::tempdir().unwrap();
    let url = "http://127.0.0.1:1/s3cr3t";
    let file = |name: &str, mode: u32, content: &str| write(folder.path(), name, mode, content);
    let own = |mut settings: Value| {
        settings["name"] = json!("own");
        json!([settings])
    };
    for (settings, cause) in [
        (json!([]), "at least one endpoint"),
        (json!([{ "name": url, "url": url }]), "the `name`"),
        (json!([{ "name": "a", "url": url }, { "name": "a", "url": format!("{url}2") }]), "used twice"),
        (json!([{ "name": "a", "url": url }, { "name": "b", "url": format!("{url}/") }]), "same URL as `a`"),
        (own(json!({})), "exactly one of"),
        (own(json!({ "url": url, "url_file": "x" })), "exactly one of"),
        (own(json!({ "url": "ws://127.0.0.1:1/s3cr3t" })), "must have the form"),
        (own(json!({ "url": "s3cr3t" })), "must have the form"),
        (own(json!({ "url_file": url })), "must name a file"),
        (own(json!({ "url_file": folder.path().join("missing") })), "No such file"),
        (own(json!({ "url_file": file("open", 0o644, url) })), "chmod 600"),
        (own(json!({ "url_file": file("two", 0o600, &format!("{url}\n{url}")) })), "one line"),
        (own(json!({ "url_file": file("large", 0o600, &url.repeat(1000)) })), "larger than"),
        (own(json!({ "url": url, "user": "alice" })), "both `user` and `password_file`"),
        (own(json!({ "url": url, "requests_per_second": 0 })), "at least 1"),
        (own(json!({ "url": url, "proxy": "http://a:s3cr3t@127.0.0.1:1" })), "without credentials"),
        (own(json!({ "url": url, "ca_file": "x" })), "needs an https"),
        (own(json!({ "url": "https://127.0.0.1:1", "ca_file": file("ca", 0o600, url) })), "not a PEM file"),
    ] {
        let configs: Vec<EndpointConfig> = serde_json::from_value(settings).unwrap();
        let message = Endpoint::all(&configs).unwrap_err().to_string();
        assert!(message.contains(cause) && !message.contains("s3cr3t"), "{cause}: {message}");
    }
}

#[test]
fn the_certificate_is_verified() {
    let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
    let tls = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certified.cert.der().clone()], key.into())
        .unwrap();
    let server = Server::with_tls(Some(Arc::new(tls)), |request, _| request.answer(|_| result(7)));
    let url = format!("https://127.0.0.1:{}", server.port);

    let error = server.endpoint_with(json!({ "url": url })).call_once::<u64>("m", json!([])).unwrap_err();
    assert!(error.is_unavailable() && error.message.contains("certificate"), "{error}");
    assert!(server.requests().is_empty());

    let folder = tempfile::tempdir().unwrap();
    let ca_file = write(folder.path(), "ca.pem", 0o644, certified.cert.pem());
    assert_eq!(server.endpoint_with(json!({ "url": url, "ca_file": ca_file })).call("m", json!([])), Ok(7));
}
