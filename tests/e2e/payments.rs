//! Files of bank payments: decoded, decided and signed byte for byte, or refused.

use crate::cancelled::tally_json;
use crate::harness::approvers::{
    BundleApprovers, submit_approval, submit_pending, wait_for_signature, wait_for_verdicts,
};
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::raw;
use crate::harness::requests::*;
use crate::signing::export_logs;
use tally_audit::event::{Event, EventBody};
use tally_audit_verify::verify::{TrustedInputs, verify_together};
use tally_client::RequestParams;
use tally_domain::detached::CONTENT_MAX_BYTES;
use tally_domain::{Digest, HsmScheme, Purpose, Reason};
use tally_proto::v1::{self, content_service_client::ContentServiceClient};

const FILE: &str = include_str!("../../libs/chains/tests/samples/pain.001.001.03.xml");

fn payment(file: &str) -> RequestParams {
    RequestParams::sign_payment(key("hot"), file.as_bytes().to_vec())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_file_is_signed_by_its_rule_and_a_wrong_one_is_refused() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let hot = create_hot(&client).await;
    let signed = sign(&client, payment(FILE)).await.unwrap();
    assert_eq!((signed.rule.as_str(), recover_public_key(&signed)), ("suppliers", hot));
    assert_eq!(signed.signed_bytes, Digest::of(FILE.as_bytes()).0);

    let sum = FILE.split("<CtrlSum>").nth(1).unwrap().split('<').next().unwrap();
    let wrong_sum = FILE.replacen(&format!("<CtrlSum>{sum}<"), "<CtrlSum>1.00<", 1);
    assert_eq!(reason(sign(&client, payment(&wrong_sum)).await), Reason::PaymentInvalid);
    // A simulation reports the same error.
    let evaluation = client.simulate(&client.sign_intent(payment(&wrong_sum)).unwrap(), None).await.unwrap();
    assert_eq!(evaluation.reason.as_deref(), Some(Reason::PaymentInvalid.as_str()));
    assert!(evaluation.errors[0].contains("`CtrlSum` of `GrpHdr` says 1.00"), "{:?}", evaluation.errors);
    let entity = FILE.replacen("?>", "?><!DOCTYPE x [<!ENTITY e SYSTEM \"file:///etc/passwd\">]>", 1);
    assert_eq!(reason(sign(&client, payment(&entity)).await), Reason::PaymentInvalid);
    let dollars = FILE.replace("\"EUR\"", "\"USD\"").replace("<Ccy>EUR</Ccy>", "<Ccy>USD</Ccy>");
    assert_eq!(reason(sign(&client, payment(&dollars)).await), Reason::PolicyDenied);
    create_fast(&client).await;
    let as_message_key = RequestParams::sign_payment(key("fast"), FILE.as_bytes().to_vec());
    assert_eq!(reason(sign(&client, as_message_key).await), Reason::KeyPurpose);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edition_1_signs_only_a_payment_file_that_fits_into_its_intent() {
    let cluster = Cluster::prepare(3).with_edition(1).started().await;
    let client = cluster.client("payouts-1");
    create_hsm(&client, "hot", &in_hsm_of(0, HsmScheme::EcdsaP256, Purpose::Transaction)).await.unwrap();
    assert_eq!(sign(&client, payment(FILE)).await.unwrap().rule, "suppliers");
    let too_large = sign(&client, payment(&payroll(300, 1))).await.unwrap_err();
    assert!(too_large.refused().unwrap().metadata["detail"].contains("`edition = 2`"), "{too_large}");
}

const PAYROLL_RULES: &str = r#"
@id("payroll") @approvals("1 of treasury")
permit (principal in Group::"payouts", action == Action::"sign_payment", resource)
when { context.payment.amount.lessThanOrEqual(decimal("5000")) };
"#;

const PAYROLL_LIMITS: &str = r#"
[[limit]]
id = "transfers"
key = "hot"
action = "sign_payment"
count = 1000
per = "1h"
"#;

/// A payment file that pays `euros` to each of `count` payees.
pub fn payroll(count: usize, euros: u32) -> String {
    let one = include_str!("../../libs/chains/tests/samples/pain.001.001.11.xml");
    let one = one.replace("\"USD\">0.01", &format!("\"EUR\">{euros}"));
    let (head, rest) = one.split_at(one.find("<CdtTrfTxInf>").unwrap());
    let (transfer, tail) = rest.split_at(rest.find("</PmtInf>").unwrap());
    let transfers: String = (1..=count).map(|i| transfer.replace("87-65/4", &format!("7{i:05}"))).collect();
    head.replace("<NbOfTxs>1<", &format!("<NbOfTxs>{count}<")) + &transfers + tail
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn payroll_file_is_detached_from_its_intent_and_logged_once_per_node() {
    let spec = ClusterSpec { signers: 3, witnesses: 1, limits: Some(PAYROLL_LIMITS) };
    let mut cluster = Cluster::prepare_with(spec).with_rules(PAYROLL_RULES).started().await;
    let client = cluster.client("payouts-1");
    let hot = create_hot(&client).await;
    // The file is larger than one upload chunk, and larger than one response to a peer.
    let small = payroll(300, 1) + &format!("<!--{}-->", " ".repeat(1_000_000));
    let intent = client.sign_intent(payment(&small)).unwrap();
    let send = async |node, intent| raw::sign(raw::as_client(&cluster, node).await, intent).await;
    assert_eq!(raw::reason_and_code(send(0, raw::envelope_of(&intent)).await).1, Reason::ContentMissing);
    assert_eq!(client.simulate(&intent, None).await.unwrap().verdict, "permit");
    let signed = client.sign(&intent).await.unwrap();
    assert_eq!(
        (recover_public_key(&signed), &signed.signed_bytes[..]),
        (hot.clone(), &Digest::of(small.as_bytes()).0[..])
    );
    assert_eq!(cluster.at(2).batch_sign(std::slice::from_ref(&intent)).await.remove(0).unwrap(), signed);
    let explained = client.explain(intent.request_id()).await.unwrap();
    assert_eq!(explained.decisions[0].again.as_ref().unwrap().verdict, "permit");
    uploads_are_checked_and_private(&cluster, &small).await;

    // The command line keeps the file with the intent, and sends both again under the same id.
    let file = cluster.dir.path().join("payroll.xml");
    let id = "07".repeat(16);
    std::fs::write(&file, &small).unwrap();
    create_hsm(&client, "bank", &in_hsm_of(1, HsmScheme::EcdsaP256, Purpose::Transaction)).await.unwrap();
    let by_hsm = || tally_json(&cluster, &["sign", "bank", "--payment", file.to_str().unwrap(), "--request-id", &id]);
    assert_eq!((Some(0), by_hsm().1), by_hsm());

    // A node returns the intent without the file, so only the user can show that the signature covers it.
    cluster.run_text(0, &format!("tally request proof {id} --out proof --proof-wait 2m"));
    for (option, list) in [("", "not_proven"), (" --content payroll.xml", "proven")] {
        let checked = cluster.run_json(0, &format!("tally audit proof proof --bundle policy{option}"));
        assert!(checked[list].as_array().unwrap().contains(&"content".into()), "{checked}");
    }
    cluster.run_text(1, "tally audit proof proof --bundle policy --content proof");

    // Approvers see every transfer at any node. The nodes then sign without the client, even after a restart.
    let large = payroll(400, 3_000);
    let id = submit_pending(&client, payment(&large)).await.request_id();
    assert!(wait_for_verdicts(&cluster, 2, id, 0).await.summary.contains("/700400"));
    cluster.kill(0);
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    submit_approval(&cluster.at(2), id, "alice").await.unwrap();
    assert_eq!(recover_public_key(&wait_for_signature(&cluster, 0, id).await), hot);
    assert_eq!(reason(sign(&client, payment(&payroll(301, 1))).await), Reason::VelocityLimit);

    let logs = export_logs(&cluster).await;
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    verify_together(TrustedInputs::from(bundle.roster()).with_rules(&[&BundleApprovers(&bundle)]), &logs).unwrap();
    for log in &logs[..3] {
        let chunks = log.entries.iter().filter_map(|entry| match Event::from_entry(entry).unwrap().body {
            EventBody::Content { id, chunk } if Some(id) == intent.intent().content_id() => Some(chunk),
            _ => None,
        });
        assert!(chunks.collect::<Vec<_>>().concat() == small.as_bytes(), "{}", log.node);
    }
}

/// `logged` is a file that `payouts-1` has had signed.
async fn uploads_are_checked_and_private(cluster: &Cluster, logged: &str) {
    let channel = raw::connect(cluster, 0, &cluster.clients["payouts-2"].tls).await.unwrap();
    let put = async |whole: &str, size: usize, offset, chunk: &str| {
        let sha256 = Digest::of(whole.as_bytes()).0.into();
        let request = v1::PutContentRequest { sha256, size: size as u64, offset, piece: chunk.into() };
        let response = ContentServiceClient::new(channel.clone()).put_content(request).await;
        response
            .map(|response| response.into_inner().received)
            .map_err(|status| raw::reason_and_code::<()>(Err(status)).1)
    };
    assert_eq!(put(logged, logged.len(), 0, "").await, Ok(0));
    let by_its_hash = raw::envelope_of(&cluster.client("payouts-2").seal(payment(logged)).unwrap());
    assert_eq!(raw::reason_and_code(raw::sign(channel.clone(), by_its_hash).await).1, Reason::ContentMissing);
    assert_eq!(put("", CONTENT_MAX_BYTES + 1, 0, "").await, Err(Reason::Oversized));
    let wrong = Err(Reason::Malformed);
    for (offset, chunk, received) in
        [(0, "ab", Ok(2)), (0, "ab", Ok(2)), (3, "d", Ok(2)), (2, "xx", wrong), (0, "abcde", wrong), (0, "abcd", Ok(4))]
    {
        assert_eq!(put("abcd", 4, offset, chunk).await, received, "{chunk} at {offset}");
    }
}
