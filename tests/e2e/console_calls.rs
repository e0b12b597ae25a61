//! The node's side of the console: it acts only on signatures, and keeps its TLS key from the console's process.

use crate::freezes::{freeze, key_scope, unfreeze_intent};
use crate::harness::admins::{self, ALICE, BOB, PERMISSIVE};
use crate::harness::approvers::{board_message, create_board, signed_by, submit_pending, wait_for_verdicts};
use crate::harness::cluster::Cluster;
use crate::harness::states::LONG_S;
use crate::harness::wait::wait_until;
use crate::harness::{ports, programs};
use prost::Message as _;
use std::sync::Arc;
use tally_client::RequestParams;
use tally_domain::activation::BundleName;
use tally_domain::approval::Verdict;
use tally_domain::cancel::Cancellation;
use tally_domain::dsse::{Envelope, Signature, SigningKey, content_digest};
use tally_domain::passkey::{Assertion, Passkey, PasskeySignature, RelyingParty};
use tally_domain::{Digest, Intent};
use tally_policy::EnrolledPasskey;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const RP_ID: &str = "tally.example";
const ORIGIN: &str = "https://node-1.tally.example";

fn authenticator(user: &str) -> SigningKey {
    SigningKey::ed25519(&Digest::of(user.as_bytes()).0)
}

fn passkey(user: &str) -> Passkey {
    let relying_party = Arc::new(RelyingParty { id: RP_ID.into(), consoles: Default::default(), consoles_needed: 1 });
    let key = authenticator(user).verifying_key().into();
    Passkey { id: format!("{user}'s phone").into(), key, synced: false, relying_party, rules: Default::default() }
}

/// Replaces the envelope's signature with that of the user's passkey.
fn touched_by(user: &str, envelope: &Envelope) -> Envelope {
    let assertions = vec![Assertion::simulated(&authenticator(user), RP_ID, ORIGIN, &content_digest(envelope).0)];
    let signature = PasskeySignature { assertions, batch: Vec::new() }.encode_to_vec();
    Envelope { signatures: vec![Signature { key_id: passkey(user).to_string(), signature }], ..envelope.clone() }
}

/// A cluster in which alice and carol have passkeys. Only carol operates the client.
fn prepare_with_passkeys() -> Cluster {
    let cluster = Cluster::prepare(3).with_edition(3);
    let entry = |user: &str| {
        EnrolledPasskey { user: user.parse().unwrap(), admin: false, label: "phone".into(), passkey: passkey(user) }
            .entry()
    };
    let text = format!("rp_id = \"{RP_ID}\"\n[pages]\nnode-1 = \"{ORIGIN}\"\n{}{}", entry("alice"), entry("carol"));
    std::fs::write(cluster.file("policy/console.toml"), text).unwrap();
    cluster
}

fn add_console(cluster: &Cluster, i: usize, settings: &str) -> u16 {
    let port = ports::free();
    let file = cluster.nodes[i].dir.join("node.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(file, format!("{text}\n[console]\nlisten = \"127.0.0.1:{port}\"\n{settings}")).unwrap();
    port
}

/// The first node's console, replaced by a program that passes every envelope on.
struct Submitter {
    port: u16,
    _programs: TempDir,
}

impl Submitter {
    fn install(cluster: &mut Cluster) -> Self {
        let folder = tempfile::tempdir_in(tally_checkout::scratch()).unwrap();
        for (from, to) in [("tallyd", "tallyd"), ("hsmd", "hsmd"), ("examples/submitter", "tally-helper")] {
            std::fs::hard_link(programs::path(from), folder.path().join(to)).unwrap();
        }
        cluster.nodes[0].program = folder.path().join("tallyd");
        Self { port: add_console(cluster, 0, ""), _programs: folder }
    }

    async fn send(&self, bytes: &[u8]) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream.shutdown().await.unwrap();
        read_all(stream).await
    }

    async fn send_as(&self, user: &str, envelope: &Envelope) -> String {
        self.send(&touched_by(user, envelope).encode_to_vec()).await
    }

    /// Checks that no substitute for the user's signature is accepted, and returns the answer to the real one.
    async fn send_only_as(&self, user: &str, envelope: &Envelope) -> String {
        let other = touched_by(user, &Envelope { payload: b"another message".into(), ..envelope.clone() });
        let substitutes = [
            ("no signature", Vec::new()),
            ("the right key file", envelope.signatures.clone()),
            ("a passkey that is not enrolled", touched_by("stranger", envelope).signatures),
            ("a signature of another message", other.signatures),
        ];
        for (substitute, signatures) in substitutes {
            let bytes = Envelope { signatures, ..envelope.clone() }.encode_to_vec();
            assert_eq!(self.send(&bytes).await, "ACL", "{substitute}");
        }
        self.send_as(user, envelope).await
    }

    async fn send_only_as_operator(&self, envelope: &Envelope) -> String {
        assert_eq!(self.send_as("alice", envelope).await, "ACL");
        self.send_only_as("carol", envelope).await
    }
}

async fn read_all(mut stream: TcpStream) -> String {
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_acts_for_the_console_only_on_the_passkey_of_the_right_user() {
    let mut cluster = prepare_with_passkeys();
    let console = Submitter::install(&mut cluster);
    let cluster = cluster.started().await;
    let client = cluster.at(0);
    create_board(&client).await;
    let request = submit_pending(&client, board_message("minutes")).await;
    assert_eq!(console.send_as("carol", request.envelope()).await, "MALFORMED", "a passkey cannot request a signature");
    let login = Envelope { payload_type: "application/vnd.tally.login.v1+text".into(), ..Envelope::default() };
    assert_eq!(console.send_as("carol", &login).await, "MALFORMED");

    let approval = signed_by(&wait_for_verdicts(&cluster, 0, request.request_id(), 0).await, "alice", Verdict::Approve);
    assert_eq!(console.send_as("carol", &approval).await, "APPROVAL_SIGNATURE");
    assert_eq!(console.send_only_as("alice", &approval).await, "OK");
    wait_for_verdicts(&cluster, 0, request.request_id(), 1).await;

    let cancellation = cancellation_of(request.envelope()).sign(&cluster.clients["payouts-1"].intent_key());
    assert_eq!(console.send_only_as_operator(&cancellation).await, "OK");

    let unknown = BundleName { version: 2, digest: Digest([2; 32]) };
    let veto = client.sign_intent(RequestParams::veto_policy(unknown).unwrap()).unwrap();
    assert_eq!(console.send_only_as_operator(veto.envelope()).await, "BUNDLE_NOT_FOUND");

    let scope = key_scope("board");
    let lift = unfreeze_intent(&client, &scope, &[&freeze(&client, &scope).await.unwrap()]);
    assert_eq!(console.send_only_as_operator(lift.envelope()).await, "OK");
    assert_eq!(client.freezes().await.unwrap().len(), 0);

    let stop = client.sign_intent(RequestParams::freeze(&scope).unwrap()).unwrap();
    assert_eq!(console.send_only_as_operator(stop.envelope()).await, "OK");
    assert_eq!(client.freezes().await.unwrap().len(), 1);
}

pub(crate) fn cancellation_of(intent: &Envelope) -> Cancellation {
    let Intent { cluster, tenant, client, request_id, key, action, .. } = Intent::read_unverified(intent).unwrap();
    Cancellation { cluster, tenant, client, request_id, intent_digest: content_digest(intent), key, action }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn console_proposes_only_with_enough_signatures_even_a_bundle_that_the_node_has() {
    let (mut cluster, first) = admins::prepare();
    admins::set_delay(&cluster, LONG_S);
    let console = Submitter::install(&mut cluster);
    let cluster = cluster.started().await;
    let signed = first.next(2, PERMISSIVE, &[ALICE, BOB]).bytes();
    let mut by_one = Envelope::decode(signed.as_slice()).unwrap();
    by_one.signatures.pop();
    assert_eq!(console.send(&by_one.encode_to_vec()).await, "BUNDLE_SIGNATURES");
    assert_eq!(console.send(&signed).await, "OK");
    assert_eq!(admins::state(&cluster, 0, 2).await, "waiting");
    assert_eq!(console.send(&by_one.encode_to_vec()).await, "BUNDLE_SIGNATURES");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn console_serves_a_bundle_from_a_directory_but_stays_off_with_the_key_of_its_node() {
    let cluster = prepare_with_passkeys();
    let served = add_console(&cluster, 0, "");
    let off = add_console(&cluster, 1, "cert = \"node.pem\"\nkey = \"copy.key\"\n");
    std::fs::copy(cluster.nodes[1].dir.join("node.key"), cluster.nodes[1].dir.join("copy.key")).unwrap();
    let cluster = cluster.started().await;

    let mut stream = TcpStream::connect(("127.0.0.1", served)).await.unwrap();
    stream.write_all(b"GET / HTTP/1.1\r\nhost: node-1.tally.example\r\nconnection: close\r\n\r\n").await.unwrap();
    assert_eq!(read_all(stream).await.lines().next(), Some("HTTP/1.1 200 OK"));

    let cause = "`key` is the node's own TLS key";
    wait_until("the node logs the cause", async || cluster.log_of(1).contains(cause)).await;
    let health = cluster.at(1).node_status().await.unwrap().health.unwrap();
    assert!(health.findings.iter().any(|finding| finding.message.contains(cause)), "{health:?}");
    wait_until("the port is closed", async || TcpStream::connect(("127.0.0.1", off)).await.is_err()).await;
    let check = cluster.nodes[1].tallyd().arg("--check-config").output().unwrap();
    assert!(!check.status.success() && String::from_utf8_lossy(&check.stderr).contains(cause), "{check:?}");
}
