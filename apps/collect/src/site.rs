//! The files that the collector serves, with their headers. They depend only on the version and the configuration, so
//! a manifest can list every byte that a browser may receive.

use crate::appearance::{DEFAULT_LANGUAGE, Texts, fallbacks};
use crate::config::{Config, Shop};
use crate::origin::Origin;
use base64::Engine as _;
use std::collections::BTreeMap;
use tally_domain::Digest;

const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// The part of the Content Security Policy that all pages share. `form-action` keeps the browser from submitting the
/// fields by itself if the script has not loaded.
const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                           base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'";

/// Languages that are written from right to left.
const RIGHT_TO_LEFT: [&str; 4] = ["ar", "fa", "he", "ur"];

pub type Headers = BTreeMap<&'static str, String>;

pub struct File {
    pub headers: Headers,
    pub body: String,
}

/// The files by their paths. The path of a page ends with its language, as in `/shops/books/frame?lang=de`.
pub struct Site(pub BTreeMap<String, File>);

/// How a page is shown.
#[derive(Clone, Copy)]
enum Mode {
    Frame,
    /// The redirect page, which nobody may frame.
    Page,
}

impl Mode {
    fn as_str(self) -> &'static str {
        match self {
            Self::Frame => "frame",
            Self::Page => "page",
        }
    }
}

impl Site {
    pub fn new(config: &Config) -> Self {
        let file = |content_type, body: &str| File { headers: headers(&config.url, content_type), body: body.into() };
        let mut embed = file(JAVASCRIPT, include_str!("../web/embed.js"));
        // Browsers load modules from other origins, and check integrity hashes, only with CORS.
        embed.headers.insert("access-control-allow-origin", "*".into());
        let mut files =
            BTreeMap::from([("/form.js".into(), file(JAVASCRIPT, &form_script())), ("/embed.js".into(), embed)]);
        for shop in &config.shops {
            let style = shop.style.to_css() + include_str!("../web/form.css");
            for (language, texts) in &shop.texts.0 {
                for mode in [Mode::Frame, Mode::Page] {
                    let mut page = file("text/html; charset=utf-8", &html(shop, mode, language, texts, &style));
                    let ancestors = match mode {
                        Mode::Frame if !shop.origins.is_empty() => origins(shop),
                        Mode::Frame | Mode::Page => "'none'".into(),
                    };
                    page.headers
                        .insert("content-security-policy", format!("{PAGE_POLICY}; frame-ancestors {ancestors}"));
                    // The page that opened the redirect page must not be able to replace it with a lookalike.
                    page.headers.insert("cross-origin-opener-policy", "same-origin".into());
                    files.insert(format!("{}/{}?lang={language}", shop.path(), mode.as_str()), page);
                }
            }
            files.insert(format!("{}/form.css", shop.path()), file("text/css; charset=utf-8", &style));
        }
        Self(files)
    }

    /// Returns a file. A page is in the language nearest to the query's `lang`.
    pub fn find(&self, path: &str, query: &str) -> Option<&File> {
        /// RFC 5646 asks implementations to allow tags of this length.
        const TAG_MAX_BYTES: usize = 35;
        let wanted = query.split('&').find_map(|pair| pair.strip_prefix("lang="));
        let wanted =
            wanted.filter(|tag| tag.len() <= TAG_MAX_BYTES).unwrap_or_default().to_ascii_lowercase().replace('_', "-");
        let mut pages = fallbacks(&wanted).chain([DEFAULT_LANGUAGE]).map(|language| format!("{path}?lang={language}"));
        self.0.get(path).or_else(|| pages.find_map(|page| self.0.get(&page)))
    }
}

/// The headers of every response.
pub fn headers(url: &Origin, content_type: &str) -> Headers {
    let always = [
        ("content-type", content_type),
        ("cache-control", "no-store"),
        ("content-security-policy", "default-src 'none'; frame-ancestors 'none'"),
        ("referrer-policy", "no-referrer"),
        ("x-content-type-options", "nosniff"),
        // With this header, a sibling host cannot reach into the form by setting `document.domain`.
        ("origin-agent-cluster", "?1"),
    ];
    let https = url.is_https().then_some(("strict-transport-security", "max-age=31536000"));
    always.into_iter().chain(https).map(|(name, value)| (name, value.into())).collect()
}

/// The hash of a file, as the `integrity` attribute takes it.
pub fn integrity(body: &[u8]) -> String {
    format!("sha256-{}", base64::engine::general_purpose::STANDARD.encode(Digest::of(body).0))
}

/// Puts input.js in place of its import, because an integrity hash does not cover imported files.
fn form_script() -> String {
    let (header, rest) = include_str!("../web/form.js").split_once("import {").unwrap_or_default();
    let (_, code) = rest.split_once("from \"./input.js\";\n").unwrap_or_default();
    [header, include_str!("../web/input.js"), code].concat()
}

fn origins(shop: &Shop) -> String {
    shop.origins.iter().map(Origin::as_str).collect::<Vec<_>>().join(" ")
}

fn html(shop: &Shop, mode: Mode, language: &str, texts: &Texts, style: &str) -> String {
    let is_right_to_left = fallbacks(language).any(|tag| RIGHT_TO_LEFT.contains(&tag));
    let mut values: BTreeMap<_, _> = texts.iter().map(|(name, text)| (name.as_str(), escape(text))).collect();
    let for_script = values.iter().map(|(name, text)| format!("<p id=\"{name}\">{text}</p>")).collect::<Vec<_>>();
    values.extend([
        ("texts", for_script.join("\n")),
        ("lang", language.into()),
        ("dir", if is_right_to_left { "rtl" } else { "ltr" }.into()),
        ("mode", mode.as_str().into()),
        ("origins", origins(shop)),
        ("script_hash", integrity(form_script().as_bytes())),
        ("style_hash", integrity(style.as_bytes())),
    ]);
    // One pass over the template, so that braces in a shop's text are not expanded.
    let fill = |piece: &str| match piece.split_once('}') {
        Some((name, rest)) => format!("{}{rest}", values.get(name).map_or("", String::as_str)),
        None => piece.to_owned(),
    };
    include_str!("../web/form.html").split('{').map(fill).collect()
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::EXAMPLE;

    #[test]
    fn page_has_the_nearest_language_and_escapes_a_shops_texts() {
        let config = format!("{EXAMPLE}texts.de-CH.submit = '<b>\"Zahlen\" {{title}}'\nstyle.focus = '#0a0'");
        let site = Site::new(&Config::parse(config.as_bytes()).unwrap());
        for (query, language, text) in [
            ("", "en", "<button>Use this card<"),
            ("lang=tlh", "en", "Card number"),
            ("lang=\"><b>", "en", "Card number"),
            ("x=1&lang=de_AT", "de", "<button>Diese Karte verwenden<"),
            ("lang=zh-Hans-CN", "zh", "卡号"),
            ("lang=de-CH", "de-ch", "Kartennummer"),
            ("lang=de-CH", "de-ch", "<button>&lt;b&gt;&quot;Zahlen&quot; {title}<"),
        ] {
            let page = &site.find("/shops/books/frame", query).unwrap().body;
            assert!(page.contains(&format!("<html lang=\"{language}\"")) && page.contains(text), "{query}: {page}");
        }
        assert!(site.find("/shops/books/form.css", "").unwrap().body.contains("--focus: #0a0;"));
        assert!(site.find("/shops/other/frame", "").is_none());
        let policy = |path| &site.find(path, "").unwrap().headers["content-security-policy"];
        assert!(policy("/shops/books/frame").ends_with("frame-ancestors https://books.example.com"));
        assert!(policy("/shops/books/page").ends_with("frame-ancestors 'none'"));
    }
}
