//! GnuPG reads the messages that this crate writes.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, reason = "tests fail loudly")]

#[path = "keyring/home.rs"]
mod keyring;

use keyring::{Keyring, SUBKEY};
use tally_openpgp::{EncryptError, Encryptor, PART_BYTES, RANDOM_BYTES, RecipientKey};

/// The bytes that the literal data packet adds to the plaintext, without its framing.
const LITERAL_EXTRA: usize = 6;

/// The bytes that the encrypted data packet adds to a plaintext of one part: the version, the prefix, the literal data
/// packet's framing and fields, and the trailer.
const ENCRYPTED_EXTRA: usize = 1 + 18 + 3 + LITERAL_EXTRA + 22;

/// Starts a message to the test key.
fn encryptor(keyring: &Keyring) -> impl Fn() -> Encryptor {
    let listing = keyring.output(&["--with-colons", "--with-key-data", "--list-keys"], b"");
    let listing = String::from_utf8(listing).unwrap();
    let numbers = listing.lines().filter(|line| line.starts_with("pkd:")).skip(2);
    let numbers: Vec<_> = numbers.map(|line| hex::decode(line.split(':').nth(3).unwrap()).unwrap()).collect();
    let fingerprint: [u8; 20] = hex::decode(SUBKEY).unwrap().try_into().unwrap();
    move || {
        let mut random = [0; RANDOM_BYTES];
        aws_lc_rs::rand::fill(&mut random).unwrap();
        let key = RecipientKey { fingerprint: &fingerprint, modulus: &numbers[0], exponent: &numbers[1] };
        Encryptor::new(key, &random).unwrap()
    }
}

/// Returns the bytes that are available before the end of the message, and the rest.
fn encrypt(mut encryptor: Encryptor, plaintext: &[u8], write_bytes: usize) -> (Vec<u8>, Vec<u8>) {
    let mut start = Vec::new();
    for chunk in plaintext.chunks(write_bytes) {
        encryptor.write(chunk).unwrap();
        start.extend(encryptor.take_ciphertext());
    }
    (start, encryptor.finish().unwrap())
}

fn plaintext(bytes: usize) -> Vec<u8> {
    (0..bytes).map(|n| (n % 251) as u8).collect()
}

#[test]
fn gpg_decrypts_messages_of_every_size_around_the_length_boundaries() {
    let keyring = Keyring::with_secret_key();
    let new = encryptor(&keyring);
    // A length takes a second byte at 192, and a packet takes a second part above `PART_BYTES`.
    let boundaries = [192, PART_BYTES, PART_BYTES + 192, 2 * PART_BYTES];
    let around = |boundary: usize| {
        [LITERAL_EXTRA, ENCRYPTED_EXTRA].into_iter().flat_map(move |extra| boundary - extra - 2..=boundary - extra + 1)
    };
    // The trailer is split between two parts.
    let split_trailer = [11, 21, 22].map(|bytes| PART_BYTES - ENCRYPTED_EXTRA + bytes);
    let sizes = boundaries.into_iter().flat_map(around).chain(split_trailer).chain([0, 1, 40 * PART_BYTES + 5]);
    for (size, write_bytes) in sizes.zip([7, PART_BYTES, usize::MAX].into_iter().cycle()) {
        let plaintext = plaintext(size);
        let (start, end) = encrypt(new(), &plaintext, write_bytes);
        assert!(end.len() < 3 * PART_BYTES, "{size}: the encryptor holds at most two parts");
        let output = keyring.run(&["--status-fd=2", "--decrypt"], &[start, end].concat());
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && log.contains("GOODMDC") && !log.contains("WARNING: m"), "{size}: {log}");
        assert!(output.stdout == plaintext, "{size}");
    }
}

#[test]
fn gpg_rejects_a_message_that_is_changed_or_lacks_its_end() {
    let keyring = Keyring::with_secret_key();
    let (start, end) = encrypt(encryptor(&keyring)(), &plaintext(5 * PART_BYTES), 100);
    let mut changed = [start.as_slice(), &end].concat();
    changed[PART_BYTES / 2] ^= 1;
    for message in [start, changed] {
        assert!(!keyring.run(&["--decrypt"], &message).status.success());
    }
}

#[test]
fn numbers_that_are_no_rsa_key_are_refused() {
    let short = [0xff; 128];
    let odd = [0xff; 384];
    let even = [0xfe; 384];
    for (modulus, exponent) in
        [(&short[..], &[1, 0, 1][..]), (&even, &[1, 0, 1]), (&odd, &[1]), (&odd, &[4]), (&[], &[])]
    {
        let key = RecipientKey { fingerprint: &[0; 20], modulus, exponent };
        assert_eq!(Encryptor::new(key, &[7; RANDOM_BYTES]).err(), Some(EncryptError::Key), "{exponent:?}");
    }
}
