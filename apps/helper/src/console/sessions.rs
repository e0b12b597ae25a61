//! Console login sessions. They exist only in memory, and are valid only while their passkey is in the active bundle.

use super::Console;
use super::http::Site;
use super::response::{ApiError, ApiResult, to_base64};
use super::webauthn::{PasskeyResponse, passkeys, trial_key};
use crate::clock::now;
use aws_lc_rs::hmac;
use parking_lot::{Mutex, MutexGuard};
use rand::Rng as _;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tally_channel::console::GetActiveBundle;
use tally_domain::dsse::pae;
use tally_domain::health::{Finding, bundle_expiry};
use tally_domain::passkey::BadAssertion;
use tally_domain::{ApproverName, ClientId, ClusterId, Digest, NodeName, Reason, Tenant, UnixMillis};
use tally_policy::{Bundle, EnrolledPasskey, Screen, UserAccess};
use zeroize::Zeroizing;

/// DSSE payload type of a login, whose payload is a challenge from this node. Its signature is valid for no other
/// purpose.
const LOGIN_TYPE: &str = "application/vnd.tally.login.v1+text";

/// A session lasts a working day, and ends after half an hour of inactivity.
pub const SESSION_MS: u64 = 8 * 60 * 60 * 1_000;
const IDLE_MS: u64 = 30 * 60 * 1_000;

/// How long a challenge may be answered: long enough for the user to fetch a hardware security key.
const CHALLENGE_MS: u64 = 5 * 60 * 1_000;

/// Maximum sessions per user. A further login ends the oldest.
const SESSIONS_MAX: usize = 8;

/// Maximum logins per user within a challenge's lifetime. Each one is kept in memory.
const LOGINS_MAX: usize = 64;

pub struct Sessions {
    /// Authenticates the challenges issued since this start, so that anonymous visitors create no server-side state.
    key: hmac::Key,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Open sessions, keyed by the hash of the session token.
    by_token_hash: HashMap<Digest, Session>,
    /// Used challenges, each with its user and issue time.
    used_challenges: HashMap<String, (ApproverName, UnixMillis)>,
}

struct Session {
    user_name: ApproverName,
    passkey: Digest,
    started_at: UnixMillis,
    last_active: UnixMillis,
}

/// A logged-in console user, with the bundle that was active when the call arrived.
#[derive(Clone)]
pub struct ConsoleUser {
    pub user_name: ApproverName,
    /// The user's read permissions.
    pub access: UserAccess,
    pub bundle: Arc<Bundle>,
    session: Digest,
    passkey: Digest,
}

/// A login attempt: a challenge from this node, and the passkey's assertion over it (`touch`).
#[derive(Deserialize)]
pub struct Login {
    challenge: String,
    touch: PasskeyResponse,
}

impl ConsoleUser {
    /// The prices of the assets that a response shows. The others may belong to another tenant.
    pub fn prices(&self, is_shown: impl Fn(&str) -> bool) -> Option<tally_search_index::PriceList> {
        let mut prices = tally_search_index::PriceList::from(self.bundle.prices()?);
        prices.listed.retain(|asset, _| is_shown(asset));
        Some(prices)
    }

    /// Fails if the user may not open this screen.
    pub fn check_access(&self, screen: Screen) -> Result<(), ApiError> {
        if self.access.can_open(screen) { Ok(()) } else { Err(Reason::Acl.into()) }
    }
}

fn random() -> Zeroizing<[u8; 32]> {
    let mut bytes = Zeroizing::new([0; 32]);
    UnwrapErr(SysRng).fill_bytes(bytes.as_mut_slice());
    bytes
}

impl Session {
    fn is_live(&self, at: UnixMillis) -> bool {
        at < self.started_at.plus(SESSION_MS) && at < self.last_active.plus(IDLE_MS)
    }
}

impl Sessions {
    pub fn new() -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, random().as_slice()), state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn challenge(&self, at: UnixMillis) -> String {
        let body = format!("{}.{}", at.0, to_base64(random().as_slice()));
        format!("{body}.{}", hex::encode(hmac::sign(&self.key, body.as_bytes())))
    }

    /// Returns a challenge's issue time, if this node issued it since it started.
    fn issued_at(&self, challenge: &str) -> Option<UnixMillis> {
        let (body, mac) = challenge.rsplit_once('.')?;
        let mac = hex::decode(mac).ok().filter(|bytes| hex::encode(bytes) == mac)?;
        hmac::verify(&self.key, body.as_bytes(), &mac).ok()?;
        body.split('.').next()?.parse().ok().map(UnixMillis)
    }

    /// Logs in the holder of a passkey at this node's own console. Returns the session token.
    pub fn log_in(
        &self,
        bundle: &Bundle,
        node: &NodeName,
        login: Login,
        at: UnixMillis,
    ) -> Result<Zeroizing<String>, ApiError> {
        let issued_at = self
            .issued_at(&login.challenge)
            .filter(|issued_at| at < issued_at.plus(CHALLENGE_MS))
            .ok_or(Reason::Expired)?;
        let enrolled = login.touch.passkey(bundle)?;
        let assertion = login.touch.assertions(enrolled).pop().ok_or(ApiError::Passkey(BadAssertion::Form))?;
        let signed = Digest::of(&pae(LOGIN_TYPE, login.challenge.as_bytes()));
        if enrolled.passkey.check(signed.as_bytes(), &assertion).map_err(ApiError::Passkey)? != node {
            return Err(ApiError::Passkey(BadAssertion::Origin));
        }
        let user_name = enrolled.user.clone();
        let mut state = self.state();
        state.used_challenges.retain(|_, (_, issued_at)| at < issued_at.plus(CHALLENGE_MS));
        if state.used_challenges.values().filter(|(used_by, _)| *used_by == user_name).count() >= LOGINS_MAX {
            return Err(Reason::Overloaded.into());
        }
        if state.used_challenges.insert(login.challenge, (user_name.clone(), issued_at)).is_some() {
            return Err(Reason::Expired.into());
        }
        state.by_token_hash.retain(|_, session| session.is_live(at));
        let mut user_sessions: Vec<_> = state
            .by_token_hash
            .iter()
            .filter(|(_, s)| s.user_name == user_name)
            .map(|(id, s)| (s.started_at, *id))
            .collect();
        user_sessions.sort_unstable();
        user_sessions.iter().rev().skip(SESSIONS_MAX - 1).for_each(|(_, id)| drop(state.by_token_hash.remove(id)));
        let token = Zeroizing::new(to_base64(random().as_slice()));
        tracing::info!(person = %user_name, "a user logged in to the console");
        let session =
            Session { user_name, passkey: enrolled.passkey.key.fingerprint(), started_at: at, last_active: at };
        state.by_token_hash.insert(Digest::of(token.as_bytes()), session);
        Ok(token)
    }

    /// Returns the user of a session token, if the session is live and its passkey is still in the bundle.
    pub fn user(&self, token: &str, bundle: Arc<Bundle>, at: UnixMillis, is_active: bool) -> Option<ConsoleUser> {
        let id = Digest::of(token.as_bytes());
        let mut state = self.state();
        let session = state.by_token_hash.get_mut(&id).filter(|session| session.is_live(at))?;
        let mut user_passkeys = bundle.console()?.passkeys.iter().filter(|enrolled| enrolled.user == session.user_name);
        user_passkeys.find(|enrolled| enrolled.passkey.key.fingerprint() == session.passkey)?;
        session.last_active = if is_active { at } else { session.last_active };
        let user_name = session.user_name.clone();
        let passkey = session.passkey;
        Some(ConsoleUser { access: bundle.user_access(&user_name), user_name, bundle, session: id, passkey })
    }

    pub fn log_out(&self, user: &ConsoleUser) {
        self.state().by_token_hash.remove(&user.session);
    }
}

/// The console's initial data. An anonymous visitor learns the node's name, but no user names except those with trial
/// keys, which are passkeys that a development node simulates.
#[derive(Serialize)]
pub struct Hello<'a> {
    cluster: &'a ClusterId,
    node: &'a NodeName,
    rp_id: &'a str,
    time: u64,
    challenge: String,
    trial: Vec<&'a ApproverName>,
    me: Option<Me<'a>>,
    expiry: Option<Finding>,
    renews_at: Option<u64>,
}

#[derive(Serialize)]
struct Me<'a> {
    person: &'a ApproverName,
    passkeys: Vec<OwnPasskey>,
    trial: bool,
    clients: Vec<OperatedClient<'a>>,
    admin: bool,
    rules: bool,
    nodes: bool,
    pages: Option<&'a BTreeMap<NodeName, String>>,
    pages_needed: Option<usize>,
}

#[derive(Serialize)]
struct OwnPasskey {
    id: String,
    admin: bool,
}

#[derive(Serialize)]
struct OperatedClient<'a> {
    id: &'a ClientId,
    tenant: &'a Tenant,
}

pub async fn hello<'a>(console: &'a Console, site: &'a Site, user: Option<&'a ConsoleUser>) -> ApiResult<Hello<'a>> {
    let renews_at = if user.is_some() { console.node.call(GetActiveBundle).await?.renews_at_ms } else { None };
    let simulated: Vec<_> = passkeys(&site.bundle).filter(|enrolled| trial_key(console, enrolled).is_some()).collect();
    let validity = user.and(site.bundle.header().validity);
    Ok(Hello {
        cluster: &site.bundle.header().cluster,
        node: &console.name,
        rp_id: &site.rp_id,
        time: now().0,
        challenge: console.sessions.challenge(now()),
        trial: simulated.iter().map(|enrolled| &enrolled.user).collect(),
        me: user.map(|user| me(user, &simulated)),
        expiry: validity.and_then(|valid| bundle_expiry(valid.not_after, now(), renews_at.map(UnixMillis))),
        renews_at,
    })
}

fn me<'a>(user: &'a ConsoleUser, simulated: &[&EnrolledPasskey]) -> Me<'a> {
    let ConsoleUser { user_name, access, bundle, passkey, .. } = user;
    let own = passkeys(bundle).filter(|enrolled| enrolled.user == *user_name);
    let clients = access.clients.iter().filter_map(|id| bundle.roster().client(id));
    let party = bundle.console().map(|console| &console.relying_party);
    Me {
        person: user_name,
        passkeys: own.map(|one| OwnPasskey { id: to_base64(&one.passkey.id), admin: one.admin }).collect(),
        trial: simulated.iter().any(|enrolled| enrolled.passkey.key.fingerprint() == *passkey),
        clients: clients.map(|client| OperatedClient { id: &client.id, tenant: &client.tenant }).collect(),
        admin: access.admin,
        rules: access.can_open(Screen::Rules),
        nodes: access.can_open(Screen::Nodes),
        pages: party.map(|party| &party.consoles),
        pages_needed: party.map(|party| party.consoles_needed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_expires_after_30_idle_minutes_or_8_hours_in_total() {
        let minutes = |n: u64| UnixMillis(n * 60_000);
        let session = |active| Session {
            user_name: "alice".parse().unwrap(),
            passkey: Digest([0; 32]),
            started_at: minutes(0),
            last_active: minutes(active),
        };
        assert!(session(0).is_live(minutes(29)) && !session(0).is_live(minutes(30)));
        assert!(session(470).is_live(minutes(479)) && !session(470).is_live(minutes(480)));
    }

    #[test]
    fn only_own_challenges_in_canonical_form_are_accepted() {
        let sessions = Sessions::new();
        let at = UnixMillis(7);
        let challenge = sessions.challenge(at);
        assert_eq!(sessions.issued_at(&challenge), Some(at));
        let (body, mac) = challenge.rsplit_once('.').unwrap();
        for other in [format!("9{challenge}"), format!("{body}.{}", mac.to_uppercase()), Sessions::new().challenge(at)]
        {
            assert_eq!(sessions.issued_at(&other), None);
        }
    }
}
