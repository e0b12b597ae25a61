//! Several signatures in one request share one decision, one vote, one limit charge and one audit log entry. Either all
//! are produced or none.

use crate::cancelled::tally_json;
use crate::child_keys::taproot_output_key;
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::kills::{Crash, LEADER, PARTNER, sign_despite_crash};
use crate::signing::export_logs;
use secp256k1::schnorr;
use tally_audit::event::Event;
use tally_audit_verify::verify::verify_together;
use tally_client::RequestParams;
use tally_domain::signatures::RawDigest;
use tally_domain::{DerivationPath, Digest, HsmScheme, Purpose, Reason, RequestId, Scheme};

const RULES: &str = r#"
@id("without-scripts")
permit (principal in Group::"payouts", action == Action::"sign_raw", resource)
when { (resource == Key::"counted" || resource == Key::"stamp") && context.raw.bytes == 32 };
"#;

const LIMITS: &str = r#"
[[limit]]
id = "five"
client = "payouts-2"
action = "sign_raw"
by = ["key"]
count = 5
per = "1h"
"#;

/// Digests for the children of `m/0`; every fourth is of an output with scripts.
fn digests(count: u8) -> Vec<RawDigest> {
    let raw = |i: u8| RawDigest {
        digest: Digest([i; 32]),
        path: DerivationPath::new(vec![0, i.into()]).unwrap(),
        merkle_root: i.is_multiple_of(4).then_some(Digest([!i; 32])),
    };
    (1..=count).map(raw).collect()
}

fn list_params(digests: &[RawDigest]) -> RequestParams {
    RequestParams::sign_raw_list(key("root"), digests)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn digest_list_is_signed_under_one_vote_and_charged_per_digest() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(LIMITS) })
        .with_rules(RULES)
        .started()
        .await;
    let client = cluster.client("payouts-1");
    create(&client, "root", Scheme::Taproot, Purpose::Raw).await;
    let requested = digests(12);
    let account = DerivationPath::parse("m/0").unwrap();
    let signed = sign(&cluster.at(0), list_params(&requested).path(account)).await.unwrap();
    assert_eq!((signed.signatures.len(), &signed.signatures[0].signature), (12, &signed.signature));
    for (raw, created) in requested.iter().zip(signed.signatures) {
        let key = taproot_output_key(&client, "root", raw.path.steps(), &raw.to_bytes()[32..]).await;
        schnorr::Signature::from_byte_array(created.signature.try_into().unwrap()).verify(&raw.digest.0, &key).unwrap();
        assert_eq!((&created.path, created.public_key), (&raw.path, key.serialize().into()));
    }
    let log = export_logs(&cluster).await.remove(0).entries;
    let kinds: Vec<_> = log.iter().map(|entry| Event::from_entry(entry).unwrap().kind()).collect();
    assert!(
        kinds.ends_with(&["key-active", "intent-received", "decided", "voted", "released", "completed"]),
        "{kinds:?}"
    );

    let zero = [digests(1), vec![RawDigest { digest: Digest([0; 32]), ..digests(1).remove(0) }]].concat();
    for (wrong, why) in [
        (list_params(&digests(101)), "101 signatures, but the maximum is 100"),
        (list_params(&[]), "empty"),
        (list_params(&zero), "digest 2:"),
        (
            list_params(&requested).path(DerivationPath::parse("m/1").unwrap()),
            "m/0/1 does not begin with the request's path m/1",
        ),
    ] {
        let error = sign(&client, wrong).await.unwrap_err();
        assert!(error.refused().unwrap().metadata["detail"].contains(why), "{error}");
    }
    rules_and_limits_see_each_digest(&cluster).await;

    let file = cluster.dir.path().join("digests.txt");
    std::fs::write(&file, (1..=100).map(|i| format!("{i:064x}\r\n")).collect::<String>()).unwrap();
    let (code, printed) = tally_json(&cluster, &["sign", "stamp", "--raw-digests", file.to_str().unwrap()]);
    assert_eq!((code, &printed["signatures"][99]["signed_bytes"]), (Some(0), &format!("{:064x}", 100).into()));

    let crashes = [(PARTNER, "release.before"), (PARTNER, "release.after"), (LEADER, "complete.before")];
    for (n, (victim, failpoint)) in (1..).zip(crashes) {
        let crash = Crash { victim, failpoint, spare_is_up: false };
        sign_despite_crash(&mut cluster, RequestId([n; 16]), list_params(&digests(4)), crash).await;
    }
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    let reports = verify_together(bundle.roster(), &export_logs(&cluster).await).unwrap();
    assert_eq!(reports[0].signatures, 12 + 2 * 5 + 100 + 3 * 4);
}

async fn rules_and_limits_see_each_digest(cluster: &Cluster) {
    let client = cluster.client("payouts-2");
    create(&client, "counted", Scheme::Taproot, Purpose::Raw).await;
    create_hsm(&client, "stamp", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Raw)).await.unwrap();
    let signs =
        async |name, digests: &[RawDigest]| sign(&client, RequestParams::sign_raw_list(key(name), digests)).await;
    assert_eq!(reason(signs("counted", &digests(4)).await), Reason::PolicyDenied, "the fourth has scripts");
    assert_eq!(reason(signs("stamp", &digests(2)).await), Reason::ParameterRange, "an HSM's key has no children");
    let three: Vec<_> =
        digests(3).into_iter().map(|raw| RawDigest { path: DerivationPath::default(), ..raw }).collect();
    for name in ["counted", "stamp"] {
        assert_eq!(signs(name, &three).await.unwrap().signatures.len(), 3);
        assert_eq!(reason(signs(name, &three).await), Reason::VelocityLimit);
        for one in three[..2].chunks(1) {
            assert_eq!(signs(name, one).await.unwrap().signatures.len(), 1);
        }
    }
}

/// Some nodes may not support lists.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edition_1_refuses_digest_lists() {
    let cluster = Cluster::prepare(3).with_edition(1).started().await;
    let client = cluster.client("payouts-1");
    create(&client, "root", Scheme::Taproot, Purpose::Raw).await;
    assert_eq!(reason(sign(&client, list_params(&digests(2))).await), Reason::ParameterRange);
}
