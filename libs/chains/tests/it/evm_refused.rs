//! Transactions that a chain would not mine, and types that are never signed.

use crate::common::batches::{coins, payee, unsigned};
use tally_chains::{ChainError, Eip1559, declared_chain, decode_as, decode_hsm_as, eip1559_unsigned};
use tally_domain::PayloadKind::EvmTransaction;
use tally_domain::{Edition, ExactHsmScheme, Reason, Scheme};

#[test]
fn gas_limit_above_the_cap_is_refused_from_edition_3_where_the_chain_has_it() {
    for (edition, chain_id, gas_limit, is_refused) in [
        (Edition::Three, 1, 16_777_216, false),
        (Edition::Three, 1, 16_777_217, true),
        (Edition::Three, 8453, 16_777_217, true),
        (Edition::Three, 42_161, 30_000_000, false),
        (Edition::Three, 137, 30_000_000, false),
        (Edition::Two, 1, 30_000_000, false),
    ] {
        let content = eip1559_unsigned(&Eip1559 { chain_id, gas_limit, ..unsigned(coins(payee(1), 1)) });
        // Clients do not know the edition, and leave the decision to the nodes.
        let chain = declared_chain(EvmTransaction, &content).unwrap();
        let expected = is_refused.then_some(ChainError::GasLimit { gas_limit, chain_id });
        assert_eq!(decode_as(edition, EvmTransaction, Scheme::EcdsaSecp256k1, &chain, &content).err(), expected);
        assert_eq!(
            decode_hsm_as(edition, EvmTransaction, ExactHsmScheme::EcdsaSecp256k1, &chain, &content).err(),
            expected
        );
    }
}

#[test]
fn other_types_are_refused_by_name_and_keep_their_reason() {
    let mut content = eip1559_unsigned(&unsigned(coins(payee(1), 1)));
    for (first_byte, reason, name) in [
        (0x03, Reason::TxType, "blobs (EIP-4844"),
        (0x04, Reason::TxType, "transactions that delegate accounts (EIP-7702"),
        (0x05, Reason::TxUnparseable, "authorizations that delegate an account (EIP-7702"),
        (0x69, Reason::TxUnparseable, "Arbitrum"),
        (0x71, Reason::TxUnparseable, "ZKsync"),
        (0x76, Reason::TxUnparseable, "Tempo"),
        (0x7b, Reason::TxUnparseable, "Celo"),
        (0x7e, Reason::TxUnparseable, "OP Stack deposit"),
    ] {
        content[0] = first_byte;
        let error = declared_chain(EvmTransaction, &content).unwrap_err();
        let message = error.to_string();
        assert!(error.reason() == reason && message.contains(name) && !message.contains("build an"), "{message}");
    }
    // JSON starts with Celo's type byte.
    assert_eq!(declared_chain(EvmTransaction, b"{\"to\": 1}"), Err(ChainError::TxType { first_byte: 0x7b }));
}
