//! Signing files, as a console would save them. `apps/console/test/ceremony.mjs` tests them with a real browser.

use crate::world::*;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Value, json};
use tally_ceremony::carried::{SIGNING_FILE_MAX_BYTES, request, response};
use tally_ceremony::file::{self, Mode};
use tally_ceremony::record::Console;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::passkey::Assertion;

const ORIGINS: [&str; 2] = ["https://one.tally.example", "https://two.tally.example"];

/// A file with `carried`, in which a person's passkey has signed `signed` at these consoles.
fn saved(carried: &Envelope, signed: &Envelope, name: &str, origins: &[&str]) -> String {
    let assertion = |origin: &&str| {
        let made = Assertion::simulated(&key_of(name), "tally.example", origin, &content_digest(signed).0);
        [made.authenticator_data, made.client_data, made.signature].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part))
    };
    let mut file: Value = serde_json::from_str(&request(carried, carried)).unwrap();
    file["assertions"] = json!(origins.iter().map(assertion).collect::<Vec<_>>());
    serde_json::to_string_pretty(&file).unwrap()
}

#[test]
fn a_signing_file_counts_only_if_a_participant_signed_its_record_at_enough_consoles() {
    let [real, rehearsal] = [Mode::Real, Mode::Rehearsal].map(|mode| World::open(mode, 1).run.opening.envelope);
    let pages = nodes().into_iter().zip(ORIGINS.map(String::from)).collect();
    let console = Console { rp_id: "tally.example".into(), pages, pages_needed: 2 };
    let passkeys = ["walter", "wendy"].map(|name| file::passkey(&person(name), Some(&console)).unwrap());

    let good = saved(&real, &real, "wendy", &ORIGINS);
    let signed = response(&format!("\u{feff}{}", good.replace('\n', "\r\n")), &passkeys).unwrap();
    assert_eq!(content_digest(&signed), content_digest(&real));
    assert_eq!(signed.signatures[0].key_id, person("wendy").key.key_id());
    assert_eq!(passkeys[1].verify(&signed, &signed.signatures[0].signature), Ok(2));

    for (file, expected) in [
        (request(&real, &real), "has no signature yet"),
        (saved(&real, &real, "wendy", &ORIGINS[..1]), "signed at 1 of the 2 consoles"),
        (saved(&real, &real, "wendy", &[ORIGINS[0]; 2]), "twice at the same console"),
        (saved(&real, &real, "wendy", &[ORIGINS[0], "https://other.tally.example"]), "does not list"),
        (saved(&real, &real, "stranger", &ORIGINS), "not signed with the passkey of a participant"),
        (saved(&real, &rehearsal, "wendy", &ORIGINS), "signed something other than the record"),
        (good.replace("signing-file-1", "signing-file-2"), "not a file that the console"),
        (good + &" ".repeat(SIGNING_FILE_MAX_BYTES), "larger than"),
    ] {
        assert_error(response(&file, &passkeys), expected);
    }
}
