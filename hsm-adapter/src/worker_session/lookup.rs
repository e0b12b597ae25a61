//! Finds the handle of a key that a session is about to use, without a search where possible.
//!
//! SoftHSM decrypts an attribute of every object for each search. A node has one sealing key per share and tests all
//! shares periodically, so a search per key and session would take quadratic time, under the exclusive object lock.

use super::WorkerSession;
use crate::fault::Fault;
use crate::keys::{self, Key};
use cryptoki::object::ObjectHandle;
use std::time::Instant;

/// Listing the keys may take the operation's remaining time divided by this. The rest is for the operation itself.
const LISTING_TIME_DIVISOR: u32 = 4;

impl WorkerSession {
    /// Like [`Self::find`], but first tries the handle under which any session last saw the key. The caller must hold
    /// the exclusive object lock.
    pub(super) fn locate(&self, key: Key) -> Result<Option<ObjectHandle>, Fault> {
        let session = self.session()?;
        let hints = &self.shared.token.hints;
        // A new session searches for the identity key, as a test of the HSM.
        let hint = hints.get(key).filter(|_| key != Key::Identity);
        // The attributes include the class, ID and label, so a handle that means another object here fails.
        if hint.is_some_and(|hint| keys::check_attributes(session, key, hint, self.rules()).is_ok()) {
            return Ok(hint);
        }
        // The search comes first, so that a session that was lost with the login fails before it uses up the listing.
        let found = self.find(key)?;
        if hint.is_some() && found.is_some() && hints.take_new_login() {
            let remaining = self.op_deadline.expires_at.saturating_duration_since(Instant::now());
            hints.replace(keys::list(session, Instant::now() + remaining / LISTING_TIME_DIVISOR)?);
        }
        hints.set(key, found);
        Ok(found)
    }
}
