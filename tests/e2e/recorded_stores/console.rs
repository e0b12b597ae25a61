//! The second node's console, as the browser of an admin with a simulated passkey calls it.

use super::{append, recording, text};
use crate::harness::cluster::Cluster;
use crate::harness::released;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Value, json};
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use tally_domain::Digest;
use tally_domain::dsse::{SigningKey, pae};
use tally_domain::passkey::{Assertion, Passkey, RelyingParty};
use tally_policy::EnrolledPasskey;

/// These names appear only in headers and signatures. Nothing resolves them.
const RP_ID: &str = "tally.example";
const HOST: &str = "node-2.tally.example";

const LOGIN_TYPE: &str = "application/vnd.tally.login.v1+text";

/// The first address of the recording that no node has.
fn address(version: &str) -> SocketAddr {
    recording(version).address(3)
}

pub fn enable(cluster: &Cluster) {
    append(cluster, "node-2/node.toml", &format!("[console]\nlisten = \"{}\"\n", address(released::newest())));
}

fn authenticator(admin: &str) -> SigningKey {
    SigningKey::ed25519(&Digest::of(admin.as_bytes()).0)
}

/// `console.toml`, with passkeys for alice and bob.
pub fn bundle_file() -> String {
    let entries = ["alice", "bob"].map(|admin| {
        let party = RelyingParty { id: RP_ID.into(), consoles: Default::default(), consoles_needed: 1 };
        let passkey = Passkey {
            id: credential(admin).into(),
            key: authenticator(admin).verifying_key().into(),
            synced: false,
            relying_party: Arc::new(party),
            rules: Default::default(),
        };
        EnrolledPasskey { user: admin.parse().unwrap(), admin: true, label: "phone".into(), passkey }.entry()
    });
    format!("rp_id = '{RP_ID}'\n[urls]\nnode-2 = 'https://{HOST}'\n{}", entries.concat())
}

fn credential(admin: &str) -> String {
    format!("{admin}'s phone")
}

pub struct Session {
    address: SocketAddr,
    admin: &'static str,
    cookie: String,
}

impl Session {
    /// Logs in at the cluster that this release has recorded.
    pub fn log_in(version: &str, admin: &'static str) -> Self {
        let visitor = Self { address: address(version), admin, cookie: String::new() };
        let hello = visitor.call("hello", &json!({}));
        let challenge = text(&hello, "challenge");

        let touch = visitor.touch(Digest::of(&pae(LOGIN_TYPE, challenge.as_bytes())));
        let response = visitor.post("login", &json!({ "challenge": challenge, "touch": touch }));
        let cookie = response.lines().find_map(|line| line.strip_prefix("set-cookie: ")).unwrap();
        Self { cookie: cookie.split(';').next().unwrap().into(), ..visitor }
    }

    /// The passkey's answer to a challenge.
    pub fn touch(&self, challenge: Digest) -> Value {
        let origin = format!("https://{HOST}");
        let signed = Assertion::simulated(&authenticator(self.admin), RP_ID, &origin, challenge.as_bytes());
        let parts = [signed.authenticator_data, signed.client_data, signed.signature];
        let assertion = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
        json!({ "credential": BASE64_URL_SAFE_NO_PAD.encode(credential(self.admin)), "assertions": [assertion] })
    }

    pub fn call(&self, name: &str, body: &Value) -> Value {
        serde_json::from_str(self.post(name, body).split_once("\r\n\r\n").unwrap().1).unwrap()
    }

    /// Returns the whole response, which must be a success.
    fn post(&self, name: &str, body: &Value) -> String {
        let body = body.to_string();
        let request = format!(
            "POST /api/{name} HTTP/1.1\r\nhost: {HOST}\r\norigin: https://{HOST}\r\nsec-fetch-site: same-origin\r\n\
             cookie: {}\r\ncontent-type: application/json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
            self.cookie,
            body.len()
        );
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.write_all(request.as_bytes()).unwrap();

        let response = std::io::read_to_string(stream).unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{name}: {response}");
        response
    }
}
