//! Differential tests against `verify_strict`, on every path: plain arithmetic, a table, and a remembered equation.

use super::busy_keys::{PERIOD_USES, TABLES_MAX, USES_TO_BUILD, USES_TO_KEEP};
use super::*;
use curve25519_dalek::constants::{ED25519_BASEPOINT_POINT, EIGHT_TORSION};

/// A reproducible scalar.
fn scalar(seed: usize) -> Scalar {
    Scalar::from_bytes_mod_order_wide(&Sha512::digest(seed.to_le_bytes()).into())
}

fn strict(key: &[u8; 32], message: &[u8], signature: &[u8; 64]) -> bool {
    let signature = ed25519_dalek::Signature::from_bytes(signature);
    ed25519_dalek::VerifyingKey::from_bytes(key).is_ok_and(|key| key.verify_strict(message, &signature).is_ok())
}

/// Signs with `s = nonce + k * secret`, whatever the encodings of the key and of R are.
fn sign(secret: Scalar, key: &[u8; 32], nonce: Scalar, r: [u8; 32], message: &[u8]) -> [u8; 64] {
    let k = Scalar::from_bytes_mod_order_wide(&Sha512::digest([&r[..], key, message].concat()).into());
    [r, (nonce + k * secret).to_bytes()].concat().try_into().unwrap()
}

fn count_uses(busy_keys: &BusyKeys, key: &[u8; 32], point: EdwardsPoint, uses: u32) {
    (0..uses).for_each(|_| busy_keys.count_use(key, point));
}

/// A key, one verifier that has a table for it, and one that has none.
struct Subject {
    secret: Scalar,
    key: [u8; 32],
    with_table: Verifier,
    plain: Verifier,
}

impl Subject {
    fn new(seed: usize, torsion: EdwardsPoint) -> Self {
        let secret = scalar(seed);
        let point = EdwardsPoint::mul_base(&secret) + torsion;
        let key = point.compress().0;
        let with_table = Verifier::new();
        count_uses(&with_table.busy_keys, &key, point, USES_TO_BUILD);
        Self { secret, key, with_table, plain: Verifier::new() }
    }

    fn sign(&self, nonce: Scalar, torsion: EdwardsPoint, message: &[u8]) -> [u8; 64] {
        sign(self.secret, &self.key, nonce, (EdwardsPoint::mul_base(&nonce) + torsion).compress().0, message)
    }

    /// Asserts that all paths agree with `verify_strict`, and returns the verdict.
    fn verdict(&self, message: &[u8], signature: &[u8; 64]) -> bool {
        let expected = strict(&self.key, message, signature);
        let decode = || CompressedEdwardsY(self.key).decompress();
        assert!(self.plain.busy_keys.table(&self.key).is_none());
        assert_eq!(self.plain.verify(&self.key, decode, message, signature), expected, "plain");
        // Without a decoded key, only a cache can accept.
        assert_eq!(self.plain.verify(&self.key, || None, message, signature), expected, "remembered");
        assert_eq!(self.with_table.verify(&self.key, || None, message, signature), expected, "table");
        expected
    }
}

#[test]
fn table_multiplies_exactly_at_every_digit_and_carry() {
    let point = ED25519_BASEPOINT_POINT + EIGHT_TORSION[1];
    let table = Table::new(point);
    let repeated = (0..=255).map(|byte| {
        let mut bytes = [byte; 32];
        bytes[31] &= 0x0f;
        Scalar::from_canonical_bytes(bytes).unwrap()
    });
    for factor in repeated.chain([Scalar::ONE, -Scalar::ONE]).chain((0..64).map(scalar)) {
        assert_eq!(table.multiply(&factor), Some(point * factor), "{factor:?}");
    }
}

#[test]
fn keys_and_nonces_with_torsion_get_the_strict_verdict() {
    for (seed, key_torsion) in EIGHT_TORSION.into_iter().enumerate() {
        let subject = Subject::new(seed, key_torsion);
        for message in 0..8 {
            let nonce = scalar(100 + 8 * seed + usize::from(message));
            let is_valid =
                |torsion: &&EdwardsPoint| subject.verdict(&[message], &subject.sign(nonce, **torsion, &[message]));
            let valid: Vec<_> = EIGHT_TORSION.iter().filter(is_valid).collect();
            assert!(seed != 0 || valid == [&EIGHT_TORSION[0]]);
        }
        // The torsion components cancel in about one signature out of eight.
        let accepted = subject.plain.recent.lock().iter().flatten().count();
        assert!(accepted > 0, "no signature was valid under key {seed}");
    }
}

#[test]
fn nonce_point_of_small_order_is_refused_although_the_equation_holds() {
    let subject = Subject::new(1, EIGHT_TORSION[1]);
    let point = CompressedEdwardsY(subject.key).decompress().unwrap();
    for torsion in EIGHT_TORSION {
        let holds = |(message, signature): &(u8, [u8; 64])| {
            let Equation { s, k, .. } = Equation::new(&subject.key, &[*message], signature).unwrap();
            EdwardsPoint::mul_base(&s) - point * k == torsion
        };
        let signed = |message| (message, subject.sign(Scalar::ZERO, torsion, &[message]));
        let (message, signature) = (0..=255).map(signed).find(holds).unwrap();
        assert!(!subject.verdict(&[message], &signature));
    }
}

/// Every encoding with y of at least 2^255 - 19, and both encodings of x = 0 with a sign.
fn non_canonical_points() -> Vec<[u8; 32]> {
    let encoding = |first, middle, last| {
        let mut bytes = [middle; 32];
        bytes[0] = first;
        bytes[31] = last;
        bytes
    };
    let large_y = (0xed..=0xff).flat_map(|first| [encoding(first, 0xff, 0x7f), encoding(first, 0xff, 0xff)]);
    large_y.chain([encoding(1, 0, 0x80), encoding(0xec, 0xff, 0xff)]).collect()
}

#[test]
fn non_canonical_r_and_s_are_refused() {
    let subject = Subject::new(2, EIGHT_TORSION[0]);
    for r in non_canonical_points() {
        assert!(!subject.verdict(b"m", &sign(subject.secret, &subject.key, Scalar::ZERO, r, b"m")));
    }
    let mut signature = subject.sign(scalar(3), EIGHT_TORSION[0], b"m");
    assert!(subject.verdict(b"m", &signature));
    // Each round adds the group order to s, as (order - 1) + 1. Fourteen multiples always fit in 256 bits.
    for _ in 0..14 {
        let mut carry = 1_u16;
        for (byte, addend) in signature[32..].iter_mut().zip((-Scalar::ONE).to_bytes()) {
            let [low, high] = (u16::from(*byte) + u16::from(addend) + carry).to_le_bytes();
            *byte = low;
            carry = u16::from(high);
        }
        assert!(!subject.verdict(b"m", &signature));
    }
}

#[test]
fn weak_and_malformed_keys_are_refused() {
    let small_order = EIGHT_TORSION.map(|point| point.compress().0);
    let r = EdwardsPoint::mul_base(&scalar(4)).compress().0;
    for key in non_canonical_points().into_iter().chain(small_order) {
        // Under a key of small order, the equation holds for at least one message in eight.
        for message in 0..32 {
            let signature = sign(Scalar::ZERO, &key, scalar(4), r, &[message]);
            assert!(!strict(&key, &[message], &signature));
            assert!(!verify(&key, &[message], &signature));
        }
    }
}

#[test]
fn remembered_signature_does_not_vouch_for_a_modified_one() {
    let subject = Subject::new(5, EIGHT_TORSION[0]);
    let signature = subject.sign(scalar(6), EIGHT_TORSION[0], b"m");
    assert!(subject.verdict(b"m", &signature));
    for bit in 0..512 {
        let mut modified = signature;
        modified[bit / 8] ^= 1 << (bit % 8);
        assert!(!subject.verdict(b"m", &modified));
    }
    let slot = |message: &[u8]| Equation::new(&subject.key, message, &signature).unwrap().slot();
    let same_slot = (0_u32..).map(u32::to_le_bytes).find(|message| slot(message) == slot(b"m")).unwrap();
    assert!(!subject.verdict(&same_slot, &signature));
    let other = EdwardsPoint::mul_base(&scalar(7));
    assert!(!subject.with_table.verify(&other.compress().0, || Some(other), b"m", &signature));
}

#[test]
fn only_new_valid_signatures_earn_a_table() {
    let subject = Subject::new(8, EIGHT_TORSION[0]);
    let decode = || CompressedEdwardsY(subject.key).decompress();
    for use_number in 0..USES_TO_BUILD {
        let message = use_number.to_le_bytes();
        let signature = subject.sign(scalar(9), EIGHT_TORSION[0], &message);
        assert!(!subject.plain.verify(&subject.key, decode, b"other", &signature));
        assert!(subject.plain.busy_keys.table(&subject.key).is_none());
        assert!((0..2).all(|_| subject.plain.verify(&subject.key, decode, &message, &signature)));
    }
    let signature = subject.sign(scalar(10), EIGHT_TORSION[0], b"m");
    assert!(subject.plain.verify(&subject.key, || None, b"m", &signature));
}

#[test]
fn tables_are_bounded_and_only_idle_keys_lose_theirs() {
    let busy_keys = BusyKeys::default();
    let point = ED25519_BASEPOINT_POINT;
    let tables = u8::try_from(TABLES_MAX).unwrap();
    let with_table = || (0..=u8::MAX).filter(|key| busy_keys.table(&[*key; 32]).is_some()).collect::<Vec<_>>();
    (0..tables).for_each(|key| count_uses(&busy_keys, &[key; 32], point, USES_TO_BUILD));
    count_uses(&busy_keys, &[tables; 32], point, PERIOD_USES - u32::from(tables) * USES_TO_BUILD);
    assert_eq!(with_table(), Vec::from_iter(0..tables));

    count_uses(&busy_keys, &[0; 32], point, USES_TO_KEEP);
    count_uses(&busy_keys, &[1; 32], point, USES_TO_KEEP - 1);
    count_uses(&busy_keys, &[tables; 32], point, PERIOD_USES - 2 * USES_TO_KEEP + 1);
    assert_eq!(with_table(), Vec::from_iter(0..tables));

    count_uses(&busy_keys, &[tables; 32], point, USES_TO_BUILD);
    assert_eq!(with_table(), [0, tables]);
}
