//! The Rust SDK with an intent key in SoftHSM, which signs differently each time.

use crate::harness::cards::{CANARY, create_domain, hybrid, spec};
use crate::harness::cluster::Cluster;
use crate::harness::requests::{create_fast, key, message_params};
use crate::harness::vault::{create_kek, verify_audit_logs, wrap_request};
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::Arc;
use tally_client::ticket::repeatable_intents;
use tally_client::{BoundCard, Client, IntentSigner, Profile, RequestParams};
use tally_domain::dsse::VerifyingKey;
use tally_domain::token::Reuse;
use tally_domain::{Digest, RequestId, SecretBytes};
use tally_hsm_adapter::testing::SoftHsmToken;
use tally_tokenization::{Call, DomainSpec};

fn pkcs11_tool(token: &SoftHsmToken, arguments: &str, input: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut command = Command::new("pkcs11-tool");
    command.env(token.env.0, &token.env.1).env("PIN", std::fs::read_to_string(&token.pin_file)?.trim());
    command.arg("--module").arg(&token.module).args(["--pin", "env:PIN", "--id", "01"]).args(arguments.split(' '));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    child.stdin.take().unwrap().write_all(input)?;
    let output = child.wait_with_output()?;
    assert!(output.status.success(), "pkcs11-tool {arguments}");
    Ok(output.stdout)
}

fn generate_key(token: &SoftHsmToken) -> VerifyingKey {
    pkcs11_tool(token, "--keypairgen --key-type EC:prime256v1", b"").unwrap();
    let spki = pkcs11_tool(token, "--read-object --type pubkey", b"").unwrap();
    let (x, y) = spki[spki.len() - 64..].split_at(32);
    VerifyingKey::parse(&format!("p256:{:02}{}", 2 + y[31] % 2, hex::encode(x))).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_client_repeats_a_signature_a_wrap_and_a_tokenization_with_other_signatures() {
    let cluster = Cluster::prepare(3);
    let token = Arc::new(SoftHsmToken::create(&cluster.file("kms"), "kms").unwrap());
    let public_key = generate_key(&token);
    let roster = cluster.file("policy/roster.toml");
    let file_key = cluster.clients["payouts-1"].intent_key().verifying_key().to_string();
    let text = std::fs::read_to_string(&roster).unwrap().replace(&file_key, &public_key.to_string());
    std::fs::write(roster, text).unwrap();
    let cluster = cluster.started().await;
    let start_client = |format: &str| {
        let token = Arc::clone(&token);
        let arguments = format!("--sign --mechanism ECDSA --signature-format {format}");
        let sign = move |message: &[u8]| pkcs11_tool(&token, &arguments, &Digest::of(message).0);
        let signer = IntentSigner::new(public_key.clone(), sign).with_retry_secret([5; 32]);
        Client::new(Profile::load(&cluster.file("payouts-1/profile.toml")).unwrap().with_intent_signer(signer)).unwrap()
    };
    let first = start_client("rs");
    create_fast(&first).await;
    create_kek(&first, "vault", 1).await.unwrap();
    create_domain(&first, &DomainSpec { reuse: Reuse::Random, ..spec("fast-cards", hybrid()) }).await.unwrap();

    let now = crate::harness::admins::now();
    let mut envelopes = Vec::new();
    let mut results = Vec::new();
    for client in [first, start_client("sequence").rotated(2)] {
        let intent = |params| repeatable_intents(params, client.profile(), now).unwrap().remove(0);
        let to_sign = intent(message_params("hello").request_id(RequestId([1; 16])));
        let signed = client.sign(&to_sign).await.unwrap();
        let (params, plaintext) = wrap_request(&client, "vault", RequestId([2; 16]), b"secret");
        let wrapped = client.wrap(&intent(params), &plaintext).await.unwrap();
        let id = RequestId([3; 16]);
        let card = BoundCard::new(client.profile(), id, SecretBytes::new(CANARY.into()), None).unwrap();
        let params = RequestParams::tokens(key("fast-cards"), "", Call::Tokenize { card: card.commitment() });
        let tokenized = client.tokenize(&intent(params.request_id(id)), &card).await.unwrap();
        envelopes.push(to_sign.envelope().clone());
        results.push((signed.signature, wrapped.blob, tokenized.token));
    }
    assert_ne!(envelopes[0].signatures, envelopes[1].signatures);
    assert_eq!(results[0], results[1]);
    verify_audit_logs(&cluster).await;
}
