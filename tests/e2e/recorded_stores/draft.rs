//! A draft in the console's folder. It raises a price, and has one of the two signatures that it needs.

use super::console::Session;
use super::text;
use crate::harness::admins::TestBundle;
use crate::harness::cluster::Cluster;
use crate::harness::released;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tally_policy::SignedBundle;

pub fn record(cluster: &Cluster) {
    let active = TestBundle::read(&cluster.file("2.bundle")).files.into_iter();
    let mut files: BTreeMap<_, _> = active.map(|(name, bytes)| (name, String::from_utf8(bytes).unwrap())).collect();
    let prices = files["prices.toml"].replace("3_000", "4_000");
    files.insert("prices.toml".into(), prices);

    let alice = Session::log_in(released::newest(), "alice");
    let review = alice.call("draft", &json!({ "files": [files, []] }));
    assert_eq!(sign(&alice, &review)["checked"]["signed_by"], json!(["alice"]));
}

fn envelope(review: &Value) -> SignedBundle {
    SignedBundle::from_bytes(&BASE64_URL_SAFE_NO_PAD.decode(text(&review["checked"], "file")).unwrap()).unwrap()
}

fn sign(admin: &Session, review: &Value) -> Value {
    let touch = admin.touch(envelope(review).digest());
    admin.call("sign", &json!({ "file": review["checked"]["file"], "touch": touch }))
}

/// Returns the proposed bundle. A node must be down, or the scheduled renewal would have made the draft obsolete.
pub fn second_signature_proposes_it(version: &str) -> TestBundle {
    let bob = Session::log_in(version, "bob");
    let rules = bob.call("rules", &json!({}));
    let listed = &rules["drafts"][0];
    assert_eq!(listed["signed_by"], json!(["alice"]));

    let review = bob.call("draft", &json!({ "kept": listed["digest"] }));
    let signed = sign(&bob, &review);
    assert_eq!(signed["proposed"], "ready");
    TestBundle::of(envelope(&signed))
}
