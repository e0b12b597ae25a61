//! Renders a report as one printable HTML file, without scripts or external resources.

use super::{Table, in_reading_order};
use crate::language::Language;
use std::collections::BTreeMap;

const STYLE: &str = "body{font:15px/1.45 system-ui,sans-serif;max-width:60rem;margin:2rem auto;padding:0 \
     1rem}h1{font-size:1.4rem}h2{font-size:1.1rem;margin-top:2rem;break-after:avoid}table{border-collapse:collapse;width:100%}tr{break-inside:avoid}th,td{text-align:left;vertical-align:top;padding:.3rem \
     .6rem .3rem 0;border-bottom:1px solid \
     #8886}td{white-space:pre-wrap}#roots td+td,#payments td:nth-child(3){overflow-wrap:anywhere;min-width:6rem}svg{width:10rem;height:.7rem;margin-right:.5rem;fill:#c2570c}";

/// The whole file.
pub fn html(title: &str, tables: &[Table], language: Language) -> String {
    let title = escaped(title);
    let tables = in_reading_order(tables).map(table).collect::<String>();
    format!(
        "<!doctype html>\n<html lang=\"{}\"><meta charset=\"utf-8\">\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\
         <meta name=\"viewport\" content=\"width=device-width\"><meta name=\"color-scheme\" content=\"light dark\">\
         <title>{title}</title><style>{STYLE}</style>\n<main><h1>{title}</h1>\n{tables}</main></html>\n",
        language.tag()
    )
}

/// The columns of the table `payments` that hold the asset and the amount.
const ASSET_COLUMN: usize = 2;
const AMOUNT_COLUMN: usize = 5;

fn table(table: &Table) -> String {
    let is_money = table.id == "payments";
    let bars = if is_money { Some(AMOUNT_COLUMN) } else { table.bars };
    // Only the lengths of bars use floating point.
    let value = |row: &[String]| bars.and_then(|column| row.get(column)?.parse::<f64>().ok()).unwrap_or(0.0);
    // Amounts of different assets cannot be compared, so each asset has its own scale.
    let scale = |row: &[String]| row.get(ASSET_COLUMN).filter(|_| is_money).cloned();
    let mut largest = BTreeMap::<_, f64>::new();
    for row in &table.rows {
        let max = largest.entry(scale(row)).or_default();
        *max = max.max(value(row));
    }
    let cell = |row: &[String], (column, text): (usize, &String)| {
        let bar = (bars == Some(column)).then(|| {
            let max = largest.get(&scale(row)).filter(|max| **max > 0.0);
            let width = max.map_or(0.0, |max| 100.0 * value(row) / max);
            let shape = "viewBox=\"0 0 100 1\" preserveAspectRatio=\"none\"";
            format!("<svg aria-hidden=\"true\" {shape}><rect width=\"{width:.1}\" height=\"1\"/></svg>")
        });
        format!("<td>{}{}", bar.unwrap_or_default(), escaped(text))
    };
    let cells = |row: &[String]| row.iter().enumerate().map(|one| cell(row, one)).collect::<String>();
    let mut parts = vec![format!("<h2>{}</h2>\n", escaped(&table.title))];
    if !table.rows.is_empty() {
        parts.push(format!("<table id=\"{}\"><thead><tr>", escaped(&table.id)));
        parts.extend(table.columns.iter().map(|column| format!("<th scope=\"col\">{}", escaped(column))));
        parts.push("<tbody>".into());
        parts.extend(table.rows.iter().map(|row| format!("<tr>{}</tr>\n", cells(row))));
        parts.push("</table>\n".into());
    }
    parts.extend((!table.remark.is_empty()).then(|| format!("<p>{}</p>\n", escaped(&table.remark))));
    parts.concat()
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
