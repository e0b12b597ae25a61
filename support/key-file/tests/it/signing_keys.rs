//! Signing keys as OpenSSL, Java and OpenSSH write them. `signing-keys/make.sh` makes the files.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use tally_key_file::{KEY_FILE_MAX_BYTES, SigningKeyError as Error, SigningKeyFile};

fn bytes(name: &str) -> Vec<u8> {
    std::fs::read(format!("tests/signing-keys/{name}")).unwrap()
}

fn text(name: &str) -> String {
    String::from_utf8(bytes(name)).unwrap()
}

fn der(name: &str) -> Vec<u8> {
    BASE64_STANDARD.decode(text(name).lines().filter(|line| !line.starts_with('-')).collect::<String>()).unwrap()
}

fn read(name: &str, password: Option<&str>) -> SigningKeyFile {
    SigningKeyFile::parse(&bytes(name), password).map_err(|error| format!("{name}: {error}")).unwrap()
}

fn failure(file: &[u8], password: Option<&str>) -> Option<Error> {
    SigningKeyFile::parse(file, password).err()
}

#[test]
fn each_type_has_the_public_key_that_openssl_computes() {
    for name in ["p256", "p384", "secp256k1", "ed25519", "rsa2048", "rsa3072", "rsa4096"] {
        let key = read(&format!("{name}.pem"), None);
        assert_eq!(key.spki, bytes(&format!("{name}.spki")));
        assert_eq!(SigningKeyFile::parse(&key.pkcs8, None).unwrap().spki, key.spki);
    }
}

#[test]
fn every_form_of_a_key_gives_the_pkcs8_that_openssl_writes() {
    for name in
        ["rsa2048.pkcs1.pem", "p256.bare.der", "p256.compressed.pem", "p256.aes.der", "p256.des.pem", "p384.no-mac.p12"]
    {
        let (stem, _) = name.split_once('.').unwrap();
        let key = read(name, Some("tiger"));
        assert_eq!(*key.pkcs8, der(&format!("{stem}.pem")), "{name}");
        assert_eq!(key.spki, bytes(&format!("{stem}.spki")), "{name}");
    }
}

#[test]
fn pkcs12_is_read_as_each_tool_writes_it() {
    for (name, password) in [
        ("rsa2048.p12", Some("tiger")),
        ("rsa2048.legacy.p12", Some("tiger")),
        ("java.p12", Some("tigers")),
        ("unicode.p12", Some("tïger虎")),
        ("pbmac1.p12", Some("tïger虎")),
        ("pbmac1-sha512.p12", Some("tiger")),
        ("bytewise.p12", Some("tïger")),
        ("open.p12", None),
    ] {
        let key = read(name, password);
        assert_eq!(*key.pkcs8, der("rsa2048.pem"), "{name}");
    }
}

#[test]
fn traditional_encryption_is_read_with_each_usual_cipher() {
    for cipher in ["", "-aes128", "-aes192", "-des3", "-des"] {
        assert_eq!(*read(&format!("traditional{cipher}.pem"), Some("tiger")).pkcs8, der("p256.pem"), "{cipher}");
    }
}

#[test]
fn a_changed_pbmac1_tag_is_refused() {
    let mut file = bytes("pbmac1-sha512.p12");
    // Only a salt and a count follow the 64 bytes of the tag.
    let in_tag = file.len() - 40;
    file[in_tag] ^= 1;
    assert_eq!(failure(&file, Some("tiger")), Some(Error::WrongPassword));
}

#[test]
fn pem_is_read_as_people_save_it() {
    let pem = ["issuer.pem", "rsa2048.pem", "certificate.pem"].map(text).join("Bag Attributes\n");
    let windows = format!("\u{feff}{}", pem.replace('\n', "\r\n"));
    for file in [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into_bytes(),
        pem.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        pem.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        pem.chars().flat_map(|character| u32::from(character).to_le_bytes()).collect(),
        pem.replace(' ', "\u{a0}").replace('\n', "\u{200b}\n").into_bytes(),
        pem.replace('\n', " ").into_bytes(),
        [b"0 friendlyName: M\xfcller\n", pem.as_bytes()].concat(),
    ] {
        let key = SigningKeyFile::parse(&file, None).unwrap();
        assert_eq!(*key.pkcs8, der("rsa2048.pem"));
    }
}

#[test]
fn a_missing_password_differs_from_a_wrong_one() {
    for name in
        ["traditional.pem", "pbmac1.p12", "p256.des.pem", "rsa2048.p12", "rsa2048.legacy.p12", "p384.no-mac.p12"]
    {
        assert_eq!(failure(&bytes(name), None), Some(Error::NeedsPassword), "{name}");
        assert_eq!(failure(&bytes(name), Some("Tiger")), Some(Error::WrongPassword), "{name}");
    }
    // Some of these leave a valid padding.
    for number in 0..1000 {
        assert_eq!(failure(&bytes("p256.aes.der"), Some(&number.to_string())), Some(Error::WrongPassword));
    }
}

#[test]
fn a_file_that_cannot_be_imported_is_refused_with_its_cause() {
    for (file, error) in [
        (bytes("rsa1024.pem"), Error::RsaSize(1024)),
        (bytes("exponent3.pem"), Error::RsaParameters),
        (bytes("p521.pem"), Error::Curve),
        (bytes("ed448.pem"), Error::Algorithm),
        (text("traditional.pem").replace("AES", "CAMELLIA").into_bytes(), Error::UnsupportedProtection),
        (bytes("scrypt.pem"), Error::UnsupportedProtection),
        (bytes("slow.pem"), Error::TooManyIterations),
        (bytes("openssh.pem"), Error::OpenSsh),
        (bytes("java.jks"), Error::JavaKeystore),
        (bytes("two.p12"), Error::SeveralKeys(2)),
        (["p256.pem", "p384.pem"].map(bytes).concat(), Error::SeveralKeys(2)),
        (bytes("certificate.pem"), Error::NoKey),
        (der("certificate.pem"), Error::NoKey),
        (bytes("java.p12")[..900].to_vec(), Error::Damaged),
        (bytes("rsa2048.pem")[..900].to_vec(), Error::Damaged),
        (Vec::new(), Error::Empty),
        (b"tiger".to_vec(), Error::UnknownFormat),
        (vec![b' '; KEY_FILE_MAX_BYTES + 1], Error::TooLarge),
    ] {
        assert_eq!(failure(&file, Some("tigers")), Some(error));
    }
}

#[test]
fn a_changed_bit_never_gives_another_key() {
    for original in ["p256.pem", "rsa2048.pem"].map(der) {
        for index in (0..original.len()).step_by(7) {
            let mut changed = original.clone();
            changed[index] ^= 4;
            if let Ok(key) = SigningKeyFile::parse(&changed, None) {
                assert_eq!(*key.pkcs8, original, "byte {index}");
            }
        }
    }
}
