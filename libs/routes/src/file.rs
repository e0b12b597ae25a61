//! Reads `routes.toml`.

use crate::error::{BadRoute, needs_edition};
use crate::params::{Kind, Params, ParamsToml, is_visible, read_name};
use crate::placeholder::Source;
use crate::response::{FIELD_MAX_BYTES, LONG_FIELD_MAX_BYTES, ResponseField};
use crate::route::Route;
use crate::target::{CONTENT_TYPE, KEY_HEADER, KEY_PLACEHOLDER, Url, read_headers};
use crate::template::{Format, Template};
use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;
use tally_domain::ids::BadName;
use tally_domain::time::parse_duration_ms;
use tally_domain::{Edition, EditionRule};
use toml::Spanned;

/// The longest wait for a response. A waiting request holds one of the processor's slots and a caller's connection.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// The default wait for a response. Card issuers usually answer within a few seconds.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// The maximum number of routes. Their templates must fit into a bundle beside its other files.
const ROUTES_MAX: usize = 100;

/// The maximum number of response fields. The node stores them with each request.
const RESPONSE_FIELDS_MAX: usize = 32;

/// The maximum length of a JSON pointer: several levels with long names.
const POINTER_MAX_BYTES: usize = 256;

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct RoutesToml {
    #[serde(default)]
    route: Vec<RouteToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct RouteToml {
    name: Spanned<String>,
    domain: Spanned<String>,
    processor: Spanned<String>,
    url: Spanned<String>,
    body: Spanned<String>,
    #[serde(default)]
    headers: BTreeMap<Spanned<String>, String>,
    #[serde(default)]
    params: ParamsToml,
    #[serde(default)]
    response: BTreeMap<Spanned<String>, String>,
    response_format: Option<Format>,
    long_field: Option<LongFieldToml>,
    timeout: Option<Spanned<String>>,
    ignores_idempotency_key: Option<bool>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields, expecting = "one table with `name` and `max_bytes`")]
struct LongFieldToml {
    name: Spanned<String>,
    max_bytes: usize,
}

/// Whether a file of a bundle is a template: `routes/NAME.json` or `routes/NAME.form`.
pub fn is_template_path(path: &str) -> bool {
    Format::of_path(path).is_some()
}

/// Reads and checks the text of `routes.toml`. `template` returns the text of the template with a path, if it exists.
///
/// # Errors
/// [`BadRoute`] for the first mistake.
pub fn parse_routes<'a>(
    text: &str,
    edition: Edition,
    mut template: impl FnMut(&str) -> Option<&'a str>,
) -> Result<Vec<Route>, BadRoute> {
    let file: RoutesToml =
        toml::from_str(text).map_err(|e| BadRoute::at(e.span().map_or(0, |span| span.start), e.message()))?;
    if let Some(excess) = file.route.get(ROUTES_MAX) {
        return Err(BadRoute::of(&excess.name, format!("a bundle can have at most {ROUTES_MAX} routes")));
    }
    let mut routes: Vec<Route> = Vec::new();
    for row in &file.route {
        let route = row.read(template(row.body.get_ref()), edition)?;
        row.check_edition(&route, edition)?;
        if routes.iter().any(|other| other.name == route.name) {
            return Err(BadRoute::of(&row.name, format!("route `{}` appears twice; remove one", route.name)));
        }
        routes.push(route);
    }
    Ok(routes)
}

impl RouteToml {
    fn read(&self, template: Option<&str>, edition: Edition) -> Result<Route, BadRoute> {
        let params = Params::read(&self.params)?;
        // The message does not repeat the URL, which may have a password in it.
        let url = Url::parse(self.url.get_ref(), &params)
            .map_err(|remedy| BadRoute::of(&self.url, format!("the URL is not valid: {remedy}")))?;
        let template = self.template(template, &params, edition)?;
        let mut headers = read_headers(&self.headers, &params, template.format)?;
        let content_type = headers.remove(CONTENT_TYPE).unwrap_or_else(|| template.format.content_type().into());
        let sends_key = headers.values().any(|value| value == KEY_PLACEHOLDER)
            || template.placeholders.iter().any(|place| place.source == Source::IdempotencyKey);
        if !sends_key {
            headers.insert(KEY_HEADER.into(), KEY_PLACEHOLDER.into());
        }
        let route = Route {
            name: name(&self.name)?,
            domain: name(&self.domain)?,
            processor: name(&self.processor)?,
            url,
            headers,
            content_type,
            params,
            template,
            response: self.response()?,
            response_format: self.response_format.unwrap_or(Format::Json),
            timeout: self.timeout.as_ref().map_or(Ok(TIMEOUT_DEFAULT), timeout)?,
            ignores_idempotency_key: self.ignores_idempotency_key.unwrap_or(false),
        };
        // An unused amount would be counted by limits while the processor charges another one.
        let in_body = route.template.placeholders.iter().filter_map(|place| place.source.param());
        let used: Vec<_> = in_body.chain(route.target_params()).collect();
        if let Some(name) = self.params.keys().find(|name| !used.contains(&name.get_ref().as_str())) {
            let message = format!("{} has no `{{{{{}}}}}`", self.body.get_ref(), name.get_ref());
            return Err(BadRoute::of(name, format!("{message}; add it, or remove the parameter")));
        }
        Ok(route)
    }

    fn check_edition(&self, route: &Route, edition: Edition) -> Result<(), BadRoute> {
        let has_hint = route.params.others.values().any(Kind::is_hint);
        let features = [
            (EditionRule::MoreParameterTypes, has_hint.then_some("the type `hint`")),
            (EditionRule::RoutesWithoutIdempotency, self.ignores_idempotency_key.map(|_| "`ignores_idempotency_key`")),
            (EditionRule::MoreRouteFeatures, self.feature_of_edition_four(route)),
        ];
        for (rule, used) in features {
            if let Some(what) = used.filter(|_| edition.lacks(rule)) {
                return Err(BadRoute::of(&self.name, needs_edition(what, rule)));
            }
        }
        Ok(())
    }

    /// Looks at what is written, because nodes of version 0.3 also refuse a setting that only repeats its default.
    fn feature_of_edition_four(&self, route: &Route) -> Option<&'static str> {
        let mut types = self.params.values().filter_map(|kind| kind.get_ref().as_str());
        let features = [
            (self.long_field.is_some(), "`long_field`"),
            (self.response_format.is_some(), "`response_format`"),
            (self.headers.keys().any(|name| name.get_ref().eq_ignore_ascii_case(CONTENT_TYPE)), "`Content-Type`"),
            (route.target_params().next().is_some(), "a parameter in the URL or in a header"),
            (types.any(|kind| kind.contains('-')), "a minimum length"),
        ];
        features.into_iter().find(|(is_used, _)| *is_used).map(|(_, what)| what)
    }

    fn template(&self, text: Option<&str>, params: &Params, edition: Edition) -> Result<Template, BadRoute> {
        let path = self.body.get_ref();
        let error = |why: &str| BadRoute::of(&self.body, format!("the template {path:?} {why}"));
        let format = Format::of_path(path).ok_or_else(|| error("must be routes/NAME.json or routes/NAME.form"))?;
        let text = text.ok_or_else(|| error("is not in the bundle; add it, or check the spelling and letter case"))?;
        Template::parse(format, text, params, edition).map_err(|bad| BadRoute { template: Some(path.clone()), ..bad })
    }

    fn response(&self) -> Result<Vec<ResponseField>, BadRoute> {
        if let Some(excess) = self.response.keys().nth(RESPONSE_FIELDS_MAX) {
            return Err(BadRoute::of(excess, format!("a route can return at most {RESPONSE_FIELDS_MAX} fields")));
        }
        if let Some(LongFieldToml { name, max_bytes }) = &self.long_field {
            if !self.response.contains_key(name) {
                return Err(BadRoute::of(name, "`long_field` must name one of the fields in `response`"));
            }
            if *max_bytes <= FIELD_MAX_BYTES || *max_bytes > LONG_FIELD_MAX_BYTES {
                let want = format!("`max_bytes` must be above {FIELD_MAX_BYTES}, and at most {LONG_FIELD_MAX_BYTES}");
                return Err(BadRoute::of(name, want));
            }
        }
        let field = |(name, pointer): (&Spanned<String>, &String)| {
            if self.response_format == Some(Format::Form) && pointer.rfind(['/', '~']) != Some(0) {
                return Err(BadRoute::of(name, "a form has no levels; write `/` and the key, such as \"/result\""));
            }
            let long = self.long_field.as_ref().filter(|long| long.name == *name);
            let max_bytes = long.map_or(FIELD_MAX_BYTES, |long| long.max_bytes);
            let has_valid_escapes = pointer.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
            if pointer.starts_with('/')
                && pointer.len() <= POINTER_MAX_BYTES
                && has_valid_escapes
                && is_visible(pointer)
            {
                return Ok(ResponseField { name: read_name(name)?, pointer: pointer.clone(), max_bytes });
            }
            Err(BadRoute::of(name, format!("{pointer:?} is not a JSON pointer; write a path such as \"/error/code\"")))
        };
        self.response.iter().map(field).collect()
    }
}

fn name<T: FromStr<Err = BadName>>(given: &Spanned<String>) -> Result<T, BadRoute> {
    given.get_ref().parse().map_err(|bad: BadName| BadRoute::of(given, bad.to_string()))
}

fn timeout(given: &Spanned<String>) -> Result<Duration, BadRoute> {
    let timeout = parse_duration_ms(given.get_ref()).map(Duration::from_millis);
    let want = format!("the timeout must be from \"1s\" to \"{}s\"", TIMEOUT_MAX.as_secs());
    timeout.filter(|timeout| !timeout.is_zero() && *timeout <= TIMEOUT_MAX).ok_or_else(|| BadRoute::of(given, want))
}
