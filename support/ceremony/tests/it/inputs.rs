//! Scripts, participants files and typed values.

use crate::world::*;
use tally_ceremony::Script;
use tally_ceremony::cast::Cast;
use tally_ceremony::script::SHIPPED;
use tally_ceremony::text::check_typed;
use tally_domain::Digest;

#[test]
fn a_script_has_one_digest_however_it_is_saved() {
    for (name, text) in SHIPPED {
        let windows = text.replace('\n', "\r\n");
        let utf16: Vec<u8> = [0xfeff].into_iter().chain(windows.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        for file in [text.into(), format!("\u{feff}{windows}\r\n").into_bytes(), text.trim_end().into(), utf16] {
            assert_eq!(Script::parse(&file).unwrap().digest, Digest::of(text.as_bytes()), "{name}");
        }
    }
}

#[test]
fn every_instruction_to_destroy_a_wallet_names_its_other_accounts() {
    let instructions: Vec<_> = SHIPPED[1].1.lines().filter(|line| line.to_lowercase().contains("destroy")).collect();
    assert!(!instructions.is_empty());
    assert!(instructions.iter().all(|line| line.contains("other accounts")), "{instructions:#?}");
}

#[test]
fn a_script_that_could_not_be_verified_is_refused() {
    let new_key = SHIPPED[0].1;
    let import = SHIPPED[1].1;
    for (text, from, to, expected) in [
        (new_key, "format = 1", "format = 2", "reads format 1"),
        (new_key, "type = \"attest\"", "type = \"shell\"", "unknown variant `shell`"),
        (new_key, "type = \"drill\"", "type = \"attest\"", "needs a step of type `drill`"),
        (new_key, "type = \"backup\"", "type = \"existing-key\"", "exactly one step"),
        (new_key, "type = \"hsm\"", "type = \"program\"", "two steps of type `program`"),
        (new_key, "type = \"attest\"", "type = \"hsm\"", "needs a role with `per_node = true`"),
        (new_key, "id = \"seal\"", "id = \"begin\"", "two steps named `begin`"),
        (new_key, "id = \"seal\"", "id = \"a; rm\"", "not a valid name"),
        (new_key, "name = \"witness\"", "name = \"guest\"", "needs the role `witness`"),
        (new_key, "\"location\"", "\"hsm-pin\"", "asks for a secret"),
        (new_key, "nodes = 3", "nodes = 4", "[key]"),
        (new_key, "purpose = \"transaction\"", "purpose = \"raw\"", "cannot have the purpose raw"),
        (new_key, "Create the key.", "Create\\u001b[2J", "invisible character (U+001B)"),
        (new_key, "Create the key.", "Create\u{202e}", "invisible character (U+202E)"),
        (new_key, "title = \"", "title = \u{201c}", "typographic quote"),
        (import, "type = \"one-time-key\"", "type = \"attest\"", "must be used together"),
    ] {
        assert!(text.contains(from), "{from}");
        assert_error(Script::parse(text.replacen(from, to, 1).as_bytes()), expected);
    }
    let swapped = new_key.replace("\"create-key\"", "\"@\"").replace("type = \"trial\"", "type = \"create-key\"");
    assert_error(Script::parse(swapped.replace("\"@\"", "\"trial\"").as_bytes()), "`create-key` must come before");
    assert_error(Script::parse(&[b'#'; 40_000]), "larger than");
}

#[test]
fn an_assignment_that_concentrates_power_is_refused() {
    let key = |name| person(name).key.to_string();
    let same_key_as_passkey =
        tally_ceremony::record::PersonKey::Passkey(key_of("ada").verifying_key().into()).to_string();
    for (from, to, expected) in [
        (
            "[\"administrator\"]",
            "[\"administrator\", \"operator:node-1\"]",
            "administrator and operator, which the script",
        ),
        ("[\"witness\"]", "[\"witness\", \"custodian:node-1\"]", "may have no other role"),
        ("[\"custodian:node-1\"]", "[\"custodian:node-1\", \"custodian:node-2\"]", "access to node-1 and node-2"),
        (&key("olga"), &key("ada"), "ada and olga have the same key"),
        (&key("wendy"), &same_key_as_passkey, "ada and wendy have the same key"),
        ("Dr. olga", "dr. ADA", "the same full name"),
        ("\"olga\"", "\"Ada\"", "two participants are named"),
        ("operator:node-3", "operator:node-2", "nobody has the role `operator:node-3`"),
        ("operator:node-3", "operator:node-9", "holds no share"),
        ("operator:node-3", "operator", "needs a node"),
        (&key("olga"), &key("walt"), "needs a key file"),
    ] {
        let cast = Cast::parse(people_file().replacen(from, to, 1).as_bytes()).unwrap();
        assert_error(cast.check(&script(), &nodes()), expected);
    }
    // The roles need not be exclusive for two nodes to be too many.
    let permissive = Script::parse(script().text.replace("exclusive = ", "# ").as_bytes()).unwrap();
    let with =
        |role: &str| people_file().replace("[\"operator:node-1\"]", &format!("[\"operator:node-1\", \"{role}\"]"));
    Cast::parse(with("custodian:node-1").as_bytes()).unwrap().check(&permissive, &nodes()).unwrap();
    assert_error(
        Cast::parse(with("custodian:node-2").as_bytes()).unwrap().check(&permissive, &nodes()),
        "2 nodes can sign",
    );

    let cast = Cast::parse(people_file().as_bytes()).unwrap();
    let bundle = load(&bundle_with("", &["ada", "olga"]));
    let opening = cast.opening(
        &script(),
        &bundle,
        ("acme".parse().unwrap(), "cold".parse().unwrap(), nodes()),
        Digest([1; 32]),
        NOW,
    );
    assert_error(opening, "ada and olga are one person");
}

#[test]
fn typed_secrets_are_refused_without_being_quoted() {
    let numbered: String = (1..=12).map(|number| format!("{number}. Abandon ")).collect();
    for secret in [
        "bag 7, TALLYPART1 qpzry9 x8gf2t",
        "xprv9s21ZrQH143K3QTDL4LXw2F7HEK3wJUD2nW2nRk4stbPy6cq3jPPqji\
         ChkVvvNKmPGJxWUtg6LnF5kejMRNNU3TGtRBeJgk33yuGBxrMPHi",
        "key=KyZpNDKnfs94vbrwhJneDi77V6jF64PWPF8x5cdJb8ifgg2DUc9d",
        "-----BEGIN PRIVATE KEY-----",
        &format!("ed25519:{}", "ab".repeat(32)),
        &format!("{:?}", [157; 64]),
        &numbered,
        "the PIN: 648219",
    ] {
        let error = check_typed("the field", secret).unwrap_err().0;
        assert!(error.contains("no secret") && !error.contains(secret), "{error}");
    }
    for harmless in [
        "Room 4.02, Zürich 香港",
        &format!("video {}", Digest::of(b"video")),
        "0x9858EfFD232B4033E47d90003D41EC34EcaEda94",
        "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr",
        "The PIN pad of the safe was broken, so we moved to the other room and went on after a short break",
    ] {
        check_typed("the field", harmless).unwrap();
    }
    assert_error(check_typed("the field", "a\nNext (you):"), "line break");
    assert_error(check_typed("the field", &"a".repeat(501)), "longer than");
}
