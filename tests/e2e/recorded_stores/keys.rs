//! Shares of the native ECDSA engine with their backups, an imported key with its files, and an HSM key for JWTs.

use super::record::{command, save};
use super::{assert_prints, read, saved, text, write};
use crate::harness::cluster::Cluster;
use crate::harness::custody::recovery_share_args;
use crate::harness::requests::{key, recover_public_key, sign, usdc};
use crate::harness::states::wait_key_active;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::Value;
use tally_client::RequestParams;
use tally_domain::key::import::ImportRequest;

/// The ceremony generates `cold`, and `hot` is imported.
const ECDSA_KEYS: [&str; 2] = ["cold", "hot"];

/// The private key and address of the imported wallet, which is the first of anvil's public test accounts.
const WALLET: &str = "ac0974bec39a17e36ba4a6b4d238ff944bacb478cbed5efcae784d7bf4f2ff80";
const ADDRESS: &str = "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266";

const CLAIMS: &str = r#"{ "iss": "https://auth.example.com", "aud": "ledger", "sub": "billing" }"#;
const SIGN_JWT: &str = "tally sign tokens --jwt claims";

pub async fn record(cluster: &Cluster) {
    write(cluster, "wallet.txt", WALLET);
    command(cluster, "tally key import-request hot --scheme ecdsa-secp256k1 --threshold 2 --out request.tally");
    let split = save(cluster, "split", &split_command(cluster, "split.tally"));
    command(cluster, &format!("tally key import split.tally --public-key {}", text(&split, "public_key")));
    for i in 0..3 {
        wait_key_active(cluster, i, "hot").await;
    }
    for name in ECDSA_KEYS {
        save(cluster, name, &format!("tally key show {name}"));
    }

    command(cluster, "tally key create tokens --backing hsm --scheme ecdsa-p256 --purpose jwt --home node-1");
    write(cluster, "jwks.json", command(cluster, "tally key export tokens --format jwks"));
    write(cluster, "claims", CLAIMS);
    command(cluster, SIGN_JWT);
    cluster.wait_for_share_backups().await;
    cluster.wait_for_backups(0, |backups| backups.missing_count == 0).await;
}

fn split_command(cluster: &Cluster, out: &str) -> String {
    let request = ImportRequest::parse(&read(cluster, "request.tally")).unwrap();
    let ids: Vec<_> = request.keys().iter().map(|key| format!("--confirm {}", key.id())).collect();
    format!("tally-recover split wallet.txt --expect {ADDRESS} --request request.tally --out {out} {}", ids.join(" "))
}

fn public_key(cluster: &Cluster, name: &str) -> String {
    text(&saved(cluster, name), "public_key").into()
}

/// Rebuilds a key from the backups of the first node and the restored one.
fn assert_rebuilt(cluster: &Cluster, name: &str, epoch: u64) {
    let custodians = [0, 2].map(recovery_share_args).join(" ");
    let line = format!("tally-recover export {name} medium-1 medium-3 --out {name}.txt {custodians}");
    let rebuilt = cluster.run_json(0, &line);
    assert_eq!(rebuilt["public_key"], public_key(cluster, name));
    assert_eq!(rebuilt["epoch"], epoch);
}

pub fn backups_rebuild_the_keys(cluster: &Cluster) {
    assert_prints(cluster, 0, &format!("tally-recover drill medium-1 {}", recovery_share_args(0)), "tokens");
    for name in ECDSA_KEYS {
        assert_rebuilt(cluster, name, 1);
    }
    assert!(String::from_utf8(read(cluster, "hot.txt")).unwrap().contains(WALLET));
}

pub fn import_request_is_split_again(cluster: &Cluster) {
    assert_eq!(cluster.run_json(0, &split_command(cluster, "again.tally"))["public_key"], public_key(cluster, "hot"));
}

async fn assert_signs(cluster: &Cluster, leader: usize, name: &str, nonce: u64) {
    let payment = RequestParams::sign_evm(key(name), "eip155:1", usdc(1, nonce, 1));
    let signed = sign(&cluster.at(leader), payment).await.unwrap();
    assert_eq!(hex::encode(recover_public_key(&signed)), public_key(cluster, name));
}

pub async fn shares_sign_and_are_refreshed(cluster: &Cluster) {
    assert_eq!(cluster.run_json(0, "tally policy show --active")["ecdsa_engine"], "native");
    for name in ECDSA_KEYS {
        for i in 0..3 {
            assert_signs(cluster, i, name, 10 + i as u64).await;
        }
        cluster.run_text(0, &format!("tally key refresh {name}"));
        cluster.wait_for_share_backups().await;
        assert_signs(cluster, 0, name, 20).await;
        assert_rebuilt(cluster, name, 2);
    }
}

pub fn import_is_remembered(cluster: &Cluster) {
    assert_eq!(cluster.run_json(0, "tally key show hot")["imported"], true);
    assert_prints(cluster, 1, "tally key import split.tally --dry-run", "KEY_EXISTS");
}

/// A service that has the release's JWKS accepts a new token.
pub fn jwt_key_signs(cluster: &Cluster) {
    let decode = |text: &str| BASE64_URL_SAFE_NO_PAD.decode(text).unwrap();
    let jwk = &saved(cluster, "jwks")["keys"][0];
    let point = [vec![4], decode(text(jwk, "x")), decode(text(jwk, "y"))].concat();
    let signed = cluster.run_json(0, SIGN_JWT);
    let (input, signature) = text(&signed, "token").rsplit_once('.').unwrap();
    UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(input.as_bytes(), &decode(signature)).unwrap();
    let header: Value = serde_json::from_slice(&decode(input.split_once('.').unwrap().0)).unwrap();
    assert_eq!(header["kid"], text(jwk, "kid"));
}
