//! Derived keys: Ed25519 children, and Taproot output keys with and without scripts.

use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::signing::export_logs;
use secp256k1::{SECP256K1, Scalar, XOnlyPublicKey, schnorr};
use sha2::{Digest as _, Sha256};
use tally_audit_verify::verify::verify_together;
use tally_client::{Client, RequestParams};
use tally_domain::{DerivationPath, Purpose, Reason, Scheme};

pub fn tagged_hash(tag: &str, bytes: &[u8]) -> [u8; 32] {
    let tag = Sha256::digest(tag);
    Sha256::new().chain_update(tag).chain_update(tag).chain_update(bytes).finalize().into()
}

/// Computes the expected Taproot output key from the key's xpub, using a third-party BIP-32 library and libsecp256k1.
pub async fn taproot_output_key(client: &Client, name: &str, steps: &[u32], merkle_root: &[u8]) -> XOnlyPublicKey {
    let xpub: bip32::XPub = client.key(&key(name)).await.unwrap().xpub().unwrap().parse().unwrap();
    let child = steps.iter().fold(xpub, |k, i| k.derive_child(bip32::ChildNumber(*i)).unwrap());
    let (internal, _) = secp256k1::PublicKey::from_slice(&child.to_bytes()).unwrap().x_only_public_key();
    let tweak = tagged_hash("TapTweak", &[&internal.serialize()[..], merkle_root].concat());
    internal.add_tweak(SECP256K1, &Scalar::from_be_bytes(tweak).unwrap()).unwrap().0
}

/// Signs, and verifies the signature against the output key with libsecp256k1.
pub async fn sign_and_verify(client: &Client, params: RequestParams, digest: [u8; 32], output: &XOnlyPublicKey) {
    let signed = sign(client, params).await.unwrap();
    assert_eq!(signed.public_key, output.serialize());
    let signature = schnorr::Signature::from_byte_array(signed.signature.try_into().unwrap());
    signature.verify(&digest, output).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ed25519_child_keys_and_taproot_output_keys_sign_and_the_audit_logs_verify() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let fast = create_fast(&client).await;
    let tap = create(&client, "tap", Scheme::Taproot, Purpose::Message).await;
    create(&client, "root", Scheme::Taproot, Purpose::Raw).await;
    let path = DerivationPath::parse("m/0/7").unwrap();

    let child = cluster.at(2).derive(&key("fast"), &path).await.unwrap().public_key;
    assert_ne!(child, fast);
    verify_ed25519(
        &child,
        b"hello",
        &sign(&client, message_params("hello").path(path.clone())).await.unwrap().signature,
    );

    // Sign a message's tagged hash with the key's own output key, then with a child's.
    let reported = || RequestParams::sign_message(key("tap"), b"hello".to_vec());
    let digest = tagged_hash("tally/message", b"hello");
    let own = taproot_output_key(&client, "tap", &[], &[]).await;
    assert_eq!(tap, own.serialize());
    sign_and_verify(&client, reported(), digest, &own).await;
    let below = taproot_output_key(&client, "tap", &[0, 7], &[]).await;
    assert_eq!(cluster.at(1).derive(&key("tap"), &path).await.unwrap().public_key, below.serialize());
    sign_and_verify(&client, reported().path(path.clone()), digest, &below).await;

    // Sign transaction digests for a key-path-only output and for one with scripts.
    let raw = || RequestParams::sign_raw(key("root"), [7; 32]).path(path.clone());
    sign_and_verify(&client, raw(), [7; 32], &taproot_output_key(&client, "root", &[0, 7], &[]).await).await;
    let scripts = taproot_output_key(&client, "root", &[0, 7], &[9; 32]).await;
    let for_scripts = || RequestParams::sign_raw_for_scripts(key("root"), [7; 32], [9; 32]).path(path.clone());
    sign_and_verify(&client, for_scripts(), [7; 32], &scripts).await;
    assert_eq!(reason(sign(&client, RequestParams::sign_raw(key("root"), [0; 32])).await), Reason::ParameterRange);
    assert_eq!(reason(sign(&client, RequestParams::sign_raw(key("tap"), [7; 32])).await), Reason::KeyPurpose);

    // Restart all nodes, so that they sign from their encrypted shares on disk.
    for i in 0..3 {
        cluster.kill(i);
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
    sign_and_verify(&cluster.client("payouts-1"), for_scripts(), [7; 32], &scripts).await;
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    let reports = verify_together(bundle.roster(), &export_logs(&cluster).await).unwrap();
    assert!(reports.iter().all(|r| (r.keys, r.signatures) == (3, 6)), "{reports:?}");
}
