//! Protocol sessions that this node takes part in, and the bounded inbox of each.

use crate::net::load::SESSIONS_MAX;
pub use crate::net::wire::SessionKey;
use crate::state::inbox::Inbound;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::{NodeName, Reason, Refusal};
use tally_signer::session::Members;
use tokio::sync::mpsc;

/// Maximum undelivered messages of one session. Each of 15 peers can be ahead by at most a round, a vote and a message
/// that the leader forwards.
const INBOX_MAX: usize = 48;

/// A session's handshake message may arrive before its proposal. These constants bound the age, number and size of such
/// early messages.
const EARLY_AGE_MAX: Duration = Duration::from_secs(5);
const EARLY_MESSAGES_MAX: usize = 256;
const EARLY_BYTES_MAX: usize = 256;

#[derive(Default)]
pub struct Sessions(Mutex<State>);

#[derive(Default)]
struct State {
    open: HashMap<SessionKey, OpenSession>,
    early: Vec<EarlyMessage>,
}

struct OpenSession {
    members: Members,
    inbox: mpsc::Sender<Inbound>,
}

impl OpenSession {
    /// Takes a message from a member. The index that it claims must be the party index of the node that TLS has
    /// authenticated (S-3.20).
    fn receive(&self, from: NodeName, claimed_index: u32, bytes: Vec<u8>) -> Result<(), Refusal> {
        let index = self.members.party(&from).ok_or(Reason::UnknownNode)?;
        if u32::from(index.get()) != claimed_index {
            return Err(Refusal::new(Reason::ProtocolViolation)
                .with("node", from.as_str())
                .with("round", "deliver")
                .with("detail", format!("the sender claims index {claimed_index} and has index {index}")));
        }
        self.inbox.try_send(Inbound::Message(from, bytes)).map_err(|_| Reason::Overloaded.into())
    }
}

struct EarlyMessage {
    session: SessionKey,
    from: NodeName,
    index: u32,
    bytes: Vec<u8>,
    received_at: Instant,
}

/// An open session; closed on drop.
pub struct SessionHandle {
    sessions: Arc<Sessions>,
    pub session_id: SessionKey,
    /// Messages that arrive for the session.
    pub inbox: mpsc::Receiver<Inbound>,
    /// Lets the session's own driver put messages into the inbox.
    pub inbox_sender: mpsc::Sender<Inbound>,
}

impl Sessions {
    /// Opens a session among `members`.
    ///
    /// # Errors
    /// `OVERLOADED` when there are too many, `MALFORMED` when the id is taken.
    pub fn open(self: &Arc<Self>, session_id: SessionKey, members: &Members) -> Result<SessionHandle, Refusal> {
        let mut state = self.0.lock();
        if state.open.len() >= SESSIONS_MAX {
            return Err(Reason::Overloaded.into());
        }
        if state.open.contains_key(&session_id) {
            return Err(Refusal::new(Reason::Malformed).with("field", "session"));
        }
        let (inbox_sender, inbox) = mpsc::channel(INBOX_MAX);
        let (matching, others) = std::mem::take(&mut state.early).into_iter().partition(|s| s.session == session_id);
        state.early = others;
        let open = OpenSession { members: members.clone(), inbox: inbox_sender.clone() };
        for message in matching as Vec<EarlyMessage> {
            // An invalid handshake is rejected here as it would have been on arrival. The sender no longer waits for a
            // response.
            let _ = open.receive(message.from, message.index, message.bytes);
        }
        state.open.insert(session_id, open);
        Ok(SessionHandle { sessions: self.clone(), session_id, inbox, inbox_sender })
    }

    /// Delivers a member's message.
    ///
    /// # Errors
    /// `OVERLOADED` when the inbox is full, `UNKNOWN_NODE` when the sender is not a member, `PROTOCOL_VIOLATION` when
    /// it claims another member's index. A message for a session that is not open is buffered if it could be a
    /// handshake. Otherwise it is late or its session has ended, and it is dropped.
    pub fn deliver(&self, session_id: SessionKey, from: NodeName, index: u32, bytes: Vec<u8>) -> Result<(), Refusal> {
        let mut state = self.0.lock();
        if let Some(open) = state.open.get(&session_id) {
            return open.receive(from, index, bytes);
        }
        let now = Instant::now();
        state.early.retain(|s| now.duration_since(s.received_at) < EARLY_AGE_MAX);
        if bytes.len() <= EARLY_BYTES_MAX && state.early.len() < EARLY_MESSAGES_MAX {
            state.early.push(EarlyMessage { session: session_id, from, index, bytes, received_at: now });
        }
        Ok(())
    }

    /// Returns the number of open sessions.
    pub fn count(&self) -> usize {
        self.0.lock().open.len()
    }
}

impl Drop for SessionHandle {
    fn drop(&mut self) {
        self.sessions.0.lock().open.remove(&self.session_id);
    }
}
