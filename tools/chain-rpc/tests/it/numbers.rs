//! Numbers and bytes.

use alloy_primitives::{Address, B256, Bytes, U256};
use serde::de::DeserializeOwned;
use serde_json::json;
use tally_chain_rpc::Satoshis;
use tally_chain_rpc::evm::{Hex, Quantity};

fn read<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_value(json!(text)).ok()
}

#[test]
fn bitcoin_amounts_are_exact() {
    const SUPPLY: u64 = 2_100_000_000_000_000;
    let spread = (0..SUPPLY).step_by(104_999_999_977);
    for satoshis in (0..20_000).chain(spread).chain(SUPPLY - 20_000..=SUPPLY) {
        let text = format!("{}.{:08}", satoshis / 100_000_000, satoshis % 100_000_000);
        assert_eq!(serde_json::from_str(&text).ok(), Some(Satoshis(satoshis)), "{text}");
    }
    for text in ["-0.00000001", "0.000000015", "21000000.00000001", "\"1\""] {
        assert!(serde_json::from_str::<Satoshis>(text).is_err(), "{text}");
    }
}

#[test]
fn hexadecimal_values_are_read_strictly() {
    assert_eq!(read("0x01B4"), Some(Quantity(436)));
    assert_eq!(read(&format!("0x{}", "f".repeat(64))), Some(Hex(U256::MAX)));
    assert_eq!(read("0x"), Some(Hex(Bytes::new())));
    for text in ["", "0x", "12", "0x+1", "0x1_0", "0x0x1", &format!("0x1{}", "0".repeat(64))] {
        assert_eq!((read::<Quantity>(text), read::<Hex<U256>>(text)), (None, None), "{text}");
    }
    assert_eq!((read::<Hex<Vec<u8>>>("0x123"), read::<Hex<B256>>("0x12")), (None, None));
}

#[test]
fn numbers_are_written_without_leading_zeros() {
    let written = json!([Quantity(0), Hex(U256::ZERO), Hex(U256::from(436)), Hex(vec![0_u8, 1]), Hex(Address::ZERO)]);
    assert_eq!(written, json!(["0x0", "0x0", "0x1b4", "0x0001", format!("0x{}", "0".repeat(40))]));
}
