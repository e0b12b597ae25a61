//! KEK helpers for tests, which use the KEK `vault` and a ledger application's encryption context.

use super::cluster::Cluster;
use super::requests::key;
use crate::signing::export_logs;
use tally_audit_verify::verify::{Report, verify_together};
use tally_client::{
    BoundPlaintext, ChangedKek, Client, ClientError, DataKey, KekInfo, RequestParams, Unwrapped, Wrapped,
};
use tally_domain::{EncryptionContext, KekChange, KekNumber, NodeName, RequestId, SecretBytes};

pub fn home(node: usize) -> NodeName {
    NodeName::parse(&format!("node-{}", node + 1)).unwrap()
}

pub fn context(pairs: &[(&str, &str)]) -> EncryptionContext {
    EncryptionContext::from_pairs(pairs.iter().map(|(k, v)| ((*k).into(), (*v).into()))).unwrap()
}

pub fn ledger() -> EncryptionContext {
    context(&[("app", "ledger"), ("row", "7")])
}

/// Makes a KEK in the HSM of a node, by asking `client`.
pub async fn create_kek(client: &Client, name: &str, node: usize) -> Result<KekInfo, ClientError> {
    let intent = client.sign_intent(RequestParams::create_kek(key(name), home(node))).unwrap();
    Ok(client.create_kek(&intent).await?.kek)
}

pub async fn change(client: &Client, name: &str, change: KekChange) -> Result<ChangedKek, ClientError> {
    client.change_kek(&client.sign_intent(RequestParams::change_kek(key(name), change)).unwrap()).await
}

/// Returns a wrap request and the plaintext bound to it.
pub fn wrap_request(client: &Client, name: &str, id: RequestId, bytes: &[u8]) -> (RequestParams, BoundPlaintext) {
    let plain = BoundPlaintext::new(client.profile(), id, SecretBytes::new(bytes.to_vec())).unwrap();
    (RequestParams::wrap(key(name), ledger(), &plain).request_id(id), plain)
}

pub async fn wrap(client: &Client, name: &str, bytes: &[u8]) -> Result<Wrapped, ClientError> {
    let (params, plain) = wrap_request(client, name, client.new_request_id().unwrap(), bytes);
    client.wrap(&client.sign_intent(params).unwrap(), &plain).await
}

pub async fn generate_data_key(
    client: &Client,
    name: &str,
    bytes: usize,
    plaintext: bool,
) -> Result<DataKey, ClientError> {
    let params = RequestParams::generate_data_key(key(name), ledger(), bytes, plaintext);
    client.generate_data_key(&client.sign_intent(params).unwrap()).await
}

pub async fn unwrap_with(
    client: &Client,
    name: &str,
    context: EncryptionContext,
    blob: &[u8],
) -> Result<Unwrapped, ClientError> {
    client.unwrap(&client.sign_intent(RequestParams::unwrap(key(name), context, blob)).unwrap(), blob).await
}

/// Unwraps a blob and returns the plaintext.
pub async fn unwrap_blob(client: &Client, name: &str, blob: &[u8]) -> Vec<u8> {
    unwrap_with(client, name, ledger(), blob).await.unwrap().plaintext.expose().to_vec()
}

pub async fn rewrap(client: &Client, name: &str, blob: &[u8], to: Option<u32>) -> Result<Wrapped, ClientError> {
    let params = RequestParams::rewrap(key(name), ledger(), blob, to.map(KekNumber));
    client.rewrap(&client.sign_intent(params).unwrap(), blob).await
}

/// Reduces an unwrap result to an error or plain bytes, which tests can compare.
pub fn bytes(outcome: Result<Unwrapped, ClientError>) -> Result<Vec<u8>, ClientError> {
    outcome.map(|unwrapped| unwrapped.plaintext.expose().to_vec())
}

/// The state of a KEK version, as its home node reports it.
pub async fn state(client: &Client, name: &str, number: u32) -> String {
    let kek = client.kek(&key(name)).await.unwrap();
    kek.versions.into_iter().find(|v| v.number == KekNumber(number)).unwrap().state
}

/// Verifies all audit logs against each other. Also checks that no node had to scrub a card number from its diagnostic
/// log.
pub async fn verify_audit_logs(cluster: &Cluster) -> Vec<Report> {
    for i in 0..cluster.nodes.len() {
        assert!(!cluster.log_of(i).contains("were about to be logged"), "node {i}");
    }
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    verify_together(bundle.roster(), &export_logs(cluster).await).unwrap()
}

/// Returns the nodes' files that contain these bytes, raw or in hex, base64 or `Debug` form.
pub fn found_in_files(cluster: &Cluster, secret: &[u8]) -> Vec<String> {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    let digits = |upper: bool| {
        let text: String = secret.iter().map(|b| format!("{b:02x}")).collect();
        if upper { text.to_uppercase() } else { text }
    };
    let base64 = BASE64_STANDARD.encode(secret);
    let forms = [
        secret.to_vec(),
        digits(false).into_bytes(),
        digits(true).into_bytes(),
        // Drop the last base64 group, which depends on the following bytes.
        base64.get(..base64.len() - 4).unwrap().as_bytes().to_vec(),
        format!("{secret:?}").into_bytes(),
    ];
    let mut found = Vec::new();
    let mut dirs: Vec<_> = cluster.nodes.iter().map(|n| n.dir.clone()).collect();
    while let Some(dir) = dirs.pop() {
        for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                dirs.push(path);
                continue;
            }
            let content = std::fs::read(&path).unwrap();
            if forms.iter().any(|form| content.windows(form.len()).any(|w| w == form)) {
                found.push(path.display().to_string());
            }
        }
    }
    found
}
