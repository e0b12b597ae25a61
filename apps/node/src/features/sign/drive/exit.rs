//! Carries out the cleanup of a failed session, in the order that `tally_signer::session::end` defines.

use super::deliver;
use crate::features::bans;
use crate::features::sign::SignContext;
use crate::features::sign::pending_checks::{self, CheckMarker};
use crate::features::sign::sessions::SessionHandle;
use std::sync::Arc;
use tally_domain::{KeyName, NodeName, Refusal};
use tally_ports::store::{BanRow, WriteBatch};
use tally_signer::session::SessionExit;

pub(super) struct AbortedSession {
    pub(super) ctx: Arc<SignContext>,
    pub(super) session_handle: SessionHandle,
    pub(super) check_marker: Option<CheckMarker>,
    pub(super) key: KeyName,
    pub(super) my_index: u8,
    /// The message for the other members; `None` if a test failpoint has stopped the session from sending.
    pub(super) abort_message: Option<Vec<u8>>,
}

impl SessionExit for AbortedSession {
    fn ban(&self, ban: BanRow) {
        self.ctx.bans.put(ban);
    }

    async fn commit_last(&mut self, batch: WriteBatch) -> Result<(), Refusal> {
        pending_checks::commit_and_remove(&self.ctx, batch, &mut self.check_marker).await
    }

    fn retry_ban_write(&mut self, ban: BanRow) {
        let ctx = self.ctx.clone();
        let check_marker = self.check_marker.take();
        crate::lifecycle::spawn("ban write", async move {
            bans::write_until_stored(Arc::clone(&ctx), ban, check_marker.as_ref().map(CheckMarker::id)).await;
            check_marker.into_iter().for_each(CheckMarker::set_removed);
        });
    }

    fn send_abort(&self, to: &NodeName) {
        let Some(bytes) = self.abort_message.clone() else { return };
        let ctx = self.ctx.clone();
        let key = self.key.clone();
        let to = to.clone();
        let session = self.session_handle.session_id;
        let from = self.my_index;
        tokio::spawn(async move { deliver(&ctx, &key, &to, session, from, bytes).await });
    }
}
