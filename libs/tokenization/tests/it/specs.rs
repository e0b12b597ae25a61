//! Token domain specifications have a canonical encoding, and invalid ones are refused with a reason.

use crate::helpers::acme;
use std::num::NonZeroU32;
use tally_domain::intent::BadIntent;
use tally_domain::token::{Brand, Reuse};
use tally_domain::{NodeName, UnixMillis};
use tally_tokenization::spec::{BadSpec, LIFETIME_MAX_S, LIFETIME_MIN_S, Mode, Reversibility, USES_MAX};
use tally_tokenization::{DomainSpec, Format};

fn spec() -> DomainSpec {
    DomainSpec {
        domain: acme(),
        home: NodeName::parse("node-1").unwrap(),
        format: Format::Opaque,
        reuse: Reuse::Random,
        keeping: Reversibility::Reversible { mode: Mode::Hybrid, uses: NonZeroU32::new(3) },
        life_s: NonZeroU32::new(86_400),
        brands: [Brand::Visa, Brand::Mastercard].into(),
    }
}

fn refused(spec: DomainSpec) -> BadSpec {
    spec.check().unwrap_err()
}

#[test]
fn spec_encoding_round_trips() {
    let bare = DomainSpec { life_s: None, brands: [].into(), ..spec() };
    let strict = DomainSpec { keeping: Reversibility::Reversible { mode: Mode::Strict, uses: None }, ..spec() };
    let one_way = DomainSpec { keeping: Reversibility::OneWay, reuse: Reuse::PerSubject, ..spec() };
    for spec in [spec(), bare, strict, one_way] {
        assert_eq!(DomainSpec::from_bytes(&spec.to_bytes()).unwrap(), spec);
    }
}

/// This encoding must never change, because existing domains must stay readable.
#[test]
fn existing_domain_encoding_stays_readable() {
    assert_eq!(
        hex::encode(spec().to_bytes()),
        "0a0461636d65120563617264731a066e6f64652d3120012801300238034080a3054a020102"
    );
}

#[test]
fn non_canonical_encodings_are_rejected() {
    let good = spec().to_bytes();
    let not_canonical = |bytes: &[u8]| {
        let error = DomainSpec::from_bytes(bytes).unwrap_err();
        assert!(matches!(error, BadSpec::Encoding(_)), "{error}");
    };
    not_canonical(&[]);
    not_canonical(&[good.as_slice(), &[0x98, 0x06, 0x01]].concat());
    for cut in 1..good.len() {
        if let Ok(other) = DomainSpec::from_bytes(&good[..cut]) {
            assert_eq!(other.to_bytes(), good[..cut]);
        }
    }
    for (at, bit) in (0..good.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut bad = good.clone();
        bad[at] ^= 1 << bit;
        if let Ok(other) = DomainSpec::from_bytes(&bad) {
            assert_eq!(other.to_bytes(), bad);
            assert_ne!(other, spec());
        }
    }
    // Brands out of order, and twice: the last two bytes are the packed list.
    let mut swapped = good.clone();
    let end = swapped.len();
    swapped[end - 2..].reverse();
    assert_eq!(DomainSpec::from_bytes(&swapped), Err(BadSpec::Encoding(BadIntent::Field { field: "brands" })));
    swapped[end - 1] = swapped[end - 2];
    assert_eq!(DomainSpec::from_bytes(&swapped), Err(BadSpec::Encoding(BadIntent::Field { field: "brands" })));
}

#[test]
fn format_too_small_for_a_required_brand_is_rejected_with_the_calculation() {
    let of = |format, brands: &[Brand]| DomainSpec { format, brands: brands.iter().copied().collect(), ..spec() };
    let message = refused(of(Format::Bin6Last4LuhnInvalid, &[Brand::Visa, Brand::Amex])).to_string();
    assert!(message.starts_with("amex: ") && message.contains("10^5 - 10^4 = 90000 tokens"), "{message}");
    assert!(of(Format::Bin6Last4Alnum, &[Brand::Visa, Brand::Amex]).check().is_ok());
    assert!(of(Format::Bin8Last4Alnum, &[Brand::Amex]).check().is_err());
    assert!(of(Format::Bin6Last4LuhnInvalid, &[]).check().is_ok());
}

#[test]
fn a_domain_says_which_card_numbers_are_too_short_for_its_format_and_why() {
    let of = |format, brands: &[Brand]| {
        let brands = brands.iter().copied().collect();
        DomainSpec { format, brands, ..spec() }.check().unwrap()
    };
    let any = of(Format::Bin8Last4Alnum, &[]);
    let visa = of(Format::Bin8Last4Alnum, &[Brand::Visa]);
    for checked in [any, visa] {
        let message = checked.too_small().unwrap().to_string();
        assert!(message.contains("36^3 - 10^3 = 45656 tokens for a card number of 15 digits"), "{message}");
        assert_eq!(checked.digits_min(), 16);
    }
    let luhn = of(Format::Bin6Last4LuhnInvalid, &[]);
    assert!(luhn.too_small().unwrap().to_string().contains("10^5 - 10^4 = 90000 tokens for a card number of 15"));
    for all in [of(Format::Opaque, &[]), of(Format::Bin8Last4Alnum, &[Brand::Mastercard])] {
        assert_eq!(all.too_small(), None);
    }
    assert_eq!(of(Format::Opaque, &[]).digits_min(), 12);
}

#[test]
fn token_lifetimes_and_use_counts_are_bounded() {
    let with_lifetime = |s| DomainSpec { life_s: NonZeroU32::new(s), ..spec() };
    assert_eq!(refused(with_lifetime(LIFETIME_MIN_S - 1)), BadSpec::Life);
    assert_eq!(refused(with_lifetime(LIFETIME_MAX_S + 1)), BadSpec::Life);
    assert!(with_lifetime(LIFETIME_MIN_S).check().is_ok() && with_lifetime(LIFETIME_MAX_S).check().is_ok());
    let uses = |n, reuse| {
        let keeping = Reversibility::Reversible { mode: Mode::Strict, uses: NonZeroU32::new(n) };
        DomainSpec { keeping, reuse, ..spec() }
    };
    assert_eq!(refused(uses(USES_MAX + 1, Reuse::Random)), BadSpec::Uses);
    assert_eq!(refused(uses(1, Reuse::PerDomain)), BadSpec::UsesOfReused);
    assert_eq!(refused(uses(1, Reuse::PerSubject)), BadSpec::UsesOfReused);
    assert!(uses(0, Reuse::PerDomain).check().is_ok());
}

#[test]
fn validated_domain_describes_its_tokens() {
    let checked = spec().check().unwrap();
    assert!(checked.accepts(Brand::Visa) && !checked.accepts(Brand::Amex) && !checked.accepts(Brand::Unknown));
    assert_eq!(checked.expiry(UnixMillis(5)), Some(UnixMillis(86_400_005)));
    assert_eq!(checked.uses(), Some(3));
    let open =
        DomainSpec { brands: [].into(), life_s: None, keeping: Reversibility::OneWay, ..spec() }.check().unwrap();
    assert!(open.accepts(Brand::Unknown));
    assert_eq!((open.expiry(UnixMillis(5)), open.uses()), (None, None));
    assert_eq!(open.spec().format, Format::Opaque);
}
