//! The enums of the contract must list exactly the numbers that nodes accept, under the same names.

use std::fmt::Debug;
use tally_domain::{Action, ContentKind, Purpose};
use tally_proto::v1::{IntentAction, IntentKind, KeyPurpose};

fn assert_same_variants<Node: Debug, Contract: Debug + TryFrom<i32>>(from_number: fn(u32) -> Option<Node>) {
    for number in 1..=u8::MAX {
        let accepted = from_number(number.into()).map(|variant| format!("{variant:?}"));
        let documented = Contract::try_from(number.into()).ok().map(|variant| format!("{variant:?}"));
        assert_eq!(accepted, documented, "number {number}");
    }
}

#[test]
fn the_contract_lists_every_action_kind_and_purpose() {
    assert_same_variants::<_, IntentAction>(Action::from_number);
    assert_same_variants::<_, IntentKind>(ContentKind::from_number);
    assert_same_variants::<_, KeyPurpose>(Purpose::from_number);
}
