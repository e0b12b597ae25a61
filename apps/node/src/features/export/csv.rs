//! The plaintext of an export: CSV (RFC 4180) with the columns of Stripe's card exports, which most processors can
//! import. Columns for data that the vault does not store are empty.

const HEADINGS: &str = "description,name,email,id,card.address_city,card.address_country,card.address_line1,\
    card.address_line2,card.address_state,card.address_zip,card.exp_month,card.exp_year,card.id,card.name,card.number,\
    default_source,card.transaction_ids";

/// The first line. Readers may refuse a column that they do not know, so a file has the last one only if it needs it.
pub fn headings(has_link_column: bool) -> String {
    format!("{HEADINGS}{}\r\n", if has_link_column { ",card.transaction_link_id" } else { "" })
}

pub struct Line<'a> {
    pub subject: Option<&'a str>,
    /// The month and the year.
    pub expiry: Option<(u8, u16)>,
    pub token: &'a str,
    pub holder: Option<&'a str>,
    pub number: &'a [u8],
    pub transaction_id: Option<&'a str>,
    pub transaction_link_id: Option<&'a str>,
}

impl Line<'_> {
    /// Passes the line to `write` in pieces, so that no further buffer holds card data.
    pub fn write<E>(&self, has_link_column: bool, mut write: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        write(b",,,")?;
        text(self.subject, &mut write)?;
        write(b",,,,,,,")?;
        match self.expiry {
            Some((month, year)) => write(format!("{month},{year},").as_bytes())?,
            None => write(b",,")?,
        }
        text(Some(self.token), &mut write)?;
        write(b",")?;
        text(self.holder, &mut write)?;
        write(b",")?;
        write(self.number)?;
        write(b",,")?;
        text(self.transaction_id, &mut write)?;
        if has_link_column {
            write(b",")?;
            text(self.transaction_link_id, &mut write)?;
        }
        write(b"\r\n")
    }
}

/// Writes a quoted cell. An apostrophe precedes text that a spreadsheet would run as a formula. It also precedes such
/// text that already has apostrophes in front, so that the import can always remove exactly one.
fn text<E>(value: Option<&str>, write: &mut impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
    let Some(value) = value else { return Ok(()) };
    let is_formula = value.trim_start_matches('\'').starts_with(['=', '+', '-', '@']);
    write(if is_formula { b"\"'" } else { b"\"" })?;
    for piece in value.split_inclusive('"') {
        write(piece.as_bytes())?;
        if piece.ends_with('"') {
            write(b"\"")?;
        }
    }
    write(b"\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(line: &Line<'_>) -> String {
        let mut bytes = Vec::new();
        line.write(true, |piece| std::io::Write::write_all(&mut bytes, piece)).unwrap();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn values_are_under_their_headings_and_stay_text() {
        let bare = Line {
            subject: None,
            expiry: None,
            token: "t",
            holder: None,
            number: b"42",
            transaction_id: None,
            transaction_link_id: None,
        };
        let headings = headings(true);
        assert_eq!(written(&bare).matches(',').count(), headings.matches(',').count());
        let full = Line {
            subject: Some("-1"),
            expiry: Some((9, 2031)),
            holder: Some("A"),
            transaction_id: Some("07"),
            transaction_link_id: Some("e7"),
            ..bare
        };
        let line = written(&full);
        let cells = headings.trim_end().split(',').zip(line.trim_end().split(',')).filter(|(_, cell)| !cell.is_empty());
        assert_eq!(
            cells.map(|(heading, cell)| format!("{heading}={cell}")).collect::<Vec<_>>().join(" "),
            r#"id="'-1" card.exp_month=9 card.exp_year=2031 card.id="t" card.name="A" card.number=42 card.transaction_ids="07" card.transaction_link_id="e7""#
        );
        for (holder, cell) in
            [(r#"Doe, "J""#, r#""Doe, ""J""""#), ("=1+1", "\"'=1+1\""), ("'@x", "\"''@x\""), ("'t Hart", "\"'t Hart\"")]
        {
            assert!(written(&Line { holder: Some(holder), ..bare }).contains(&format!(",{cell},42,")), "{holder}");
        }
    }
}
