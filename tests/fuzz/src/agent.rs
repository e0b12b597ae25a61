//! Fuzzes the bodies of the agent's JSON API and transit API. An input is a path and a body, on two lines.

use crate::target::Verdict;
use tally_agent::testing::read_call;
use tally_tokenization::plaintext::contains_pan;

pub const DICTIONARY: &[&str] =
    &["4242424242424242", "\"message\":\"a\",", "null", "1e400", "18446744073709551616", "\\ud800", "[[[[", "\u{feff}"];

pub fn call(input: &[u8]) -> Verdict {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let path = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let body = parts.next().unwrap_or_default();
    match read_call(&path, body) {
        Ok(()) => Verdict::Accepted(path.starts_with("/v1/transit/").to_string()),
        Err(detail) => {
            assert!(!contains_pan(detail.as_bytes()), "an error repeats a card number");
            Verdict::from_message(&detail)
        }
    }
}

pub fn calls() -> Vec<Vec<u8>> {
    let transaction = r#"{"transaction":{"chainId":1,"nonce":0,"gas":21000,"gasPrice":1,"value":1000000000000000000000,
        "to":"0x70997970C51812dc3A010C7d01b50e0d17dc79C8"}}"#;
    [
        ("keys/k/sign/message", r#"{"message_base64":"aGVsbG8="}"#),
        ("keys/k/sign/evm-transaction", transaction),
        ("keys/k/sign/solana-transaction", r#"{"transaction":"AQID","signers":["m/0/7"],"network":"solana"}"#),
        ("keys/k/sign/psbt", r#"{"psbt":"cHNidP8=","receiving_paths":["m","m/0/7"]}"#),
        (
            "payments",
            r#"{"id":"p-1","asset":"USDC","amount":"12.5","to":"0x70997970C51812dc3A010C7d01b50e0d17dc79C8"}"#,
        ),
        ("transit/sign/k/sha2-256", r#"{"input":"aGVsbG8=","key_version":"0"}"#),
        ("transit/encrypt/k", r#"{"batch_input":[{"plaintext":"","associated_data":"YQ==","reference":"a"}]}"#),
        ("transit/encrypt/k", r#"{"plaintext":"aGVsbG8=","context":"YQ=="}"#),
    ]
    .map(|(path, body)| format!("/v1/{path}\n{body}").into_bytes())
    .into()
}
