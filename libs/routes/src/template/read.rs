//! Parses and checks templates.

use super::{Format, Node, Template};
use crate::address::names_address;
use crate::error::BadRoute;
use crate::json::{Reader, Syntax, Token};
use crate::params::{AMOUNT, Kind, Params, is_visible};
use crate::placeholder::{Placeholder, Source};
use tally_domain::{Edition, EditionRule};

/// The maximum size of a template, so that an admin can still review it.
const TEMPLATE_MAX_BYTES: usize = 16 * 1024;

impl Template {
    pub(crate) fn parse(format: Format, text: &str, params: &Params, edition: Edition) -> Result<Self, BadRoute> {
        if text.len() > TEMPLATE_MAX_BYTES {
            return Err(BadRoute::at(0, format!("a template can have at most {TEMPLATE_MAX_BYTES} bytes")));
        }
        let mut parser = Parser { params, edition, path: Vec::new(), placeholders: Vec::new(), fixed: Vec::new() };
        let root = match format {
            Format::Json => {
                let mut reader = Reader::new(text);
                let root = parser.json(&mut reader, "")?;
                reader.end().map(|()| root)?
            }
            Format::Form => parser.form(text)?,
        };
        if !matches!(&root, Node::Object(members) if !members.is_empty()) {
            return Err(BadRoute::at(0, "a template must be a JSON object or a form, with at least one member"));
        }
        Ok(Self { format, root, placeholders: parser.placeholders, fixed: parser.fixed })
    }
}

impl From<Syntax> for BadRoute {
    fn from(error: Syntax) -> Self {
        Self::at(error.byte, format!("this is not valid JSON: expected {}", error.expected))
    }
}

struct Parser<'a> {
    params: &'a Params,
    edition: Edition,
    /// The names of the JSON members around the current value.
    path: Vec<String>,
    placeholders: Vec<Placeholder>,
    fixed: Vec<(String, String)>,
}

impl Parser<'_> {
    /// Reads a value that is, or is inside an array that is, the value of `member`.
    fn json(&mut self, reader: &mut Reader<'_>, member: &str) -> Result<Node, BadRoute> {
        let byte = reader.position();
        match reader.value()? {
            Token::Object => {
                let mut members = Vec::new();
                while let Some(name) = reader.member()? {
                    let name: String = name.chars().collect();
                    check_name(&name, &members).map_err(|message| BadRoute::at(reader.position(), message))?;
                    self.path.push(name.clone());
                    let value = self.json(reader, &name)?;
                    self.path.pop();
                    members.push((name, value));
                }
                Ok(Node::Object(members))
            }
            Token::Array => {
                let mut items = Vec::new();
                while reader.item()? {
                    items.push(self.json(reader, member)?);
                }
                Ok(Node::Array(items))
            }
            Token::Text(text) => self.text(member, text.chars().collect()).map_err(|why| BadRoute::at(byte, why)),
            Token::Literal(literal) => Ok(Node::Literal(literal.into())),
        }
    }

    /// Reads lines of `key=value`, in which nothing is percent-encoded.
    fn form(&mut self, text: &str) -> Result<Node, BadRoute> {
        let mut members = Vec::new();
        let mut end = 0;
        for line in text.split_inclusive('\n') {
            let start = end;
            end += line.len();
            let line = line.trim_start_matches('\u{feff}').trim();
            if !line.is_empty() && !line.starts_with('#') {
                members.push(self.form_line(line, &members).map_err(|message| BadRoute::at(start, message))?);
            }
        }
        Ok(Node::Object(members))
    }

    fn form_line(&mut self, line: &str, earlier: &[(String, Node)]) -> Result<(String, Node), String> {
        let (key, value) =
            line.split_once('=').ok_or("the line has no `=`; write `key=value`, or `#` and a comment")?;
        let key = key.trim();
        let value = value.trim();
        check_name(key, earlier)?;
        if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.[]".contains(&byte)) {
            return Err(format!("{key:?} is not a key: use letters, digits and `_-.[]`, without percent-encoding"));
        }
        if !value.starts_with("https://") && value.split_once('&').is_some_and(|(_, rest)| rest.contains('=')) {
            return Err("the line has several pairs joined by `&`; write each `key=value` on a line of its own".into());
        }
        if value.starts_with(['"', '\'']) || value.contains(" #") || value.contains("\t#") {
            return Err("quotes and comments would be sent as part of the value; remove them from the line".into());
        }
        Ok((key.into(), self.text(key, value.into())?))
    }

    fn text(&mut self, member: &str, text: String) -> Result<Node, String> {
        let in_member = |why: String| format!("in `{member}`: {why}");
        if !is_visible(&text) {
            return Err(in_member("the value has a control character or an invisible one; delete it".into()));
        }
        let Some(placeholder) = Placeholder::parse(&text, self.params, self.edition).map_err(in_member)? else {
            self.fixed.push((member.into(), text.clone()));
            return Ok(Node::Text(text));
        };
        if let Source::Quoted(text) = &placeholder.source {
            self.fixed.push((member.into(), text.clone()));
        }
        self.check_place(member, &placeholder.source).map_err(in_member)?;
        self.placeholders.push(placeholder);
        Ok(Node::Placeholder(self.placeholders.len() - 1))
    }

    /// Refuses placeholders in places where they would undo a route's protection.
    fn check_place(&self, member: &str, source: &Source) -> Result<(), String> {
        // The last part of a form's key names the member, as `return_url` does in `redirect[return_url]`.
        let mut parts = member.rsplit(['[', ']', '.']);
        let last = parts.find(|part| part.contains(char::is_alphabetic)).unwrap_or_default().to_ascii_lowercase();
        let is_url = ["url", "urls", "uri"].iter().any(|end| last.ends_with(end));
        let is_address = names_address(member) || self.path.iter().any(|name| names_address(name));
        let is_url = is_url || (is_address && self.edition.has(EditionRule::NoFreeUrls));
        match source {
            Source::Number | Source::Cvv | Source::Secret
                if self.placeholders.iter().any(|other| other.source == *source) =>
            {
                Err(format!("`{}` appears twice; a request may contain it only once", source.name()))
            }
            Source::Param(_, Kind::OneOf(_)) => Ok(()),
            _ if is_url && source.is_free_text() => {
                Err("a URL must not be free text, because the processor may send card data to it; write the URL into \
                 the template, or give the parameter a list of URLs"
                    .into())
            }
            Source::Param(..) if last == AMOUNT => {
                Err("limits would not count this parameter; use `{{amount}}` or `{{amount:decimal}}`".into())
            }
            _ => Ok(()),
        }
    }
}

/// Parsers disagree on which of two members with one name counts, so a reviewer could not tell what is sent.
fn check_name(name: &str, earlier: &[(String, Node)]) -> Result<(), String> {
    if name.contains("{{") || !is_visible(name) {
        Err(format!("the name {name:?} must be fixed, visible text; only values can be placeholders"))
    } else if earlier.iter().any(|(other, _)| other == name) {
        Err(format!("`{name}` appears twice; remove one"))
    } else {
        Ok(())
    }
}
