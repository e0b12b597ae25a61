//! The console's static files, embedded in the binary. `apps/console/page` is compiled from `apps/console/src`.

macro_rules! page {
    ($($path:literal),+) => {
        [$((concat!("/", $path), include_str!(concat!("../../../../console/page/", $path)))),+]
    };
}

const FILES: &[(&str, &str)] = &page![
    "index.html",
    "style.css",
    "icon.svg",
    "activity.js",
    "api.js",
    "bytes.js",
    "dom.js",
    "draft.js",
    "en.js",
    "i18n.js",
    "login.js",
    "main.js",
    "nodes.js",
    "passkey.js",
    "payloads.js",
    "payment.js",
    "renewal.js",
    "reports.js",
    "request.js",
    "rules.js",
    "split.js",
    "waiting.js",
    "zh.js"
];

/// The type and content of the file at a path.
pub fn file(path: &str) -> Option<(&'static str, &'static str)> {
    let (name, content) = FILES.iter().find(|(name, _)| *name == if path == "/" { "/index.html" } else { path })?;
    let kind = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Some((kind, content))
}
