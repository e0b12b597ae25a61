//! The template of a request's body. It is parsed once, into a tree whose structure no value can change.

mod read;
mod write;

use crate::placeholder::Placeholder;

/// The encoding of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    Json,
    /// The encoding of HTML forms.
    Form,
}

impl Format {
    /// The format of the template with this path in a bundle.
    pub(crate) fn of_path(path: &str) -> Option<Self> {
        let (name, extension) = path.strip_prefix("routes/")?.rsplit_once('.')?;
        tally_domain::RouteName::parse(name).ok()?;
        [("json", Self::Json), ("form", Self::Form)]
            .into_iter()
            .find(|(e, _)| *e == extension)
            .map(|(_, format)| format)
    }

    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Form => "application/x-www-form-urlencoded",
        }
    }

    /// Whether a media type names this encoding. Under another, a processor could read a value as further members.
    pub(crate) fn fits(self, media_type: &str) -> bool {
        let plain = media_type.to_ascii_lowercase().replace([' ', '"'], "");
        let mut parts = plain.split(';');
        let ending = self.content_type().trim_start_matches("application/");
        parts.next().is_some_and(|name| name.contains('/') && name.ends_with(ending))
            && parts.all(|part| !part.starts_with("charset=") || part == "charset=utf-8")
    }
}

/// A parsed template. A form is an object whose members are all text or placeholders.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Template {
    pub(crate) format: Format,
    root: Node,
    /// The placeholders, in the order of the file.
    pub(crate) placeholders: Vec<Placeholder>,
    /// The name and the value of each member that is fixed text.
    pub(crate) fixed: Vec<(String, String)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Node {
    Object(Vec<(String, Node)>),
    Array(Vec<Node>),
    Text(String),
    /// A number, `true`, `false` or `null`, as written.
    Literal(String),
    /// An index into [`Template::placeholders`].
    Placeholder(usize),
}
