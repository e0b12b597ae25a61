//! `tally token recipient` with real keys from `gpg`.

#[path = "../../../../node/openpgp/tests/keyring/home.rs"]
mod keyring;

use crate::world::{RunResult, Stub, TestEnv};
use keyring::{Keyring, PRIMARY, PUBLIC_KEY, SUBKEY};

/// A time after the test key was created, and before any test runs.
const PAST: &str = "--faked-system-time=20250601T000000";

fn recipient(world: &TestEnv, key_file: &[u8]) -> RunResult {
    std::fs::write(world.path("key"), key_file).unwrap();
    world.tally(&["token", "recipient", "key", "--name", "next", "--domain", "cards", "--json"])
}

fn assert_refused(world: &TestEnv, key_file: &[u8], why: &str) {
    let result = recipient(world, key_file);
    assert!(result.code == 2 && result.stdout.contains(why), "{why}: {}", result.stdout);
}

#[test]
fn recipient_is_the_usable_rsa_encryption_subkey() {
    let world = TestEnv::new(Stub::Exits);
    let keyring = Keyring::with_secret_key();
    let public_key = || keyring.output(&["--export", PRIMARY], b"");
    let table = recipient(&world, &public_key()).json();
    assert_eq!((&table["primary_fingerprint"], &table["fingerprint"]), (&PRIMARY.into(), &SUBKEY.into()));
    assert_eq!((&table["rsa_exponent"], table["expires"].is_null()), (&65_537.into(), true));
    let windows = format!("\u{feff}{}", PUBLIC_KEY.replace('\n', "\r\n"));
    for file in [PUBLIC_KEY.into(), windows.encode_utf16().flat_map(u16::to_le_bytes).collect(), windows.into_bytes()] {
        assert_eq!(recipient(&world, &file).json(), table);
    }
    assert_refused(&world, b"not a key", "no valid OpenPGP public key");
    assert_refused(&world, &keyring.output(&["--export-secret-keys"], b""), "this is a secret key");

    // A newer subkey that cannot be used is passed over, and the primary key's expiry applies to its subkeys.
    keyring.output(&[PAST, "--quick-add-key", PRIMARY, "cv25519", "encr", "never"], b"");
    keyring.output(&[PAST, "--quick-set-expire", PRIMARY, "20990101T000000"], b"");
    let table = recipient(&world, &public_key()).json();
    assert_eq!((&table["fingerprint"], &table["expires"]), (&SUBKEY.into(), &"2099-01-01T00:00:00.000Z".into()));
    keyring.output(&[PAST, "--quick-set-expire", PRIMARY, "1d", SUBKEY], b"");
    assert_refused(&world, &public_key(), "is not an RSA key");
    assert_refused(&world, &keyring.output(&["--export", &format!("{SUBKEY}!")], b""), "encryption key has expired");
    keyring.output(&["--quick-add-key", PRIMARY, "rsa1024", "encr", "never"], b"");
    assert_refused(&world, &public_key(), "has 1024 bits");
    keyring.output(&["--command-fd=0", "--edit-key", PRIMARY], b"revkey\ny\n0\n\ny\nsave\n");
    assert_refused(&world, &public_key(), "the key is revoked");

    keyring.output(&["--quick-gen-key", "signer", "ed25519", "sign", "never"], b"");
    assert_refused(&world, &keyring.output(&["--export", "=signer"], b""), "it can only sign");
    assert_refused(&world, &keyring.output(&["--export"], b""), "has 2 public keys");
}
