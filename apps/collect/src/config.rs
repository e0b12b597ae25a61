//! The collector's configuration file.

use crate::appearance::{Languages, Style};
use crate::origin::Origin;
use anyhow::{Context as _, anyhow, ensure};
use ipnet::IpNet;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use tally_domain::dsse::VerifyingKey;
use tally_domain::{KeyName, text};

/// The default of `attempts_per_ip`. It allows for an office or a mobile network behind one address.
const ATTEMPTS_DEFAULT: u16 = 60;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    pub listen: SocketAddr,
    /// A listener for probes and metrics, which the public one does not serve.
    pub monitor_listen: Option<SocketAddr>,
    /// The origin at which browsers reach the collector.
    pub url: Origin,
    pub profile: PathBuf,
    pub tls: Option<TlsFiles>,
    attempts_per_ip: Option<NonZeroU16>,
    #[serde(default)]
    trusted_proxies: Vec<Network>,
    #[serde(rename = "shop")]
    pub shops: Vec<Shop>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// A website or app that may sign tickets.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shop {
    pub name: String,
    #[serde(deserialize_with = "keys")]
    pub keys: Vec<VerifyingKey>,
    /// The token domains that its tickets may name.
    pub domains: Vec<KeyName>,
    /// The origins that may frame its form, and to which its tickets may return.
    pub origins: Vec<Origin>,
    #[serde(default)]
    pub style: Style,
    #[serde(default)]
    pub texts: Languages,
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Network(IpNet);

impl TryFrom<String> for Network {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        let network = network.ok().filter(|network| network.prefix_len() > 0);
        network.map(Self).ok_or("a trusted proxy is an address or a network such as \"10.0.4.0/24\", and not everyone")
    }
}

fn keys<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<VerifyingKey>, D::Error> {
    let parse = |key: &String| VerifyingKey::parse(key).map_err(serde::de::Error::custom);
    Vec::<String>::deserialize(deserializer)?.iter().map(parse).collect()
}

impl Config {
    /// Reads the file, but none of the files that it names. Their paths are relative to it.
    pub fn load(path: &Path) -> anyhow::Result<Self> {
        let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let mut config = Self::parse(&bytes).with_context(|| path.display().to_string())?;
        let folder = path.parent().unwrap_or(Path::new(""));
        let tls = config.tls.iter_mut().flat_map(|tls| [&mut tls.cert, &mut tls.key]);
        tls.chain([&mut config.profile]).for_each(|file| *file = folder.join(&*file));
        Ok(config)
    }

    pub fn parse(bytes: &[u8]) -> anyhow::Result<Self> {
        let text = text::read(bytes)?;
        let config: Self = toml::from_str(&text).map_err(|error| {
            let lookalike = error.span().and_then(|span| text::describe_lookalike(&text, span.start));
            anyhow!(lookalike.unwrap_or_else(|| error.to_string().trim_end().to_owned()))
        })?;
        ensure!(
            config.tls.is_some() || config.listen.ip().is_loopback(),
            "plain HTTP is allowed only on a loopback address; add a [tls] table with `cert` and `key`"
        );
        ensure!(config.tls.is_none() || config.url.is_https(), "with [tls], `url` must start with https://");
        ensure!(!config.shops.is_empty(), "add at least one [[shop]]");
        let mut names = BTreeSet::new();
        for shop in &config.shops {
            shop.check(&config.url).with_context(|| format!("shop `{}`", shop.name))?;
            ensure!(names.insert(&shop.name), "two shops have the name `{}`", shop.name);
        }
        Ok(config)
    }

    pub fn attempts_per_ip(&self) -> u16 {
        self.attempts_per_ip.map_or(ATTEMPTS_DEFAULT, NonZeroU16::get)
    }

    pub fn is_trusted_proxy(&self, address: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|Network(network)| network.contains(&address))
    }
}

impl Shop {
    fn check(&self, collector: &Origin) -> anyhow::Result<()> {
        let is_plain = self.name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
        ensure!(is_plain && !self.name.is_empty(), "`name` may have only lower-case letters, digits and dashes");
        ensure!(!self.keys.is_empty(), "`keys` needs the public key that signs the shop's tickets");
        ensure!(!self.domains.is_empty(), "`domains` needs at least one token domain");
        ensure!(
            !self.origins.contains(collector),
            "`origins` contains the collector's own `url`, so the shop's scripts could read the card; give the \
             collector its own host name"
        );
        Ok(())
    }

    /// The path below which the collector serves this shop.
    pub fn path(&self) -> String {
        format!("/shops/{}", self.name)
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub const EXAMPLE: &str = r#"listen = "127.0.0.1:8400"
url = "https://pay.example.com"
profile = "profile.toml"
trusted_proxies = ["127.0.0.1", "10.0.4.0/24"]
[[shop]]
name = "books"
keys = ["ed25519:ea4a6c63e29c520abef5507b132ec5f9954776aebebe7b92421eea691446d22c"]
domains = ["cards"]
origins = ["https://books.example.com"]
"#;

    fn error_of(text: &str) -> String {
        format!("{:#}", Config::parse(text.as_bytes()).err().unwrap())
    }

    #[test]
    fn unsafe_or_mistaken_settings_are_rejected_with_their_cause() {
        for (old, new, cause) in [
            ("127.0.0.1:8400", "0.0.0.0:8400", "plain HTTP"),
            ("https://pay", "http://pay", "an origin is"),
            ("https://books", "https://*", "an origin is"),
            ("https://books", "https://PAY", "own host name"),
            ("10.0.4.0/24", "0.0.0.0/0", "not everyone"),
            ("\"books\"", "\"a/b\"", "`name`"),
            ("ed25519:ea", "ed25519:", "a public key is"),
            ("[\"cards\"]", "[]", "`domains`"),
            ("domains", "domain", "unknown field `domain`"),
            ("\"cards\"", "\u{201c}cards\u{201d}", "line 8"),
        ] {
            let error = error_of(&EXAMPLE.replace(old, new));
            assert!(error.contains(cause), "{new}: {error}");
        }
        for (more, cause) in [
            ("style = { background = \"url(https://example.com/)\" }", "a colour"),
            ("style = { text = \"#000;}*{\" }", "a colour"),
            ("style = { font = \"Comic Sans\" }", "system, sans-serif"),
            ("style = { focus_width = \"0px\" }", "1px to 4px"),
            ("style = { css = \"\" }", "not a style value"),
            ("texts.de = { titel = \"Karte\" }", "`titel`"),
            ("texts.de = { title = \" \" }", "empty"),
            ("texts.it = { title = \"Carta\" }", "lacks"),
            ("texts.\"de\\\"\" = {}", "language tag"),
        ] {
            let error = error_of(&format!("{EXAMPLE}{more}"));
            assert!(error.contains(cause), "{more}: {error}");
        }
    }

    #[test]
    fn file_saved_on_windows_is_read() {
        let text = format!("\u{feff}{}", EXAMPLE.replace('\n', "\r\n"));
        for bytes in [text.encode_utf16().flat_map(u16::to_le_bytes).collect(), text.into_bytes()] {
            assert_eq!(Config::parse(&bytes).unwrap().shops[0].path(), "/shops/books");
        }
    }
}
