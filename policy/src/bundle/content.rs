//! Loads a bundle from its files.

use super::accounts::AccountIndex;
use super::console::{Console, PasskeyHolders};
use super::header::{BundleSettings, Header, files_digest};
use super::keys::KeyNames;
use super::limits::{self, Limit, LimitDecimals};
use super::rules::{Definitions, Rules, explain_later_field};
use super::vocabulary::Vocabulary;
use super::warnings::Warnings;
use super::{ASSETS, BUNDLE, BUNDLE_MAX_BYTES, Bundle, CONTRACTS, FILES_MAX, Files, GROUPS, LIMITS, POLICY, ROSTER};
use super::{CEREMONIES, PRICES, Prices, WALLETS, Wallets, case_file_name, ceremonies};
use super::{
    CONSOLE, NETWORKS, Networks, RECIPIENTS, ROUTES, RiskProviders, SOURCES, recipients, risk_providers, routes,
};
use super::{abi, assets::Assets, contracts::Contracts, groups::Groups, lists, parse, roster};
use crate::error::{BundleError, Problem};
use std::sync::OnceLock;
use tally_domain::Digest;

/// The purpose of loading a bundle. The same bundles are valid for both.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LoadFor {
    Decisions,
    /// An audit has little memory. It does not index the listed bank accounts, which takes over a kilobyte for each,
    /// and it takes the digest from the envelope instead of packing the files again.
    Audit {
        digest: Digest,
    },
}

/// Loads and validates the files. `signed` is the header that the admins signed, or `None` for an unsigned bundle.
pub(super) fn load(files: &Files, signed: Option<Header>, purpose: LoadFor) -> Result<Bundle, BundleError> {
    check_files(files)?;
    let settings = BundleSettings::load(parse::text(files, BUNDLE)?)?;
    let BundleSettings { edition, max_validity_ms, ecdsa_engine, .. } = settings;
    let warnings = Warnings::new(edition);
    super::aliases::check(files, edition)?;
    let lists = lists::load_all(files, &warnings)?;
    let assets = Assets::load(ASSETS, parse::text(files, ASSETS)?, &warnings)?;
    let prices = Prices::load(files, &assets, &warnings)?;
    let contracts = contracts(files, &assets, &warnings)?;
    let roster::RosterFile { mut roster, groups: client_groups, mut admins, keys } =
        roster::load(ROSTER, parse::text(files, ROSTER)?)?;
    let header = header(settings, &roster.cluster, signed)?;
    let providers = match files.contains_key(SOURCES) {
        true => risk_providers::load(SOURCES, parse::text(files, SOURCES)?, &keys, &warnings)?,
        false => RiskProviders::new(),
    };
    let mut groups = match files.contains_key(GROUPS) {
        true => Groups::load(GROUPS, parse::text(files, GROUPS)?, &roster, keys.clone(), edition)?,
        false => Groups::default(),
    };
    let holders = PasskeyHolders { roster: &mut roster, groups: &mut groups, admins: &mut admins, used_keys: keys };
    let console = files.contains_key(CONSOLE).then(|| Console::load(parse::text(files, CONSOLE)?, holders, &warnings));
    let console = console.transpose()?;
    admins.check_keys().and(groups.check_keys())?;
    let vocabulary = Vocabulary::new(&contracts, &providers, prices.is_some(), edition)
        .map_err(|p| BundleError::in_file(CONTRACTS, p))?;
    let routes = routes::load(files, &warnings)?;
    let recipients = recipients::load(files, edition)?;
    let definitions = limits::Definitions {
        roster: &roster,
        lists: &lists,
        assets: &assets,
        prices: prices.as_ref(),
        routes: &routes,
        vocabulary: &vocabulary,
        warnings: &warnings,
    };
    let mut limits: Vec<Limit> = match files.contains_key(LIMITS) {
        true => limits::load(LIMITS, parse::text(files, LIMITS)?, &definitions)?,
        false => Vec::new(),
    };
    limits::apply_decimals(&mut limits, &header.limit_decimals, edition)?;
    let definitions = Definitions {
        roster: &roster,
        groups: &client_groups,
        lists: &lists,
        assets: &assets,
        contracts: &contracts,
        risk_providers: &providers,
        has_prices: prices.is_some(),
        routes: &routes,
        recipients: &recipients,
        approvers: &groups,
        keys: KeyNames::default().with_names(limits.iter().filter_map(|limit| limit.scope.key.as_deref())),
        warnings: &warnings,
    };
    let rules = Rules::load(POLICY, parse::text(files, POLICY)?, &vocabulary.schema, &definitions)
        .map_err(|error| explain_later_field(error, prices.is_some(), edition))?;
    let keys = definitions.keys.with_names(rules.keys());
    if files.contains_key(LIMITS) {
        limits::check_keys(LIMITS, parse::text(files, LIMITS)?, &keys, &rules, &warnings)?;
    }
    let networks = networks(files, &keys, &assets, &warnings)?;
    let (digest, has_entity): (_, fn(&lists::ListEntry) -> bool) = match purpose {
        LoadFor::Decisions => (header.digest(files), |entry| matches!(entry, lists::ListEntry::Account(_))),
        LoadFor::Audit { digest } => (digest, |_| false),
    };
    let entities = vocabulary
        .entities(edition, &roster, &client_groups, &lists, has_entity)
        .map_err(|problem| BundleError::in_file(ROSTER, problem))?;
    let accounts = AccountIndex::build(edition, files, &rules, &lists, &limits, purpose)?;
    let wallets = Wallets::load(files, &keys, &warnings)?;
    let ceremonies = ceremonies::load(files, &keys, &warnings)?;
    let (payee_names, naming_lists) = lists::load_names(files, &warnings, &roster, rules.list(), &limits)?;
    Ok(Bundle {
        header,
        edition,
        digest,
        files_digest: files_digest(files),
        max_validity_ms,
        ecdsa_engine,
        accounts,
        roster,
        admins,
        lists,
        wallets,
        ceremonies,
        payee_names,
        naming_lists,
        decision_entities: OnceLock::new(),
        client_groups,
        lookalikes: OnceLock::new(),
        assets,
        prices,
        contracts,
        networks,
        risk_providers: providers,
        routes,
        recipients,
        groups,
        console,
        limits,
        rules,
        vocabulary,
        entities,
        warnings: warnings.into_vec(),
    })
}

fn contracts(files: &Files, assets: &Assets, warnings: &Warnings) -> Result<Contracts, BundleError> {
    let abis = abi::load_all(files)?;
    match files.contains_key(CONTRACTS) {
        true => Contracts::load(CONTRACTS, parse::text(files, CONTRACTS)?, &abis, assets, warnings),
        false => Ok(Contracts::default()),
    }
}

fn networks(files: &Files, keys: &KeyNames, assets: &Assets, warnings: &Warnings) -> Result<Networks, BundleError> {
    match files.contains_key(NETWORKS) {
        true => Networks::load(NETWORKS, parse::text(files, NETWORKS)?, keys, assets, warnings),
        false => Ok(Networks::default()),
    }
}

/// Returns the signed header after checking that it agrees with the files. For an unsigned bundle, derives the header
/// from the files.
fn header(
    settings: BundleSettings,
    cluster: &tally_domain::ClusterId,
    signed: Option<Header>,
) -> Result<Header, BundleError> {
    let from_files = Header {
        cluster: cluster.clone(),
        version: settings.version,
        previous: None,
        validity: None,
        time_lock_ms: settings.time_lock_ms,
        limit_decimals: LimitDecimals::new(),
    };
    let Some(signed) = signed else { return Ok(from_files) };
    let differs = |file, what| Err(BundleError::in_file(file, Problem::HeaderDiffers { what }));
    if signed.cluster != from_files.cluster {
        return differs(ROSTER, "cluster");
    }
    if signed.version != from_files.version {
        return differs(BUNDLE, "version");
    }
    if signed.time_lock_ms != from_files.time_lock_ms {
        return differs(BUNDLE, "time lock");
    }
    Ok(signed)
}

fn check_files(files: &Files) -> Result<(), BundleError> {
    if files.len() > FILES_MAX {
        let problem = Problem::TooLarge { what: "the number of files", limit: FILES_MAX };
        return Err(BundleError::in_file("bundle", problem));
    }
    let total = files.values().fold(0usize, |sum, content| sum.saturating_add(content.len()));
    if total > BUNDLE_MAX_BYTES {
        let problem = Problem::TooLarge { what: "the size in bytes", limit: BUNDLE_MAX_BYTES };
        return Err(BundleError::in_file("bundle", problem));
    }
    let fixed =
        [POLICY, ASSETS, ROSTER, BUNDLE, LIMITS, GROUPS, CONTRACTS, NETWORKS, SOURCES, CONSOLE, ROUTES, RECIPIENTS];
    let named = |path: &str| {
        lists::name_from_path(path).or_else(|| case_file_name(path)).or_else(|| abi::name_from_path(path)).is_some()
    };
    let is_known = |path: &str| {
        fixed.contains(&path)
            || [CEREMONIES, PRICES, WALLETS].contains(&path)
            || named(path)
            || tally_routes::is_template_path(path)
    };
    match files.keys().find(|path| !is_known(path)) {
        Some(unknown) if is_stray_file(unknown) => Err(BundleError::in_file(unknown, Problem::StrayFile)),
        Some(unknown) => Err(BundleError::in_file(unknown, Problem::UnknownFile)),
        None => Ok(()),
    }
}

/// Whether this is a stray file from an editor, word processor or file manager: a backup copy, a lock or folder
/// settings.
fn is_stray_file(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let has_prefix = ["._", ".#", ".~", "~$", "#"].iter().any(|begin| name.starts_with(begin));
    let has_suffix = ["~", ".swp", ".swo", ".bak", ".orig", ".tmp"].iter().any(|end| name.ends_with(end));
    has_prefix || has_suffix || matches!(name, ".DS_Store" | "Thumbs.db" | "desktop.ini")
}
