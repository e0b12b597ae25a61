//! Console login sessions. They exist only in memory, and are valid only while their passkey is in the active bundle.

use super::Console;
use super::answer::{Fault, text};
use super::http::Place;
use super::touch::{Touch, trial_key};
use crate::node::{fresh_rng, now};
use aws_lc_rs::hmac;
use rand::Rng as _;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tally_domain::dsse::pae;
use tally_domain::passkey::BadAssertion;
use tally_domain::{Digest, NodeName, PersonName, Reason, UnixMillis};
use tally_policy::{Bundle, Screen, Sight};
use zeroize::Zeroizing;

/// DSSE payload type of a login, whose payload is a challenge from this node. Its signature is valid for no other
/// purpose.
const LOGIN_TYPE: &str = "application/vnd.tally.login.v1+text";

/// A session lasts a working day, and ends after half an hour of inactivity.
pub const SESSION_MS: u64 = 8 * 60 * 60 * 1_000;
const IDLE_MS: u64 = 30 * 60 * 1_000;

/// How long a challenge may be answered: time to fetch a key from a drawer.
const CHALLENGE_MS: u64 = 5 * 60 * 1_000;

/// Maximum sessions per user. A further login ends the oldest.
const SESSIONS_MAX: usize = 8;

/// Maximum logins per user within a challenge's lifetime. Each one is kept in memory.
const LOGINS_MAX: usize = 64;

/// The sessions of a node.
pub struct Sessions {
    /// Authenticates the challenges issued since this start, so that anonymous visitors create no server-side state.
    key: hmac::Key,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Open sessions, keyed by the hash of the session token.
    open: HashMap<Digest, Session>,
    /// Used challenges, each with its user and issue time.
    answered: HashMap<String, (PersonName, UnixMillis)>,
}

struct Session {
    person: PersonName,
    passkey: Digest,
    began: UnixMillis,
    active: UnixMillis,
}

/// A logged-in console user, with the bundle that was active when the call arrived.
pub struct Visitor {
    /// The user's name.
    pub person: PersonName,
    /// The user's read permissions.
    pub sight: Sight,
    /// The bundle.
    pub bundle: Arc<Bundle>,
    session: Digest,
    passkey: Digest,
}

/// A log-in.
#[derive(Deserialize)]
pub struct Login {
    challenge: String,
    touch: Touch,
}

impl Visitor {
    /// Fails if the user may not open this screen.
    pub fn opens(&self, screen: Screen) -> Result<(), Fault> {
        if self.sight.opens(screen) { Ok(()) } else { Err(Reason::Acl.into()) }
    }
}

fn random() -> Zeroizing<[u8; 32]> {
    let mut bytes = Zeroizing::new([0; 32]);
    fresh_rng().fill_bytes(bytes.as_mut_slice());
    bytes
}

impl Session {
    fn is_live(&self, at: UnixMillis) -> bool {
        at < self.began.plus(SESSION_MS) && at < self.active.plus(IDLE_MS)
    }
}

impl Sessions {
    pub fn new() -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, random().as_slice()), state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn challenge(&self, at: UnixMillis) -> String {
        let body = format!("{}.{}", at.0, text(random().as_slice()));
        format!("{body}.{}", hex::encode(hmac::sign(&self.key, body.as_bytes())))
    }

    /// Returns a challenge's issue time, if this node issued it since it started.
    fn made(&self, challenge: &str) -> Option<UnixMillis> {
        let (body, mark) = challenge.rsplit_once('.')?;
        let mark = hex::decode(mark).ok().filter(|bytes| hex::encode(bytes) == mark)?;
        hmac::verify(&self.key, body.as_bytes(), &mark).ok()?;
        body.split('.').next()?.parse().ok().map(UnixMillis)
    }

    /// Logs in the holder of a passkey at this node's own console. Returns the session token.
    pub fn begin(
        &self,
        bundle: &Bundle,
        node: &NodeName,
        login: Login,
        at: UnixMillis,
    ) -> Result<Zeroizing<String>, Fault> {
        let made = self.made(&login.challenge).filter(|made| at < made.plus(CHALLENGE_MS)).ok_or(Reason::Expired)?;
        let enrolled = login.touch.passkey(bundle)?;
        let assertion = login.touch.assertions(enrolled).pop().ok_or(Fault::Passkey(BadAssertion::Form))?;
        let signed = Digest::of(&pae(LOGIN_TYPE, login.challenge.as_bytes()));
        if enrolled.passkey.check(signed.as_bytes(), &assertion).map_err(Fault::Passkey)? != node {
            return Err(Fault::Passkey(BadAssertion::Origin));
        }
        let (person, mut state) = (enrolled.person.clone(), self.state());
        state.answered.retain(|_, (_, made)| at < made.plus(CHALLENGE_MS));
        if state.answered.values().filter(|(by, _)| *by == person).count() >= LOGINS_MAX {
            return Err(Reason::Overloaded.into());
        }
        if state.answered.insert(login.challenge, (person.clone(), made)).is_some() {
            return Err(Reason::Expired.into());
        }
        state.open.retain(|_, session| session.is_live(at));
        let mut own: Vec<_> =
            state.open.iter().filter(|(_, s)| s.person == person).map(|(id, s)| (s.began, *id)).collect();
        own.sort_unstable();
        own.iter().rev().skip(SESSIONS_MAX - 1).for_each(|(_, id)| drop(state.open.remove(id)));
        let token = Zeroizing::new(text(random().as_slice()));
        tracing::info!(%person, "a user logged in to the console");
        let session = Session { person, passkey: enrolled.passkey.key.fingerprint(), began: at, active: at };
        state.open.insert(Digest::of(token.as_bytes()), session);
        Ok(token)
    }

    /// Returns the user of a session token, if the session is live and its passkey is still in the bundle.
    pub fn visitor(&self, token: &str, bundle: Arc<Bundle>, at: UnixMillis, is_active: bool) -> Option<Visitor> {
        let (id, mut state) = (Digest::of(token.as_bytes()), self.state());
        let session = state.open.get_mut(&id).filter(|session| session.is_live(at))?;
        let mut own = bundle.console()?.passkeys.iter().filter(|enrolled| enrolled.person == session.person);
        own.find(|enrolled| enrolled.passkey.key.fingerprint() == session.passkey)?;
        session.active = if is_active { at } else { session.active };
        let (person, passkey) = (session.person.clone(), session.passkey);
        Some(Visitor { sight: bundle.sight(&person), person, bundle, session: id, passkey })
    }

    /// Logs out.
    pub fn end(&self, visitor: &Visitor) {
        self.state().open.remove(&visitor.session);
    }
}

/// The console's initial data. An anonymous visitor learns the node's name, but no user names except those with trial
/// keys.
pub fn hello(console: &Console, place: &Place, visitor: Option<&Visitor>) -> Value {
    let (node, bundle) = (&console.node, console.node.bundle());
    let passkeys = || bundle.console().into_iter().flat_map(|console| &console.passkeys);
    let on_trial = || passkeys().filter(|enrolled| trial_key(node, enrolled).is_some());
    let me = visitor.map(|Visitor { person, sight, passkey, .. }| {
        let own = passkeys().filter(|enrolled| enrolled.person == *person);
        let clients = sight.clients.iter().filter_map(|id| bundle.roster().client(id));
        let party = bundle.console().map(|console| &console.party);
        json!({
            "person": person,
            "passkeys": own.map(|one| json!({ "id": text(&one.passkey.id), "admin": one.admin })).collect::<Vec<_>>(),
            "trial": on_trial().any(|enrolled| enrolled.passkey.key.fingerprint() == *passkey),
            "clients": clients.map(|client| json!({ "id": client.id, "tenant": client.tenant })).collect::<Vec<_>>(),
            "admin": sight.admin, "rules": sight.opens(Screen::Rules), "nodes": sight.opens(Screen::Nodes),
            "pages": party.map(|party| &party.pages), "pages_needed": party.map(|party| party.pages_needed),
        })
    });
    json!({
        "cluster": node.boot.cluster, "node": node.name(), "rp_id": place.rp_id, "time": now().0,
        "challenge": console.sessions.challenge(now()), "trial": on_trial().map(|enrolled| &enrolled.person).collect::<Vec<_>>(),
        "me": me,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_expires_after_30_idle_minutes_or_8_hours_in_total() {
        let minutes = |n: u64| UnixMillis(n * 60_000);
        let session = |active| Session {
            person: "alice".parse().unwrap(),
            passkey: Digest([0; 32]),
            began: minutes(0),
            active: minutes(active),
        };
        assert!(session(0).is_live(minutes(29)) && !session(0).is_live(minutes(30)));
        assert!(session(470).is_live(minutes(479)) && !session(470).is_live(minutes(480)));
    }

    #[test]
    fn only_own_challenges_in_canonical_form_are_accepted() {
        let (sessions, at) = (Sessions::new(), UnixMillis(7));
        let challenge = sessions.challenge(at);
        assert_eq!(sessions.made(&challenge), Some(at));
        let (body, mark) = challenge.rsplit_once('.').unwrap();
        for other in [format!("9{challenge}"), format!("{body}.{}", mark.to_uppercase()), Sessions::new().challenge(at)]
        {
            assert_eq!(sessions.made(&other), None);
        }
    }
}
