//! `tally token recipient`: converts an OpenPGP public key to a table of `recipients.toml`. GnuPG parses and validates
//! the key, so that neither `tally` nor a node has to.

use anyhow::Context as _;
use serde_json::json;
use std::io::{Seek as _, Write as _};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::Command;
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_domain::{DomainName, RecipientName, UnixMillis, text};

/// The sizes of RSA keys that a bundle accepts.
const BITS: RangeInclusive<u32> = 3_072..=8_192;

/// The maximum size of a key file. Keys with many certifications reach a few hundred KiB.
const FILE_MAX_BYTES: u64 = 4 * 1024 * 1024;

/// The length of a version 4 fingerprint in hex digits.
const FINGERPRINT_DIGITS: usize = 40;

/// `tally token recipient`
#[derive(Debug, clap::Args)]
pub struct Recipient {
    /// The recipient's OpenPGP public key, binary or ASCII-armored. It needs an RSA encryption key of 3072 to 8192 bits.
    key_file: PathBuf,
    /// The name by which rules and `tally token export` refer to the recipient.
    #[arg(long)]
    name: RecipientName,
    /// The token domain whose cards the recipient may receive.
    #[arg(long, value_name = "DOMAIN")]
    domain: DomainName,
}

/// A primary key or a subkey in GnuPG's listing. The format is described in GnuPG's `doc/DETAILS`.
#[derive(Default)]
struct ListedKey<'a> {
    is_primary: bool,
    validity: &'a str,
    bits: u32,
    is_rsa: bool,
    created: u64,
    expires: Option<u64>,
    can_encrypt: bool,
    fingerprint: &'a str,
    /// For RSA, the modulus and the exponent in hex.
    numbers: Vec<&'a str>,
}

impl Recipient {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let refuse = |why: String| UsageError(format!("{}: {why}", self.key_file.display()));
        let bytes = input::read_limited(&self.key_file, FILE_MAX_BYTES)?;
        // GnuPG reads an armored key only as ASCII without a byte-order mark.
        let armored = text::read(&bytes).ok().filter(|text| text.contains("-----BEGIN PGP"));
        let listing = list(armored.as_ref().map_or(&bytes, |text| text.as_bytes()))?.map_err(refuse)?;
        let keys = parse(&listing);
        let (primary, key) = choose(&keys).map_err(refuse)?;
        let [modulus, exponent] = key.numbers.as_slice() else {
            anyhow::bail!("gpg listed no RSA modulus and exponent")
        };
        let exponent = u32::from_str_radix(exponent, 16).map_err(|_| refuse("the RSA exponent is too large".into()))?;
        let expires = [primary.expires, key.expires].into_iter().flatten().min();
        let time = |seconds: u64| UnixMillis(seconds.saturating_mul(1_000)).to_string();
        let created = time(key.created);
        let expires = expires.map(time);
        let mut lines = vec![
            format!("# Confirm the fingerprint of the primary key with the recipient: {}", primary.fingerprint),
            "[[recipient]]".into(),
            format!("name = \"{}\"", self.name),
            format!("domain = \"{}\"", self.domain),
            format!("fingerprint = \"{}\"", key.fingerprint),
            format!("created = \"{created}\""),
            format!("rsa_modulus = \"{modulus}\""),
            format!("rsa_exponent = {exponent}"),
        ];
        lines.extend(expires.iter().map(|time| format!("expires = \"{time}\"")));
        let document = json!({
            "name": self.name.as_str(), "domain": self.domain.as_str(), "primary_fingerprint": primary.fingerprint,
            "fingerprint": key.fingerprint, "created": created, "expires": expires,
            "rsa_modulus": modulus, "rsa_exponent": exponent,
        });
        Ok(CommandOutput::success(lines.join("\n"), document))
    }
}

/// Imports the file into an empty keyring, which checks its signatures, and lists that keyring. The inner error says
/// what is wrong with the file.
fn list(key_file: &[u8]) -> anyhow::Result<Result<String, String>> {
    let home = tempfile::tempdir().context("cannot create a temporary directory for gpg")?;
    let mut stdin = tempfile::tempfile_in(home.path())?;
    let run = |arguments: &[&str], stdin: std::fs::File| {
        let mut gpg = Command::new("gpg");
        // Without an agent, gpg cannot import a secret key and leaves no process behind.
        gpg.arg("--homedir").arg(home.path()).args(["--no-options", "--batch", "--no-autostart"]);
        gpg.args(arguments).stdin(stdin).output().map_err(|error| tally_card_import::cannot_run_gpg(&error))
    };
    if is_secret_key(key_file) {
        return Ok(Err("this is a secret key; use the public key, which `gpg --export` writes".into()));
    }
    stdin.write_all(key_file).and_then(|()| stdin.rewind())?;
    let imported = run(&["--import"], stdin.try_clone()?)?;
    let listed = run(&["--with-colons", "--with-key-data", "--list-keys"], stdin)?;
    Ok(match imported.status.success() && listed.status.success() {
        true => Ok(String::from_utf8_lossy(&listed.stdout).into_owned()),
        false => Err("gpg finds no valid OpenPGP public key in the file".into()),
    })
}

/// Recognizes a secret key by its armor or by the type of its first packet, so that it is never copied to a file.
fn is_secret_key(file: &[u8]) -> bool {
    matches!(file.first(), Some(0x94..=0x96 | 0xc5)) || String::from_utf8_lossy(file).contains("PRIVATE KEY BLOCK")
}

fn parse(listing: &str) -> Vec<ListedKey<'_>> {
    let mut keys: Vec<ListedKey<'_>> = Vec::new();
    for line in listing.lines() {
        let field = |number: usize| line.split(':').nth(number - 1).unwrap_or_default();
        match (field(1), keys.last_mut()) {
            (kind @ ("pub" | "sub"), _) => keys.push(ListedKey {
                is_primary: kind == "pub",
                validity: field(2),
                bits: field(3).parse().unwrap_or(0),
                is_rsa: matches!(field(4), "1" | "2"),
                created: field(6).parse().unwrap_or(0),
                expires: field(7).parse().ok(),
                can_encrypt: field(12).contains('e'),
                ..ListedKey::default()
            }),
            ("fpr", Some(key)) if key.fingerprint.is_empty() => key.fingerprint = field(10),
            ("pkd", Some(key)) => key.numbers.push(field(4)),
            _ => {}
        }
    }
    keys
}

/// Returns the primary key, and the newest usable encryption key. A subkey is preferred to the primary key.
fn choose<'a>(keys: &'a [ListedKey<'a>]) -> Result<(&'a ListedKey<'a>, &'a ListedKey<'a>), String> {
    let primaries: Vec<_> = keys.iter().filter(|key| key.is_primary).collect();
    let [primary] = primaries.as_slice() else {
        return Err(format!("the file has {} public keys; it must have exactly one", primaries.len()));
    };
    if let Some(why) = primary.invalidity() {
        return Err(format!("the key {why}; ask the recipient for a current key"));
    }
    let candidates = keys.iter().filter(|key| key.can_encrypt);
    let best = candidates.max_by_key(|key| (key.problem().is_none(), !key.is_primary, key.created));
    let best = best.ok_or("the key has no encryption key; it can only sign")?;
    match best.problem() {
        None => Ok((primary, best)),
        Some(why) => {
            let (min, max) = BITS.into_inner();
            Err(format!("the encryption key {why}; ask the recipient for a current RSA key of {min} to {max} bits"))
        }
    }
}

impl ListedKey<'_> {
    fn invalidity(&self) -> Option<&'static str> {
        match self.validity.chars().next() {
            Some('r') => Some("is revoked"),
            Some('e') => Some("has expired"),
            Some('o' | '-' | 'q' | 'm' | 'f' | 'u') => None,
            _ => Some("is not valid"),
        }
    }

    /// Says why cards cannot be encrypted to this key.
    fn problem(&self) -> Option<String> {
        match self.invalidity() {
            Some(why) => Some(why.into()),
            None if !self.is_rsa => Some("is not an RSA key".into()),
            None if !BITS.contains(&self.bits) => Some(format!("has {} bits", self.bits)),
            None if self.fingerprint.len() != FINGERPRINT_DIGITS => Some("is not a version 4 key".into()),
            None => None,
        }
    }
}
