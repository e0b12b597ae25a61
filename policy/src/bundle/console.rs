//! `console.toml`: each node's console URL, the users' passkeys, and who can see what (docs/operate/console.md).
//!
//! In that file, `[pages]` maps node names to console URLs. `pages_needed` is the number of different nodes' consoles
//! at which a user must sign with a passkey for the signature to count.

mod views;

pub use views::{Screen, UserAccess, View};

use super::groups::Groups;
use super::parse::{self, Source};
use super::warnings::Warnings;
use super::{Admins, Bundle, CONSOLE};
use crate::error::{BundleError, Problem};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tally_domain::passkey::{AssertionRules, CONSOLES_NEEDED_MAX, CredentialKey, Passkey, RelyingParty, mnemonic};
use tally_domain::roster::Roster;
use tally_domain::{ApproverName, Edition, EditionRule, NodeName};
use toml::Spanned;

/// The maximum number of passkeys per user: enough for a phone, a laptop, a spare key in a safe, and their
/// replacements.
const PASSKEYS_MAX: usize = 8;

/// Longest id of a credential (WebAuthn level 3, section 7.1), and longest label.
const ID_MAX_BYTES: usize = 1_023;
const LABEL_MAX_CHARS: usize = 64;

const CONSOLE_URL_FORM: &str = "https://, a lower-case host name at or below `rp_id`, a port unless it is 443, and \
     no `/` at the end; http:// is for localhost only";
const PASSKEY_FIELD_FORM: &str = "copy it unchanged from the console's passkey enrolment page";

/// The contents of `console.toml`.
#[derive(Debug, Clone)]
pub struct Console {
    /// The cluster's WebAuthn relying party, with the console URLs of the nodes in the roster.
    pub relying_party: Arc<RelyingParty>,
    /// The enrolled passkeys, in file order.
    pub passkeys: Vec<EnrolledPasskey>,
    /// The view rules, in file order.
    pub views: Vec<View>,
    /// All console URLs in the file. A membership change alters nothing else in the bundle, so a URL may outlast its
    /// node.
    pub(crate) declared_urls: BTreeMap<NodeName, String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnrolledPasskey {
    /// The holder, who is listed in `groups.toml`.
    pub user: ApproverName,
    /// Whether the passkey may also sign bundles, for the admin whose name equals `user`.
    pub admin: bool,
    /// A human-readable name for the device.
    pub label: String,
    pub passkey: Passkey,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct ConsoleToml {
    rp_id: Spanned<String>,
    #[serde(alias = "consoles_needed")]
    pages_needed: Option<Spanned<usize>>,
    #[serde(alias = "urls")]
    pages: BTreeMap<Spanned<String>, Spanned<String>>,
    #[serde(default)]
    passkey: Vec<PasskeyToml>,
    #[serde(default)]
    view: Vec<views::ViewToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct PasskeyToml {
    #[serde(alias = "approver")]
    person: Spanned<String>,
    #[serde(default)]
    admin: bool,
    label: Spanned<String>,
    synced: Spanned<bool>,
    id: Spanned<String>,
    key: Spanned<String>,
}

/// The parts of the bundle that passkeys are attached to.
pub(super) struct PasskeyHolders<'a> {
    pub(super) roster: &'a mut Roster,
    pub(super) groups: &'a mut Groups,
    pub(super) admins: &'a mut Admins,
    /// The public keys of the roster.
    pub(super) used_keys: BTreeSet<String>,
}

impl Console {
    /// Reads the file, and attaches the passkeys to users, admins and the clients that they operate.
    pub(super) fn load(text: &str, mut holders: PasskeyHolders<'_>, warnings: &Warnings) -> Result<Self, BundleError> {
        if warnings.edition().lacks(EditionRule::Passkeys) {
            return Err(BundleError::in_file(CONSOLE, Problem::NeedsEditionTwo { what: "this file" }));
        }
        let rows = parse::toml::<ConsoleToml>(CONSOLE, text)?;
        let source = Source { file: CONSOLE, text };
        let id = source.value(&rows.rp_id, "rp_id", "a domain in lower case, such as tally.example", domain)?;
        let declared_urls = pages(&source, &rows, &id, holders.roster, warnings)?;
        let pages_needed = rows.pages_needed.as_ref().map_or(1, |needed| *needed.get_ref());
        if let Some(given) = &rows.pages_needed
            && !(1..=CONSOLES_NEEDED_MAX.min(declared_urls.len())).contains(&pages_needed)
        {
            let want = "1 to 3, and at most the number of console URLs";
            return Err(
                source.error(given, Problem::Value { what: "pages_needed", given: pages_needed.to_string(), want })
            );
        }
        let mut pages = declared_urls.clone();
        pages.retain(|node, _| holders.roster.node(node).is_some());
        let party = Arc::new(RelyingParty { id, consoles: pages, consoles_needed: pages_needed });
        let views = rows.view.iter().map(|row| View::load(&source, row, holders.groups)).collect::<Result<_, _>>()?;
        holders
            .used_keys
            .extend(holders.groups.approvers().flat_map(|(_, person)| &person.keys).map(ToString::to_string));
        let passkeys = rows.passkey.iter().map(|row| holders.enrol(&source, row, &party, warnings.edition()));
        let passkeys = passkeys.collect::<Result<_, _>>()?;
        Ok(Self { relying_party: party, passkeys, views, declared_urls })
    }
}

impl PasskeyHolders<'_> {
    fn enrol(
        &mut self,
        source: &Source<'_>,
        row: &PasskeyToml,
        party: &Arc<RelyingParty>,
        edition: Edition,
    ) -> Result<EnrolledPasskey, BundleError> {
        let name = row.person.get_ref();
        let unknown = |what, known| source.error(&row.person, Problem::UnknownName { what, name: name.clone(), known });
        let approver = ApproverName::parse(name).ok().filter(|approver| self.groups.approver(approver).is_some());
        let approver = approver.ok_or_else(|| {
            unknown("approver", "approvers are defined in groups.toml; an entry may have `keys = []`")
        })?;
        let bytes = |text: &str| URL_SAFE_NO_PAD.decode(text).ok();
        let id = |text: &str| bytes(text).filter(|id| (1..=ID_MAX_BYTES).contains(&id.len()));
        let passkey = Passkey {
            id: source.value(&row.id, "passkey ID", PASSKEY_FIELD_FORM, id)?,
            key: source.value(&row.key, "passkey public key", PASSKEY_FIELD_FORM, |text| {
                CredentialKey::from_spki(&bytes(text)?)
            })?,
            synced: *row.synced.get_ref(),
            relying_party: party.clone(),
            rules: AssertionRules::new(edition, self.groups.device_bound_group(&approver).is_some()),
        };
        let label = source.value(&row.label, "label", "one line of at most 64 characters", label)?;
        let key = passkey.key.as_file_key().map_or_else(|| passkey.to_string(), ToString::to_string);
        for (what, at, value) in [("public key", &row.key, key), ("passkey ID", &row.id, row.id.get_ref().clone())] {
            if !self.used_keys.insert(value.clone()) {
                return Err(source.error(at, Problem::Duplicate { what, value }));
            }
        }
        if let Some(group) = self.groups.device_bound_group(&approver).filter(|_| passkey.synced) {
            return Err(source.error(&row.synced, Problem::SyncedPasskey { person: name.clone(), group: group.into() }));
        }
        if row.admin && !self.admins.enrol(name, &passkey) {
            return Err(unknown("admin", "admins are defined in roster.toml; an entry may have `keys = []`"));
        }
        if self.groups.enrol(&approver, &passkey) > PASSKEYS_MAX {
            let problem = Problem::TooLarge { what: "the number of a user's passkeys", limit: PASSKEYS_MAX };
            return Err(source.error(&row.person, problem));
        }
        let operates =
            |client: &_| self.groups.approver(&approver).is_some_and(|approver| approver.clients.contains(client));
        let clients = self.roster.clients.iter_mut().filter(|client| operates(&client.id));
        clients.for_each(|client| client.operators.push(passkey.clone()));
        Ok(EnrolledPasskey { user: approver, admin: row.admin, label, passkey })
    }
}

fn pages(
    source: &Source<'_>,
    rows: &ConsoleToml,
    rp_id: &str,
    roster: &Roster,
    warnings: &Warnings,
) -> Result<BTreeMap<NodeName, String>, BundleError> {
    let mut pages = BTreeMap::new();
    for (name, given) in &rows.pages {
        let node = source.value(name, "node name", parse::NAME_FORM, |name| NodeName::parse(name).ok())?;
        if roster.node(&node).is_none() {
            warnings.warn(source.error(name, Problem::UnknownConsoleNode { name: node.to_string() }));
        }
        let url = source
            .value(given, "console URL", CONSOLE_URL_FORM, |url| is_origin(url, rp_id).then(|| url.to_owned()))?;
        if pages.values().any(|other| *other == url) {
            return Err(source.error(given, Problem::Duplicate { what: "console URL", value: url }));
        }
        pages.insert(node, url);
    }
    Ok(pages)
}

/// Validates a lower-case DNS name. WebAuthn does not accept an IP address as a relying party ID.
fn domain(text: &str) -> Option<String> {
    let is_label = |label: &str| {
        let plain = label.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
        plain && (1..=63).contains(&label.len())
    };
    let has_alphabetic_tld =
        text.rsplit('.').next().is_some_and(|last| last.starts_with(|c: char| c.is_ascii_lowercase()));
    (has_alphabetic_tld && text.len() <= 253 && text.split('.').all(is_label)).then(|| text.to_owned())
}

/// Whether a text is an origin exactly as browsers write it (RFC 6454, section 6.2), and may use passkeys of `rp_id`.
fn is_origin(text: &str, rp_id: &str) -> bool {
    let Some((scheme, authority)) = text.split_once("://") else { return false };
    let (host, port) = authority.split_once(':').map_or((authority, None), |(host, port)| (host, Some(port)));
    let is_within = |parent: &str| host.strip_suffix(parent).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    let default_port = match scheme {
        "https" => 443,
        "http" if is_within("localhost") => 80,
        _ => return false,
    };
    let is_port = |port: &str| port.parse::<u16>().is_ok_and(|n| n != 0 && n != default_port && n.to_string() == port);
    domain(host).is_some() && is_within(rp_id) && port.is_none_or(is_port)
}

fn label(text: &str) -> Option<String> {
    let is_plain = !text.chars().any(|c| c.is_control() || parse::is_invisible(c));
    (is_plain && text.chars().count() <= LABEL_MAX_CHARS).then(|| text.to_owned())
}

impl EnrolledPasskey {
    /// The key's six-word fingerprint. The holder sees it at enrolment and reports it to the admins.
    pub fn fingerprint_words(&self) -> String {
        mnemonic(&self.passkey.key.fingerprint())
    }

    /// Formats the passkey as a `[[passkey]]` entry for `console.toml`.
    pub fn entry(&self) -> String {
        let Self { user: person, admin, label, passkey } = self;
        format!(
            "[[passkey]]\nperson = \"{person}\"\n{}label = {}\nsynced = {}\nid = \"{}\"\nkey = \"{}\"\n",
            if *admin { "admin = true\n" } else { "" },
            toml::Value::from(label.as_str()),
            passkey.synced,
            URL_SAFE_NO_PAD.encode(&passkey.id),
            URL_SAFE_NO_PAD.encode(passkey.key.spki()),
        )
    }
}

impl Bundle {
    /// The contents of `console.toml`, if the bundle has one.
    pub fn console(&self) -> Option<&Console> {
        self.console.as_ref()
    }
}
