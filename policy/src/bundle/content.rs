//! Loads a bundle from its files.

use super::console::{Console, Holders};
use super::doubts::Doubts;
use super::header::{Header, Stated};
use super::keys::KeyNames;
use super::limits::{self, Limit};
use super::{ASSETS, BUNDLE, BUNDLE_MAX_BYTES, Bundle, CONTRACTS, FILES_MAX, Files, GROUPS, LIMITS, POLICY, ROSTER};
use super::{CONSOLE, NETWORKS, Networks, SOURCES, Sources, sources};
use super::{abi, assets::Assets, contracts::Contracts, groups::Groups, lists, reading, roster};
use crate::accounts::Accounts;
use crate::cases;
use crate::error::{BundleError, Problem};
use crate::rules::{Known, Rules};
use crate::vocabulary::Vocabulary;

/// Loads the files under the header that admins signed, or under none.
pub(super) fn load(files: &Files, signed: Option<Header>) -> Result<Bundle, BundleError> {
    check_files(files)?;
    let stated = Stated::load(reading::text(files, BUNDLE)?)?;
    let edition = stated.edition;
    let doubts = Doubts::new(edition);
    let (lists, names) = lists::load_all(files, &doubts)?;
    let assets = Assets::load(ASSETS, reading::text(files, ASSETS)?, &doubts)?;
    let abis = abi::load_all(files)?;
    let contracts = match files.contains_key(CONTRACTS) {
        true => Contracts::load(CONTRACTS, reading::text(files, CONTRACTS)?, &abis, &assets, &doubts)?,
        false => Contracts::default(),
    };
    let roster::Loaded { mut roster, groups: client_groups, mut admins, keys } =
        roster::load(ROSTER, reading::text(files, ROSTER)?)?;
    let header = header(stated, &roster.cluster, signed)?;
    let sources = match files.contains_key(SOURCES) {
        true => sources::load(SOURCES, reading::text(files, SOURCES)?, &keys, &doubts)?,
        false => Sources::new(),
    };
    let mut groups = match files.contains_key(GROUPS) {
        true => Groups::load(GROUPS, reading::text(files, GROUPS)?, &roster, keys.clone(), edition)?,
        false => Groups::default(),
    };
    let holders = Holders { roster: &mut roster, groups: &mut groups, admins: &mut admins, taken: keys };
    let console = files.contains_key(CONSOLE).then(|| Console::load(reading::text(files, CONSOLE)?, holders, &doubts));
    let console = console.transpose()?;
    admins.check_keys().and(groups.check_keys())?;
    let vocabulary = Vocabulary::new(&contracts, &sources).map_err(|p| BundleError::whole(CONTRACTS, p))?;
    let limits: Vec<Limit> = match files.contains_key(LIMITS) {
        true => {
            let known = limits::Known {
                roster: &roster,
                lists: &lists,
                assets: &assets,
                vocabulary: &vocabulary,
                doubts: &doubts,
            };
            limits::load(LIMITS, reading::text(files, LIMITS)?, &known)?
        }
        false => Vec::new(),
    };
    let policy = reading::text(files, POLICY)?;
    let known = Known {
        roster: &roster,
        groups: &client_groups,
        lists: &lists,
        assets: &assets,
        contracts: &contracts,
        sources: &sources,
        approvers: &groups,
        keys: KeyNames::default().with(limits.iter().filter_map(|limit| limit.scope.key.as_deref())),
        doubts: &doubts,
    };
    let rules = Rules::load(POLICY, policy, &vocabulary.schema, &known)?;
    let keys = known.keys.with(rules.keys());
    if files.contains_key(LIMITS) {
        limits::check_keys(LIMITS, reading::text(files, LIMITS)?, &keys, &rules, &doubts)?;
    }
    let networks = match files.contains_key(NETWORKS) {
        true => Networks::load(NETWORKS, reading::text(files, NETWORKS)?, &keys, &assets, &doubts)?,
        false => Networks::default(),
    };
    let entities = vocabulary
        .entities(edition, &roster, &client_groups, &lists)
        .map_err(|problem| BundleError::whole(ROSTER, problem))?;
    let digest = header.digest(files);
    Ok(Bundle {
        header,
        edition,
        digest,
        accounts: Accounts::of(edition, files, &rules, &lists, &limits)?,
        roster,
        admins,
        lists,
        names,
        assets,
        contracts,
        networks,
        sources,
        groups,
        console,
        limits,
        rules,
        vocabulary,
        entities,
        doubts: doubts.into_found(),
    })
}

/// Returns the signed header after checking that it agrees with the files. For an unsigned bundle, derives the header
/// from the files.
fn header(stated: Stated, cluster: &tally_domain::ClusterId, signed: Option<Header>) -> Result<Header, BundleError> {
    let own = Header {
        cluster: cluster.clone(),
        version: stated.version,
        previous: None,
        validity: None,
        loosening_delay_ms: stated.loosening_delay_ms,
    };
    let Some(signed) = signed else { return Ok(own) };
    let differs = |file, what| Err(BundleError::whole(file, Problem::HeaderDiffers { what }));
    if signed.cluster != own.cluster {
        return differs(ROSTER, "cluster");
    }
    if signed.version != own.version {
        return differs(BUNDLE, "version");
    }
    if signed.loosening_delay_ms != own.loosening_delay_ms {
        return differs(BUNDLE, "time lock");
    }
    Ok(signed)
}

fn check_files(files: &Files) -> Result<(), BundleError> {
    if files.len() > FILES_MAX {
        let problem = Problem::TooLarge { what: "the number of files", limit: FILES_MAX };
        return Err(BundleError::whole("bundle", problem));
    }
    let total = files.values().fold(0usize, |sum, content| sum.saturating_add(content.len()));
    if total > BUNDLE_MAX_BYTES {
        let problem = Problem::TooLarge { what: "the size in bytes", limit: BUNDLE_MAX_BYTES };
        return Err(BundleError::whole("bundle", problem));
    }
    let fixed = [POLICY, ASSETS, ROSTER, BUNDLE, LIMITS, GROUPS, CONTRACTS, NETWORKS, SOURCES, CONSOLE];
    let named =
        |path: &str| lists::name_of(path).or_else(|| cases::name_of(path)).or_else(|| abi::name_of(path)).is_some();
    let known = |path: &str| fixed.contains(&path) || named(path);
    match files.keys().find(|path| !known(path)) {
        Some(unknown) if is_leftover(unknown) => Err(BundleError::whole(unknown, Problem::Leftover)),
        Some(unknown) => Err(BundleError::whole(unknown, Problem::UnknownFile)),
        None => Ok(()),
    }
}

/// Whether this is a stray file from an editor, word processor or file manager: a backup copy, a lock or folder
/// settings.
fn is_leftover(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let begins = ["._", ".#", ".~", "~$", "#"].iter().any(|begin| name.starts_with(begin));
    let ends = ["~", ".swp", ".swo", ".bak", ".orig", ".tmp"].iter().any(|end| name.ends_with(end));
    begins || ends || matches!(name, ".DS_Store" | "Thumbs.db" | "desktop.ini")
}
