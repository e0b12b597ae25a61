//! HSM keys of the schemes of edition 4, an imported HSM key, their backups, and an import that is not finished.

use super::clock::Clock;
use super::record::{command, save};
use super::{read, saved, text, write};
use crate::harness::cluster::Cluster;
use crate::harness::custody::recovery_share_args;
use crate::harness::requests::{key, sign};
use tally_client::RequestParams;
use tally_domain::key::import::WrappedKeyFile;
use tally_domain::{ExactHsmScheme, HsmPublicKey};

/// Each key has the name of its scheme.
const GENERATED: [&str; 4] = ["ecdsa-p384", "rsa-2048", "rsa-4096", "rsa-4096-pkcs1"];
const IMPORTED: &str = "rsa-2048-pkcs1";

/// This key is wrapped for a one-time key in the HSM, but the release does not import it.
const WRAPPED: &str = "ecdsa-p256";

const OPTIONS: &str = "--backing hsm --purpose message --home node-1";
const MESSAGE: &[u8] = b"signed in the HSM";

fn active_keys() -> impl Iterator<Item = &'static str> {
    GENERATED.into_iter().chain([IMPORTED])
}

pub async fn record(cluster: &Cluster) {
    for name in GENERATED {
        command(cluster, &format!("tally key create {name} --scheme {name} {OPTIONS}"));
    }
    let fingerprint = wrap(cluster, IMPORTED, "rsa2048.pem");
    command(cluster, &format!("tally key import {IMPORTED}.wrapped --fingerprint {fingerprint}"));
    wrap(cluster, WRAPPED, "p256.pem");

    write(cluster, "message", MESSAGE);
    for name in active_keys() {
        save(cluster, name, &format!("tally sign {name} --message message"));
    }
    cluster.wait_for_backups(0, |backups| backups.missing_count == 0).await;
}

/// Writes `NAME.request` and `NAME.wrapped`, and returns the key's fingerprint.
fn wrap(cluster: &Cluster, name: &str, key_file: &str) -> String {
    let source = tally_checkout::path("support/key-file/tests/signing-keys").join(key_file);
    std::fs::copy(source, cluster.file(key_file)).unwrap();

    let request = format!("tally key import-request {name}");
    command(cluster, &format!("{request} --scheme {name} {OPTIONS} --out {name}.request"));
    let home = cluster.at(0).endpoints().next().unwrap().to_owned();
    let shown = save(cluster, &format!("{name}.request"), &format!("{request} --show --node {home}"));

    let id = text(&shown["one_time_keys"][0], "id");
    let line = format!("tally-recover wrap {key_file} --request {name}.request --confirm {id} --out {name}.wrapped");
    text(&save(cluster, &format!("{name}.wrapped"), &line), "fingerprint").into()
}

pub fn backups_sign(cluster: &Cluster) {
    let report = cluster.run_text(0, &format!("tally-recover drill medium-1 {}", recovery_share_args(0)));
    for name in active_keys() {
        assert!(report.contains(&format!("`{name}`: the private key signs for the recorded public key")), "{report}");
    }
}

async fn assert_signs(cluster: &Cluster, clock: Clock, name: &str, public_key: &HsmPublicKey) {
    let params = RequestParams::sign_message(key(name), MESSAGE.to_vec()).issued_at(clock.now());
    let signed = sign(&cluster.at(0), params).await.unwrap();
    public_key.verify_message(MESSAGE, &signed.signature).unwrap();
}

pub async fn keys_sign(cluster: &Cluster, clock: Clock) {
    for name in active_keys() {
        let spki = hex::decode(text(&saved(cluster, name), "public_key")).unwrap();
        let public_key = HsmPublicKey::from_spki(ExactHsmScheme::parse(name).unwrap(), &spki).unwrap();
        assert_signs(cluster, clock, name, &public_key).await;
    }
    assert_eq!(cluster.run_json(0, &format!("tally key show {IMPORTED}"))["imported"], true);
}

pub async fn import_is_finished(cluster: &Cluster, clock: Clock) {
    let client = cluster.at(0);
    let file = WrappedKeyFile::parse(&read(cluster, &format!("{WRAPPED}.wrapped"))).unwrap();
    let intent = client.sign_intent(RequestParams::import_hsm_key(&file).issued_at(clock.now())).unwrap();
    client.import_hsm_key(&intent, &file).await.unwrap();

    assert_signs(cluster, clock, WRAPPED, &file.public_key).await;
}
