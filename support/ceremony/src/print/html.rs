//! Markup that is safe by construction: [`html!`] escapes every argument that is not already [`Html`].

use std::fmt::Display;
use tally_domain::passkey::mnemonic;
use tally_domain::{Digest, UnixMillis};

/// Markup in which all text has been escaped.
#[derive(Default)]
pub(super) struct Html(pub(super) String);

pub(super) trait ToHtml {
    fn to_html(&self) -> String;
}

impl ToHtml for Html {
    fn to_html(&self) -> String {
        self.0.clone()
    }
}

impl<T: Display + ?Sized> ToHtml for T {
    fn to_html(&self) -> String {
        let escaped = self.to_string().replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        // The checks quote values from logs, which have not passed the checks of typed text.
        escaped.replace('"', "&quot;").replace(|c| crate::text::is_hidden(c) && !matches!(c, '\n' | '\t'), "\u{fffd}")
    }
}

/// Like `format!`. `concat!` turns off `{name}` placeholders, which would insert a value without escaping it.
macro_rules! html {
    ($markup:literal) => {
        $crate::print::html::Html($markup.into())
    };
    ($markup:literal, $($value:expr),+ $(,)?) => {{
        use $crate::print::html::ToHtml as _;
        $crate::print::html::Html(format!(concat!($markup), $($value.to_html()),+))
    }};
}
pub(super) use html;

impl FromIterator<Html> for Html {
    fn from_iter<I: IntoIterator<Item = Html>>(parts: I) -> Self {
        Self(parts.into_iter().map(|part| part.0).collect())
    }
}

/// Text that cannot change the direction of the text around it.
pub(super) fn text(value: impl Display) -> Html {
    html!("<bdi>{}</bdi>", value)
}

pub(super) fn code(value: impl Display) -> Html {
    html!("<code>{}</code>", value)
}

/// A digest in full, and as the six words that participants read aloud.
pub(super) fn digest_with_words(digest: &Digest) -> Html {
    html!("<code>{}</code><div class=\"soft\">{}</div>", digest, mnemonic(digest))
}

/// Text whose digests and keys are set as code, and whose names are not broken at a hyphen.
pub(super) fn with_code(value: &str) -> Html {
    /// No word or count has this many hex digits, and the shortest ID has more.
    const HEX_MIN_DIGITS: usize = 24;
    let part = |part: &str| {
        let (word, rest) = part.split_at(part.trim_end_matches(|c: char| !c.is_ascii_alphanumeric()).len());
        let is_hex = word.len() >= HEX_MIN_DIGITS && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        match (is_hex, word.contains('-') && word.len() < HEX_MIN_DIGITS) {
            (true, _) => html!("<code>{}</code>{}", word, rest),
            (_, true) => html!("<span class=\"whole\">{}</span>{}", word, rest),
            _ => html!("{}", part),
        }
    };
    html!("<bdi>{}</bdi>", value.split_inclusive(' ').map(part).collect::<Html>())
}

/// Capitalizes a message, and adds a full stop.
pub(super) fn sentence(message: &str) -> String {
    let mut chars = message.chars();
    format!("{}{}.", chars.next().unwrap_or(' ').to_ascii_uppercase(), chars.as_str())
}

/// `2026-11-21 22:01:00 UTC`
pub(super) fn time(ms: u64) -> Html {
    let text = UnixMillis(ms).to_string().replace('T', " ");
    html!("<span class=\"whole\">{} UTC</span>", text.split('.').next().unwrap_or_default())
}

/// Labelled values.
pub(super) fn facts<L: Display>(rows: impl IntoIterator<Item = (L, Html)>) -> Html {
    let row = |(label, value): (L, Html)| html!("<tr><th scope=\"row\">{}</th><td>{}</td></tr>\n", label, value);
    html!("<table class=\"facts\">{}</table>\n", rows.into_iter().map(row).collect::<Html>())
}

/// A table whose column headings are repeated on each page. `class` selects the widths of its columns.
pub(super) fn table<const N: usize>(
    class: &str,
    headings: [&str; N],
    rows: impl IntoIterator<Item = [Html; N]>,
) -> Html {
    let headings: Html = headings.into_iter().map(|heading| html!("<th scope=\"col\">{}</th>", heading)).collect();
    let cells = |row: [Html; N]| row.into_iter().map(|cell| html!("<td>{}</td>", cell)).collect::<Html>();
    let rows: Html = rows.into_iter().map(|row| html!("<tr>{}</tr>\n", cells(row))).collect();
    html!("<table class=\"{}\"><thead><tr>{}</tr></thead><tbody>\n{}</tbody></table>\n", class, headings, rows)
}
