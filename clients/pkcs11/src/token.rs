//! The token's sessions and their operations. No lock is held during a call to the agent, so a signature that waits
//! for approval does not block the host's other threads.

use crate::agent::Agent;
use crate::failure::{Failure, Result};
use crate::info::SLOT;
use crate::mechanism::Operation;
use crate::objects::{Object, Objects};
use cryptoki_sys::*;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Far more than a host has threads. It stops a host that never closes its sessions.
pub const SESSIONS_MAX: usize = 10_000;
/// A tool searches many times to find one key, and must not wait for an unreachable node each time.
const RETRY_AFTER: Duration = Duration::from_secs(30);

pub struct Token {
    agent: Agent,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    sessions: BTreeMap<CK_SESSION_HANDLE, Session>,
    last_handle: CK_SESSION_HANDLE,
    /// Grants nothing. Hosts only expect to see it in the session's state.
    logged_in: bool,
    objects: Objects,
    listing: Listing,
}

/// How much of the agent's list of keys has been read.
#[derive(Default, Clone, Copy)]
enum Listing {
    #[default]
    Unread,
    Partial {
        retry_at: Instant,
    },
    Complete,
}

struct Session {
    flags: CK_FLAGS,
    found: Option<VecDeque<CK_OBJECT_HANDLE>>,
    signing: Option<Operation>,
}

impl State {
    fn session(&mut self, handle: CK_SESSION_HANDLE) -> Result<&mut Session> {
        self.sessions.get_mut(&handle).ok_or(CKR_SESSION_HANDLE_INVALID.into())
    }
}

impl Token {
    pub fn new(agent: Agent) -> Self {
        Self { agent, state: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn open_session(&self, flags: CK_FLAGS) -> Result<CK_SESSION_HANDLE> {
        let mut state = self.lock();
        if flags & CKF_SERIAL_SESSION == 0 {
            return Err(CKR_SESSION_PARALLEL_NOT_SUPPORTED.into());
        }
        let handle = state.last_handle.checked_add(1).filter(|_| state.sessions.len() < SESSIONS_MAX);
        let handle = handle.ok_or(CKR_SESSION_COUNT)?;
        state.last_handle = handle;
        state.sessions.insert(handle, Session { flags, found: None, signing: None });
        Ok(handle)
    }

    pub fn close_session(&self, session: CK_SESSION_HANDLE) -> Result<()> {
        let mut state = self.lock();
        state.sessions.remove(&session).ok_or(CKR_SESSION_HANDLE_INVALID)?;
        state.logged_in &= !state.sessions.is_empty();
        Ok(())
    }

    pub fn close_all_sessions(&self) {
        let mut state = self.lock();
        state.sessions.clear();
        state.logged_in = false;
    }

    pub fn session_info(&self, session: CK_SESSION_HANDLE) -> Result<CK_SESSION_INFO> {
        let mut state = self.lock();
        let flags = state.session(session)?.flags;
        let state = match (flags & CKF_RW_SESSION != 0, state.logged_in) {
            (false, false) => CKS_RO_PUBLIC_SESSION,
            (false, true) => CKS_RO_USER_FUNCTIONS,
            (true, false) => CKS_RW_PUBLIC_SESSION,
            (true, true) => CKS_RW_USER_FUNCTIONS,
        };
        Ok(CK_SESSION_INFO { slotID: SLOT, state, flags, ulDeviceError: 0 })
    }

    pub fn login(&self, session: CK_SESSION_HANDLE, user: CK_USER_TYPE) -> Result<()> {
        let mut state = self.lock();
        let is_signing = state.session(session)?.signing.is_some();
        match user {
            CKU_USER if state.logged_in => return Err(CKR_USER_ALREADY_LOGGED_IN.into()),
            CKU_USER => state.logged_in = true,
            // This kind of login belongs to one operation, and leaves the session's state as it is.
            CKU_CONTEXT_SPECIFIC if is_signing => {}
            CKU_CONTEXT_SPECIFIC => return Err(CKR_OPERATION_NOT_INITIALIZED.into()),
            _ => return Err(CKR_USER_TYPE_INVALID.into()),
        }
        Ok(())
    }

    pub fn logout(&self, session: CK_SESSION_HANDLE) -> Result<()> {
        let mut state = self.lock();
        state.session(session)?;
        if std::mem::take(&mut state.logged_in) { Ok(()) } else { Err(CKR_USER_NOT_LOGGED_IN.into()) }
    }

    /// Reads the keys that are not known yet. A key that cannot be read does not hide the others.
    fn read_keys(&self) -> Result<()> {
        let listing = self.lock().listing;
        match listing {
            Listing::Complete => return Ok(()),
            Listing::Partial { retry_at } if Instant::now() < retry_at => return Ok(()),
            Listing::Unread | Listing::Partial { .. } => {}
        }
        let (names, mut failures) = match self.agent.names() {
            Ok(names) => (names, Vec::new()),
            Err(failure) => (Vec::new(), vec![failure]),
        };
        for name in names.iter().filter(|name| !self.lock().objects.has_key(name)) {
            match self.agent.key(name) {
                Ok(Some(key)) => self.lock().objects.add(key),
                Ok(None) => {}
                Err(failure) => failures.push(failure),
            }
        }
        let fatal = if self.lock().objects.is_empty() { failures.pop() } else { None };
        for failure in &failures {
            failure.report();
        }
        if let Some(failure) = fatal {
            return Err(failure);
        }
        let partial = Listing::Partial { retry_at: Instant::now() + RETRY_AFTER };
        self.lock().listing = if failures.is_empty() { Listing::Complete } else { partial };
        Ok(())
    }

    pub fn start_search(&self, session: CK_SESSION_HANDLE, template: &[(CK_ATTRIBUTE_TYPE, &[u8])]) -> Result<()> {
        if self.lock().session(session)?.found.is_some() {
            return Err(CKR_OPERATION_ACTIVE.into());
        }
        self.read_keys()?;
        let mut state = self.lock();
        let found = state.objects.search(template);
        state.session(session)?.found = Some(found.into());
        Ok(())
    }

    pub fn next_found(&self, session: CK_SESSION_HANDLE, count: usize) -> Result<Vec<CK_OBJECT_HANDLE>> {
        let mut state = self.lock();
        let found = state.session(session)?.found.as_mut().ok_or(CKR_OPERATION_NOT_INITIALIZED)?;
        Ok(found.drain(..count.min(found.len())).collect())
    }

    pub fn end_search(&self, session: CK_SESSION_HANDLE) -> Result<()> {
        self.lock().session(session)?.found.take().map(drop).ok_or(CKR_OPERATION_NOT_INITIALIZED.into())
    }

    pub fn object(&self, session: CK_SESSION_HANDLE, object: CK_OBJECT_HANDLE) -> Result<Arc<Object>> {
        let mut state = self.lock();
        state.session(session)?;
        state.objects.get(object).cloned().ok_or(CKR_OBJECT_HANDLE_INVALID.into())
    }

    pub fn start_signing(
        &self,
        session: CK_SESSION_HANDLE,
        key: CK_OBJECT_HANDLE,
        mechanism: CK_MECHANISM_TYPE,
        parameters: &[u8],
    ) -> Result<()> {
        let mut state = self.lock();
        let key = state.objects.get(key).and_then(|object| object.key.clone());
        let signing = &mut state.session(session)?.signing;
        if signing.is_some() {
            return Err(CKR_OPERATION_ACTIVE.into());
        }
        *signing = Some(Operation::new(key.ok_or(CKR_KEY_HANDLE_INVALID)?, mechanism, parameters)?);
        Ok(())
    }

    pub fn signature_length(&self, session: CK_SESSION_HANDLE) -> Result<usize> {
        let mut state = self.lock();
        let operation = state.session(session)?.signing.as_ref().ok_or(CKR_OPERATION_NOT_INITIALIZED)?;
        Ok(operation.key.signature_length())
    }

    /// Ends the session's operation. Any error ends it, so that a signature never covers data with a part missing.
    pub fn take_operation(&self, session: CK_SESSION_HANDLE) -> Result<Operation> {
        self.lock().session(session)?.signing.take().ok_or(Failure::from(CKR_OPERATION_NOT_INITIALIZED))
    }

    pub fn add_part(&self, session: CK_SESSION_HANDLE, part: Result<&[u8]>) -> Result<()> {
        let mut operation = self.take_operation(session)?;
        operation.update(part?)?;
        self.lock().session(session)?.signing = Some(operation);
        Ok(())
    }

    pub fn sign(&self, session: CK_SESSION_HANDLE, last_part: Result<&[u8]>) -> Result<Vec<u8>> {
        let mut operation = self.take_operation(session)?;
        operation.update(last_part?)?;
        let key = operation.key.clone();
        self.agent.sign(&key, &operation.finish()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::tests::description;
    use serde_json::{Value, json};
    use std::io::{BufRead, BufReader, Write};
    use std::os::unix::net::UnixListener;

    /// Runs `test` against an agent that gives these responses, and returns the paths that the module asked for.
    fn requests(responses: &[(u16, Value)], test: impl FnOnce(&Token, CK_SESSION_HANDLE)) -> Vec<String> {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("agent.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let responses = responses.to_vec();
        let serve = move |(status, data): (u16, Value)| {
            let (mut stream, _) = listener.accept().unwrap();
            let line = BufReader::new(&stream).lines().next().unwrap().unwrap();
            let body = json!({"data": data}).to_string();
            let response = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).unwrap();
            line.split(' ').nth(1).unwrap().replace("/v1/transit/", "")
        };
        let agent = std::thread::spawn(move || responses.into_iter().map(serve).collect());
        let token = Token::new(Agent { socket, is_default: false });
        test(&token, token.open_session(CKF_SERIAL_SESSION).unwrap());
        agent.join().unwrap()
    }

    fn search(token: &Token, session: CK_SESSION_HANDLE, label: &str) -> Result<Vec<CK_OBJECT_HANDLE>> {
        token.start_search(session, &[(CKA_LABEL, label.as_bytes()), (CKA_SIGN, &[CK_TRUE])])?;
        let found = token.next_found(session, 10);
        token.end_search(session).and(found)
    }

    #[test]
    fn a_key_that_cannot_be_read_hides_no_other_and_is_read_later() {
        let list = (200, json!({"keys": ["a", "b"]}));
        let key = (200, description("ecdsa-p256", None));
        let down = (503, Value::Null);
        let paths = requests(&[down.clone(), list.clone(), down, key.clone(), list, key], |token, session| {
            assert_eq!(search(token, session, "b").unwrap_err().code, CKR_DEVICE_ERROR);
            assert_eq!(search(token, session, "b"), Ok(vec![1]));
            token.lock().listing = Listing::Partial { retry_at: Instant::now() };
            assert_eq!(search(token, session, "a"), Ok(vec![5]));
            assert_eq!(search(token, session, "b"), Ok(vec![1]));
            assert!(matches!(token.lock().listing, Listing::Complete));
        });
        assert_eq!(paths, ["keys?list=true", "keys?list=true", "keys/a", "keys/b", "keys?list=true", "keys/a"]);
    }

    #[test]
    fn an_error_ends_the_operation_and_a_short_signature_is_rejected() {
        let list = (200, json!({"keys": ["a"]}));
        let key = (200, description("ecdsa-p256", None));
        let paths = requests(&[list, key, (200, json!({"signature": "vault:v10:AAAA"}))], |token, session| {
            let key = search(token, session, "a").unwrap()[0];
            let start = |key| token.start_signing(session, key, CKM_ECDSA_SHA256, &[]);
            assert_eq!(start(key + 1), Err(CKR_KEY_HANDLE_INVALID.into()));
            start(key).unwrap();
            assert_eq!(start(key), Err(CKR_OPERATION_ACTIVE.into()));
            assert_eq!(token.add_part(session, Err(CKR_ARGUMENTS_BAD.into())), Err(CKR_ARGUMENTS_BAD.into()));
            assert_eq!(token.sign(session, Ok(b"")), Err(CKR_OPERATION_NOT_INITIALIZED.into()));
            start(key).unwrap();
            assert!(token.sign(session, Ok(b"")).unwrap_err().cause.unwrap().ends_with("has the wrong form"));
            assert_eq!(token.signature_length(session), Err(CKR_OPERATION_NOT_INITIALIZED.into()));
        });
        assert_eq!(paths, ["keys?list=true", "keys/a", "sign/a"]);
    }
}
