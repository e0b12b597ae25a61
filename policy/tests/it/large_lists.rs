//! Long deny-lists, and the size limit of each edition.

use crate::common::bundle::*;
use crate::common::treasury::*;
use tally_domain::Edition;
use tally_domain::facts::Facts;
use tally_policy::{BundleVerifyError, SignedBundle, changes, is_restrictive, signed_bundle_max_bytes};

fn of_edition(edition: Edition) -> Files {
    changed("bundle.toml", "edition = 2", &format!("edition = {edition}"))
}

#[test]
fn deny_list_of_100_000_named_bitcoin_addresses_fits_and_needs_no_time_lock() {
    let line = |n: u32| {
        let address = bitcoin::Address::p2wsh(bitcoin::Script::from_bytes(&n.to_be_bytes()), bitcoin::Network::Bitcoin);
        format!("{address} = Sanctioned Trading and Shipping Company, also known as Entity {n}\n")
    };
    let mut files = of_edition(Edition::Three);
    let old = bundle(&files);
    let list = (0..100_000).map(line).collect::<String>() + &format!("{VENDOR} = Trusted vendor\n");
    files.get_mut("lists/blocked.txt").unwrap().extend(list.bytes());
    let new = bundle(&files);
    new.check_size(&files, Some(&old)).unwrap();
    let found = changes(&old, &new);
    assert!(is_restrictive(&found) && found[0].description.starts_with("100001 added"));
    assert!(found.len() == 1 && found[0].description.len() < 300);
    assert!(new.payee_lists().flat_map(|(_, payees)| payees).all(|payee| payee.name.is_none()));
    assert_eq!(denied(sign(&new, &payout(1))).forbidden_by, ["never-to-these"]);
    let other = Facts::Transaction(transfer(vec![usdc(1, "0x3c44cdddb6a900fa2b585dd299e03d12fa4293bc")]));
    assert_eq!(sign(&new, &other), permit("payouts-small"));
}

#[test]
fn largest_bundle_that_passes_the_check_is_within_the_limit_once_signed() {
    for edition in [Edition::Two, Edition::Three] {
        let mut files = of_edition(edition);
        let limit = signed_bundle_max_bytes(edition);
        let room = limit - bundle(&files).check_size(&files, None).unwrap();
        files.get_mut("tests/evm.case.toml").unwrap().extend(vec![b'#'; room]);
        assert!(signed(&files, None, &[ERIN, FRANK, GRACE]).to_bytes().len() <= limit);
        files.get_mut("tests/evm.case.toml").unwrap().push(b'#');
        let refused = SignedBundle::pack(&files, None, month()).err();
        assert_eq!(refused, Some(BundleVerifyError::TooLarge { bytes: limit + 1, limit, edition }));
    }
}

#[test]
fn larger_limit_applies_only_once_edition_3_is_active() {
    let mut files = of_edition(Edition::Three);
    files.get_mut("tests/evm.case.toml").unwrap().extend(vec![b'#'; 1 << 20]);
    let refused = SignedBundle::pack(&files, Some(&bundle(&treasury())), month()).err().unwrap();
    assert!(refused.to_string().contains("first activate a bundle with `edition = 3`"), "{refused}");
}
