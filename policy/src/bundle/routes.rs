//! `routes.toml` and its templates: the requests to payment processors into which a home node may insert a card.

use super::parse::{self, confusable_in_line};
use super::warnings::Warnings;
use super::{Bundle, Files, ROUTES};
use crate::error::{BundleError, Problem};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{EditionRule, RouteName};
use tally_routes::{BadRoute, Route, is_template_path, parse_routes};

pub(crate) type Routes = BTreeMap<RouteName, Route>;

impl Bundle {
    pub fn route(&self, name: &RouteName) -> Option<&Route> {
        self.routes.get(name)
    }

    /// All routes, sorted by name.
    pub fn routes(&self) -> impl Iterator<Item = &Route> {
        self.routes.values()
    }
}

pub(super) fn load(files: &Files, warnings: &Warnings) -> Result<Routes, BundleError> {
    let mut texts = BTreeMap::new();
    for path in files.keys().filter(|path| *path == ROUTES || is_template_path(path)) {
        if warnings.edition().lacks(EditionRule::CardForwards) {
            return Err(BundleError::in_file(path, Problem::NeedsEditionThree { what: "this file" }));
        }
        texts.insert(path.as_str(), parse::text(files, path)?);
    }
    let text = texts.get(ROUTES).copied().unwrap_or_default();
    parse::toml::<toml::Table>(ROUTES, text)?;
    let mut used = BTreeSet::from([ROUTES.to_owned()]);
    let template = |path: &str| {
        used.insert(path.to_owned());
        texts.get(path).copied()
    };
    let routes = parse_routes(text, warnings.edition(), template).map_err(|bad| locate(bad, &texts))?;
    for path in texts.keys().filter(|path| !used.contains(**path)) {
        warnings.warn(BundleError::in_file(path, Problem::UnusedTemplate));
    }
    Ok(routes.into_iter().map(|route| (route.name().clone(), route)).collect())
}

fn locate(BadRoute { template, byte, message }: BadRoute, texts: &BTreeMap<&str, &str>) -> BundleError {
    let file = template.as_deref().unwrap_or(ROUTES);
    let text = texts.get(file).copied().unwrap_or_default();
    match confusable_in_line(text, byte, "#") {
        Some((byte, character)) => BundleError::at(file, text, byte, Problem::ConfusableCharacter { character }),
        None => BundleError::at(file, text, byte, Problem::Route { message }),
    }
}
