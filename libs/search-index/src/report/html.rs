//! Renders a report as one printable HTML file, without scripts or external resources.

use super::{Report, Table};

const STYLE: &str = "body{font:15px/1.45 system-ui,sans-serif;max-width:60rem;margin:2rem auto;padding:0 \
     1rem}h1{font-size:1.4rem}h2{font-size:1.1rem;margin-top:2rem;break-after:avoid}table{border-collapse:collapse;width:100%}tr{break-inside:avoid}th,td{text-align:left;vertical-align:top;padding:.3rem \
     .6rem .3rem 0;border-bottom:1px solid \
     #8886}td{white-space:pre-wrap;overflow-wrap:anywhere;min-width:9rem}svg{width:10rem;height:.7rem;margin-right:.5rem;fill:#c2570c}";

impl Report {
    /// The whole file.
    pub fn html(&self) -> String {
        let (title, tables) = (escaped(&self.title), self.tables.iter().map(table).collect::<String>());
        format!(
            "<!doctype html>\n<html lang=\"{}\"><meta charset=\"utf-8\">\
             <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\
             <meta name=\"viewport\" content=\"width=device-width\"><meta name=\"color-scheme\" content=\"light dark\">\
             <title>{title}</title><style>{STYLE}</style>\n<main><h1>{title}</h1>\n{tables}</main></html>\n",
            self.language.tag()
        )
    }
}

fn table(table: &Table) -> String {
    let number = |text: &String| text.parse::<u64>().unwrap_or(0);
    let max_value = table.rows.iter().filter_map(|row| row.get(table.bars?)).map(number).max().unwrap_or(0).max(1);
    let cell = |(column, text): (usize, &String)| {
        let bar = (table.bars == Some(column)).then(|| {
            let shape = format!("viewBox=\"0 0 {max_value} 1\" preserveAspectRatio=\"none\"");
            format!("<svg aria-hidden=\"true\" {shape}><rect width=\"{}\" height=\"1\"/></svg>", number(text))
        });
        format!("<td>{}{}", bar.unwrap_or_default(), escaped(text))
    };
    let mut parts = vec![format!("<h2>{}</h2>\n", escaped(&table.title))];
    if !table.rows.is_empty() {
        parts.push("<table><thead><tr>".into());
        parts.extend(table.columns.iter().map(|column| format!("<th scope=\"col\">{}", escaped(column))));
        parts.push("<tbody>".into());
        parts.extend(
            table.rows.iter().map(|row| format!("<tr>{}</tr>\n", row.iter().enumerate().map(cell).collect::<String>())),
        );
        parts.push("</table>\n".into());
    }
    parts.extend((!table.remark.is_empty()).then(|| format!("<p>{}</p>\n", escaped(&table.remark))));
    parts.concat()
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
