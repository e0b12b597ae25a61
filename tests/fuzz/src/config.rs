//! Fuzzes files that operators write, such as node configurations and HSM capability files, and cursors that clients
//! send back.

use crate::target::Verdict;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;
use tally_client::testing::profile;
use tally_domain::dsse::SigningKey;
use tally_events::Since;
use tally_hsm_adapter::Profile;
use tally_hsm_adapter::doctor::{DoctorParams, Finding, Report, Verdict as DoctorVerdict};
use tally_node::config::Config;
use tally_node::testing::cursor;

pub const DICTIONARY: &[&str] = &[
    "[hsm]\n",
    "[tls]\n",
    "[policy]\n",
    "[rpc]\n",
    "[hsm.standby]\n",
    "[wrap]\n",
    "pin_fd = 7\n",
    "\"\"",
    "= \n",
    "'''",
    "0x",
    "mode = \"development\"\n",
    "node-1/",
    "ed25519:",
    "p256:",
    "https://",
    "endpoints = []\n",
    "99999999999999999999",
    "+",
    "..",
    "\u{0}",
];

/// The first byte selects the parser: node configuration, HSM capabilities, a cursor for node-1 with 1,000 log entries,
/// client profile, key file, HSM doctor messages, or the start position for events.
pub fn file(bytes: &[u8]) -> Verdict {
    let Some((selector, text)) = bytes.split_first() else { return Verdict::from_message("nothing") };
    let Ok(text) = std::str::from_utf8(text) else { return Verdict::from_message("no text") };
    match selector {
        0 => {
            let read = Config::parse(text, Path::new("/etc/tally/node.toml"));
            if let Ok(config) = &read {
                let paths = [&config.data_dir, &config.tls.ca, &config.tls.cert, &config.tls.key, &config.hsm.module];
                assert!(
                    paths.iter().all(|path| path.is_absolute()),
                    "a path that depends on where the node is started"
                );
                assert!(config.hsm.pin().is_ok(), "there must be exactly one PIN source");
            }
            let message = read.as_ref().err().map(|e| format!("{e:#}"));
            assert!(message.as_ref().is_none_or(|message| message.contains("node.toml")), "{message:?} names no file");
            match (read, message) {
                (Ok(config), _) => Verdict::Accepted(format!("config {:?}", config.mode)),
                (Err(_), message) => {
                    Verdict::from_message(message.unwrap_or_default().lines().last().unwrap_or_default())
                }
            }
        }
        1 => {
            let read = Profile::parse(text);
            match read {
                Ok(profile) => Verdict::Accepted(format!("profile {}", profile.restart)),
                Err(error) => Verdict::from_message(error.to_string().lines().last().unwrap_or_default()),
            }
        }
        3 => {
            let path = Path::new("/home/me/profile.toml");
            let read = profile(text.as_bytes(), path);
            if let Ok(files) = &read {
                assert!(
                    files.len() >= 3 && files.iter().all(|file| file.is_absolute()),
                    "a path depends on the working directory"
                );
            }
            let message = read.as_ref().err().map(ToString::to_string);
            assert!(
                message.as_ref().is_none_or(|message| message.contains("profile.toml")),
                "{message:?} names no file"
            );
            match message {
                None => Verdict::Accepted("profile of a client".into()),
                Some(message) => Verdict::from_message(message.lines().last().unwrap_or_default()),
            }
        }
        4 => {
            let read = |line: &str| SigningKey::from_line(line.as_bytes()).map(|key| key.verifying_key());
            match read(text) {
                Some(key) => {
                    assert_eq!(text.trim_end().split_once(':').map(|(_, digits)| digits.len()), Some(64), "{text}");
                    assert_eq!(read(&text.to_lowercase()), Some(key), "letter case changes the key");
                    Verdict::Accepted("key".into())
                }
                None => Verdict::from_message("no key"),
            }
        }
        5 => json::<DoctorParams>("order", text),
        6 => json::<Report>("report", text),
        7 => Verdict::from_result(text.parse::<Since>(), |since| match since {
            Since::Time(at) => {
                assert_eq!(at.to_string().parse().as_ref(), Ok(since), "another moment");
                "moment".into()
            }
            Since::Cursor(node, at) => {
                assert_eq!(at.text(node).parse().as_ref(), Ok(since), "another place");
                "place".into()
            }
        }),
        _ => match cursor("node-1", text, 1_000) {
            Some(at) => {
                assert!(at <= 1_000 && (text.is_empty() || text.starts_with("node-1/")), "{text}");
                Verdict::Accepted("cursor".into())
            }
            None => Verdict::from_message("no cursor"),
        },
    }
}

/// Checks that the JSON exchanged between `tally hsm doctor` and its child process survives a round trip.
fn json<T: Serialize + DeserializeOwned>(what: &str, text: &str) -> Verdict {
    match serde_json::from_str::<T>(text) {
        Ok(read) => {
            let written = serde_json::to_string(&read).unwrap();
            let again = serde_json::from_str::<T>(&written).unwrap();
            assert_eq!(serde_json::to_string(&again).unwrap(), written, "another {what}");
            Verdict::Accepted(what.into())
        }
        Err(error) => Verdict::Refused(format!("{what} {:?}", error.classify())),
    }
}

pub fn files() -> Vec<Vec<u8>> {
    let config = "cluster = \"c\"\nname = \"node-1\"\nlisten = \"127.0.0.1:1\"\ndata_dir = \"d\"\nbundle_dir = \"b\"\n\
                  [tls]\nca = \"a\"\ncert = \"b\"\nkey = \"c\"\n\
                  [hsm]\nmodule = \"m.so\"\ntoken_label = \"a\"\ntoken_serial = \"1\"\npin_fd = 7\n\
                  [[sink]]\nname = \"s\"\nkind = \"nats\"\nurl = \"tls://n\"\ntenants = [\"*\"]\n";
    let profile = include_str!("../../../hsm-adapter/profiles/softhsm-2.6.toml");
    let client = "tenant = \"acme\"\nclient = \"payouts\"\ncluster = \"c\"\nendpoints = [\"https://127.0.0.1:1\"]\n\
                  ca = \"a\"\ncert = \"b\"\nkey = \"c\"\nintent_key = \"d\"\n";
    let ed25519 = format!("ed25519:{}\n", "0b".repeat(32));
    let p256 = format!("p256:{}", "0c".repeat(32));
    let params = DoctorParams {
        module: "/m.so".into(),
        label: "a".into(),
        serial: None,
        pin_file: "/pin".into(),
        write_token_objects: true,
        dry_run: false,
        profile: None,
        patience_s: 10,
        level: tally_hsm_adapter::Level::Full,
    };
    let finding = Finding {
        check: "login".into(),
        verdict: DoctorVerdict::Failed,
        needed: true,
        what: "no".into(),
        todo: Some("go".into()),
    };
    let report = Report {
        findings: vec![finding],
        capability: None,
        serial: None,
        usable: Some(false),
        jobs: Vec::new(),
        needs_modifiable_keys: false,
    };
    let params = serde_json::to_string(&params).unwrap();
    let report = serde_json::to_string(&report).unwrap();
    let all = [
        (5, params.as_str()),
        (6, report.as_str()),
        (0, config),
        (1, profile),
        (2, "node-1/12"),
        (2, ""),
        (7, "node-1/12.1"),
        (7, "node-1/12.1@9b1c3f2a77d0"),
        (7, "2026-12-01T08:00:00.5Z"),
        (3, client),
        (4, ed25519.as_str()),
        (4, p256.as_str()),
    ];
    all.map(|(selector, text)| [&[selector], text.as_bytes()].concat()).into()
}
