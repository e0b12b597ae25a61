//! Wrap and card operations that are repeated after their requests have shrunk to tombstones.

use super::{prepare, start};
use crate::harness::cards::{CANARY, bind_card, create_domain, hybrid, reveal, reveal_params, spec};
use crate::harness::requests::{key, reason};
use crate::harness::vault::{create_kek, ledger, unwrap_blob, wrap_request};
use tally_client::RequestParams;
use tally_domain::{Reason, RequestId};
use tally_tokenization::Call;
use tally_tokenization::pan::Form;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archived_wrap_and_card_operations_are_not_carried_out_again() {
    let mut cluster = prepare(Some("1s"), None);
    start(&mut cluster).await;
    let client = cluster.client("payouts-1");
    create_kek(&client, "vault", 0).await.unwrap();
    create_domain(&client, &spec("fast-cards", hybrid())).await.unwrap();

    let (params, plain) = wrap_request(&client, "vault", RequestId([7; 16]), b"secret");
    let to_wrap = client.sign_intent(params).unwrap();
    let blob = client.wrap(&to_wrap, &plain).await.unwrap().blob;
    let to_generate = client.sign_intent(RequestParams::generate_data_key(key("vault"), ledger(), 32, true)).unwrap();
    client.generate_data_key(&to_generate).await.unwrap();
    let (id, card) = bind_card(&client, CANARY, None);
    let params = RequestParams::tokens(key("fast-cards"), "", Call::Tokenize { card: card.commitment() });
    let to_tokenize = client.sign_intent(params.request_id(id)).unwrap();
    let token = client.tokenize(&to_tokenize, &card).await.unwrap().token;
    let to_reveal = client.sign_intent(reveal_params("fast-cards", &token, Form::Full, "refund")).unwrap();
    client.reveal(&to_reveal).await.unwrap();

    cluster.drop_log(0).await;
    let home = cluster.at(0);
    assert_eq!(reason(home.wrap(&to_wrap, &plain).await), Reason::AlreadySigned);
    assert_eq!(reason(home.generate_data_key(&to_generate).await.map(drop)), Reason::AlreadySigned);
    assert_eq!(reason(home.tokenize(&to_tokenize, &card).await), Reason::AlreadySigned);
    assert_eq!(reason(home.reveal(&to_reveal).await.map(drop)), Reason::AlreadySigned);
    let (other, plain) = wrap_request(&client, "vault", to_wrap.request_id(), b"another");
    assert_eq!(reason(home.wrap(&client.sign_intent(other).unwrap(), &plain).await), Reason::RequestIdConflict);

    assert_eq!(unwrap_blob(&client, "vault", &blob).await, b"secret");
    assert_eq!(reveal(&client, "fast-cards", &token).await.unwrap(), CANARY);
}
