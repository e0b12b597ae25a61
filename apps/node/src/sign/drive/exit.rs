//! Carries out the cleanup of a failed session, in the order that `tally_signer::session::end` defines.

use super::deliver;
use crate::node::Node;
use crate::node::sessions::Seat;
use crate::peers::bans;
use crate::sign::pending_checks::{self, Mark};
use std::sync::Arc;
use tally_domain::ports::store::{BanRow, Step};
use tally_domain::{KeyName, NodeName, Refusal};
use tally_signer::session::Exit;

/// A session that has failed.
pub(super) struct Leaving {
    pub(super) node: Arc<Node>,
    pub(super) seat: Seat,
    pub(super) mark: Option<Mark>,
    pub(super) key: KeyName,
    pub(super) my_index: u8,
    /// The message for the other members; `None` if a test has made this node fall silent.
    pub(super) abort: Option<Vec<u8>>,
}

impl Exit for Leaving {
    fn ban(&self, ban: BanRow) {
        self.node.bans.put(ban);
    }

    async fn commit_last(&mut self, step: Step) -> Result<(), Refusal> {
        pending_checks::commit_and_remove(&self.node, step, &mut self.mark).await
    }

    fn keep_writing(&mut self, ban: BanRow) {
        let (node, mark) = (self.node.clone(), self.mark.take());
        tokio::spawn(async move {
            bans::write(node, ban, mark.as_ref().map(Mark::id)).await;
            mark.into_iter().for_each(Mark::removed);
        });
    }

    fn send_abort(&self, to: &NodeName) {
        let Some(bytes) = self.abort.clone() else { return };
        let (node, key, to) = (self.node.clone(), self.key.clone(), to.clone());
        let (session, from) = (self.seat.key, self.my_index);
        tokio::spawn(async move { deliver(&node, &key, &to, session, from, bytes).await });
    }
}
