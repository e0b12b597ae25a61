//! The frame of a printed document: its style, and the header and footer of each sheet.

use super::html::{Html, html};

const STYLE: &str = include_str!("style.css");

/// The most characters that fit in half of a sheet's header.
const HEADER_MAX_CHARS: usize = 60;

pub(super) struct Page<'a> {
    pub(super) kind: &'a str,
    pub(super) title: &'a str,
    pub(super) header: String,
    pub(super) footer: String,
    /// Warnings in capitals. All are in each header, and the first is also printed across each sheet.
    pub(super) marks: Vec<&'a str>,
    pub(super) body: Html,
}

impl Page<'_> {
    pub(super) fn render(self) -> String {
        let Self { kind, title, header, footer, marks, body } = self;
        let marked = marks.join(", ");
        let mut short: String = header.chars().take(HEADER_MAX_CHARS).collect();
        short.extend((short != header).then_some('…'));
        let margins = format!(
            "@page {{ @top-left {{ content: {} }} @top-right {{ content: {} }} @bottom-left {{ content: {} }} }}",
            css_string(&short),
            css_string(if marks.is_empty() { kind } else { &marked }),
            css_string(&footer),
        );
        let watermark = marks.first().map(|mark| html!("<div class=\"watermark\" aria-hidden=\"true\">{}</div>", mark));
        let document = html!(
            "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\">\n\
             <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
             <meta name=\"viewport\" content=\"width=device-width\">\n\
             <title>{}: {}</title>\n<style>\n{}{}\n</style>\n{}<main>\n\
             <p class=\"on-screen\">Print this file with Chromium, Chrome or Edge, version 131 or later. Other \
             browsers \
             may omit the page number and the digest at the foot of each page.</p>\n\
             <p class=\"kind\">Tigertally · {}</p>\n<h1><bdi>{}</bdi></h1>\n{}</main></html>\n",
            kind,
            title,
            Html(STYLE.into()),
            Html(margins),
            watermark.unwrap_or_default(),
            kind,
            title,
            body,
        );
        document.0
    }
}

pub(super) fn section(title: &str, body: Html) -> Html {
    html!("<section><h2>{}</h2>\n{}</section>\n", title, body)
}

/// Quotes text for a style sheet, where HTML's escapes have no effect.
fn css_string(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || " ,.-".contains(c);
    let escaped = text.chars().map(|c| if is_plain(c) { c.to_string() } else { format!("\\{:x} ", u32::from(c)) });
    format!("\"{}\"", escaped.collect::<String>())
}
