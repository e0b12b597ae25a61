//! Published test vectors, and addresses that ethers, BDK and solders derive.

use super::*;
use tally_domain::Scheme;

#[test]
fn words_have_the_addresses_of_other_wallets() {
    for (passphrase, address, expected) in [
        // SLIP-132
        ("", "1LqBGSKuX5yYUonjxT5qGfpUsXKYYWeabA", "m/44h/0h/0h m/0/0"),
        ("", "37VucYSaXLCAsxYyAPfbSi9eh4iEcbShgf", "m/49h/0h/0h m/0/0"),
        // BIP-84
        ("", P2WPKH, "m/84h/0h/0h m/0/0"),
        ("", "BC1QNJG0JD8228AQ7EGYZACY8CYS3KNF9XVRERKF9G", "m/84h/0h/0h m/0/1"),
        ("", "bc1q8c6fshw2dlwun7ekn9qwf37cu2rn755upcp6el", "m/84h/0h/0h m/1/0"),
        // BIP-86
        ("", "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr", "m/86h/0h/0h m/0/0"),
        ("", "bc1p4qhjn9zdvkux4e44uhx8tc55attvtyu358kutcqkudyccelu0was9fqzwh", "m/86h/0h/0h m/0/1"),
        ("", "bc1p3qkhfews2uk44qtvauqyr2ttdsw7svhkl9nkm9s9c3x4ax5h60wqwruhk7", "m/86h/0h/0h m/1/0"),
        // BDK
        ("", "tb1qfsryn6hh2yhpxpp7m9dh54x89wettyfk45jn6y", "m/84h/1h/0h m/0/7"),
        ("", "bcrt1qfsryn6hh2yhpxpp7m9dh54x89wettyfkhat7dd", "m/84h/1h/0h m/0/7"),
        // ethers
        ("", &EVM.to_lowercase(), "m/44h/60h/0h m/0/0"),
        ("", "0xf77a7adF5D0e780bf5Fd1Bb843114Ba8a00078D2", "m/44h/60h/0h m/3"),
        ("", "0x34b2bA35403Bafc8580497E70a81A3657Db9b8f1", "m/44h/60h/19h m/0/99"),
        ("TREZOR\r\n", "0x9c32F71D4DB8Fb9e1A58B0a80dF79935e7256FA6", "m/44h/60h/0h m/0/0"),
        ("Grüße \u{fb01} \n", "0x48e4023D0C5233Bdf46cd36D0FdB21690550905d", "m/44h/60h/0h m/0/0"),
        // solders; the first is the default of solana-keygen
        ("", "EHqmfkN89RJ7Y33CXM6uCzhVeuywHoJXZZLszBHHZy7o", "m m"),
        ("", "D2PPQSYFe83nDzk96FqGumVU8JA7J8vj2Rhjc2oXzEi5", "m/44h/501h m"),
        ("", "GjJyeC1r2RgkuoCWMyPYkCWSGSGLcz266EaAkLA27AhL", "m/44h/501h/0h m"),
        ("", "3YqEpfo3c818GhvbQ1UmVY1nJxw16vtu4JB9peJXT94k", "m/44h/501h/3h/0h m"),
    ] {
        let found = find(WORDS, passphrase, address, "").unwrap();
        assert_eq!(paths(&found), expected, "{address}");
        assert_eq!(found.chain_code.is_some(), found.scheme != Scheme::Ed25519, "{address}");
    }
    let far = find(WORDS, "", "0x72185b2ae2a80386100E7F7f6a5DCEb31Cb01F9A", "m/44'/60'/0'/0/100").unwrap();
    assert_eq!(paths(&far), "m/44h/60h/0h m/0/100");
}

/// Checks that the scalar and the chain code are those of an extended private key.
fn assert_is(found: &FoundKey, xprv: &str) {
    let bytes = bs58::decode(xprv).into_vec().unwrap();
    assert_eq!((&found.chain_code.unwrap().0[..], found.scalar.expose()), (&bytes[13..45], &bytes[46..78]));
}

#[test]
fn bip_39_words_and_their_seed_give_the_same_master_key() {
    let seed = "c55257c360c07c72029aebc1b53c05ed0362ada38ead3e3e9efa3708e53495531f09a6987599d18264c1e1c92f2cf141630c7a3\
                c4ab7c81b2f001698e7463b04";
    for (file, passphrase) in [(WORDS, "TREZOR"), (seed, "")] {
        let found = find(file, passphrase, "0xd7FDc6389223c747de571b22C2860B6b1CE9643a", "m").unwrap();
        let master = "cbedc75b0d6412c85c79bc13875112ef912fd1e756631b5a00330866f22ff184";
        assert_eq!(hex::encode(found.scalar.expose()), master);
    }
}

#[test]
fn bip_32_key_after_the_last_hardened_step_is_imported() {
    let [master, account, child] = [
        "xprv9s21ZrQH143K3QTDL4LXw2F7HEK3wJUD2nW2nRk4stbPy6cq3jPPqjiChkVvvNKmPGJxWUtg6LnF5kejMRNNU3TGtRBeJgk33yuGBxrMPHi",
        "xprv9z4pot5VBttmtdRTWfWQmoH1taj2axGVzFqSb8C9xaxKymcFzXBDptWmT7FwuEzG3ryjH4ktypQSAewRiNMjANTtpgP4mLTj34bhnZX7UiM",
        "xpub6H1LXWLaKsWFhvm6RVpEL9P4KfRZSW7abD2ttkWP3SSQvnyA8FSVqNTEcYFgJS2UaFcxupHiYkro49S8yGasTvXEYBVPamhGW6cFJodrTHy",
    ];
    let address = tally_chains::evm_address(&bs58::decode(child).into_vec().unwrap()[45..78]).unwrap();
    for (file, path, expected) in [
        (master, "m/0H/1/2H/2/1000000000", "m/0h/1/2h m/2/1000000000"),
        (account, "m/0H/1/2H/2/1000000000", "m m/2/1000000000"),
        (account, "m/2/1000000000", "m m/2/1000000000"),
    ] {
        let found = find(file, "", &address, path).unwrap();
        assert_eq!(paths(&found), expected);
        assert_is(&found, account);
    }
}

#[test]
fn bip_84_account_is_found_in_each_format() {
    let master = "xprv9s21ZrQH143K3GJpoapnV8SFfukcVBSfeCficPSGfubmSFDxo1kuHnLisriDvSnRRuL2Qrg5ggqHKNVpxR86QEC8w35uxmGoggxtQTPvfUu";
    for (file, format) in [
        (WORDS.into(), "bip39"),
        (master.into(), "xprv"),
        (ZPRV.into(), "xprv"),
        (format!("wpkh({master}/84h/0h/0h/0/*)#00000000"), "descriptor"),
        (format!("\"wpkh({master}/84'/0'/0'/1/*)\""), "descriptor"),
        (format!("wpkh([73c5da0a/84'/0'/0']{ZPRV}/<0;1>/*)"), "descriptor"),
    ] {
        assert_eq!(KeyFile::parse(file.as_bytes()).unwrap().format(), format);
        let found = find(&file, "", P2WPKH, "").unwrap();
        assert_eq!((found.scheme, found.path.to_string()), (Scheme::EcdsaSecp256k1, "m/0/0".into()), "{file}");
        assert_is(&found, ZPRV);
    }
}

#[test]
fn bip_86_imports_the_untweaked_key() {
    let found = find(WORDS, "", "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr", "").unwrap();
    assert_eq!(found.scheme, Scheme::Taproot);
    let account = "xprv9xgqHN7yz9MwCkxsBPN5qetuNdQSUttZNKw1dcYTV4mkaAFiBVGQziHs3NRSWMkCzvgjEe3n9xV8oYywvM8at9yRqyaZVz6TYYhX98VjsUk";
    assert_is(&found, account);
}

#[test]
fn slip_10_vector_2() {
    let seed = "fffcf9f6f3f0edeae7e4e1dedbd8d5d2cfccc9c6c3c0bdbab7b4b1aeaba8a5a29f9c999693908d8a8784817e7b7875726f6c696\
                663605d5a5754514e4b484542";
    for (path, public_key) in [
        ("m", "8fe9693f8fa62a4305a140b9764c5ee01e455963744fe18204b4fb948249308a"),
        ("m/0h", "86fab68dcb57aa196c77c5f264f215a112c22a912c10d123b0d03c3c28ef1037"),
        ("m/0h/2147483647h/1h/2147483646h/2h", "47150c75db263559a70d5778bf36abbab30fb061ad69f69ece61a72b0cfa4fc0"),
    ] {
        let address = bs58::encode(hex::decode(public_key).unwrap()).into_string();
        assert_eq!(hex::encode(find(seed, "", &address, path).unwrap().public_key), public_key);
    }
}

#[test]
fn single_keys_have_no_chain_code() {
    let pair = key_pair();
    for (file, address) in [
        (EVM_KEY.into(), EVM),
        (format!("0x{}", EVM_KEY.to_uppercase()), EVM),
        (WIF.into(), P2WPKH),
        (format!("wpkh({WIF})"), P2WPKH),
        (format!("{pair:?}"), SOLANA),
        (format!("{pair:#?}").replace(",\n]", "\n]"), SOLANA),
        (bs58::encode(&pair).into_string(), SOLANA),
        (hex::encode(&pair), SOLANA),
        (hex::encode(&pair[..32]), SOLANA),
    ] {
        let found = find(&file, "", address, "").unwrap();
        assert_eq!((paths(&found).as_str(), found.chain_code), ("m m", None), "{file}");
        if address == SOLANA {
            let scalar = curve25519_dalek::Scalar::from_canonical_bytes(found.scalar.expose().try_into().unwrap());
            assert_eq!(curve25519_dalek::EdwardsPoint::mul_base(&scalar.unwrap()).compress().0[..], pair[32..]);
        }
    }
}

#[test]
fn files_as_people_save_them_give_the_same_key() {
    let pair = format!("{:?}", key_pair());
    for (text, address) in [
        (WORDS, EVM),
        (EVM_KEY, EVM),
        (WIF, P2WPKH),
        (ZPRV, P2WPKH),
        (pair.as_str(), SOLANA),
        (EXPORTED, EXPORTED_CHILD),
    ] {
        let clean = find(text, "", address, "").unwrap();
        for file in [
            format!("\u{feff}# old wallet\n\n  {text} \n\n").replace('\n', "\r\n").into_bytes(),
            format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ] {
            assert_eq!(find(file, "", address, "").unwrap().scalar.expose(), clean.scalar.expose(), "{text}");
        }
    }
    let numbered: Vec<_> = WORDS.split(' ').zip(1..).map(|(word, number)| format!("{number}. {word}")).collect();
    let abbreviated = WORDS.replace("abandon", "aban").replace("about", "abou");
    for words in [numbered.join("\n"), abbreviated, WORDS.to_uppercase(), WORDS.replace(' ', ",\u{a0}")] {
        assert_eq!(paths(&find(&words, "", EVM, "").unwrap()), "m/44h/60h/0h m/0/0", "{words}");
    }
}
