//! The console's static files, embedded in the binary. `apps/console/page` is compiled from `apps/console/src`.

macro_rules! page {
    ($($path:literal),+) => {
        [$((concat!("/", $path), include_str!(concat!("../../../console/page/", $path)))),+]
    };
}

const FILES: &[(&str, &str)] = &page!["index.html", "style.css", "icon.svg", "app.js", "licences.txt"];

/// The word list of fingerprints. The ceremony screen computes them itself, because it sends no record to the node.
const WORDS: (&str, &str) = ("/words.txt", include_str!("../../../../libs/domain/src/request/passkey/english.txt"));

/// The type and content of the file at a path.
pub fn file(path: &str) -> Option<(&'static str, &'static str)> {
    let path = if path == "/" { "/index.html" } else { path };
    let (name, content) = FILES.iter().copied().chain([WORDS]).find(|(name, _)| *name == path)?;
    let kind = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("txt") => "text/plain; charset=utf-8",
        _ => "text/javascript; charset=utf-8",
    };
    Some((kind, content))
}
