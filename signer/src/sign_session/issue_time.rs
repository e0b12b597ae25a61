//! The step between the presignatures and the vote.
//!
//! A voter accepts limit reservations only within seconds of their issue time, and a signer releases nothing a minute
//! after it. Many presignatures, or a slow signer, take longer than that. The leader therefore issues the same ranges
//! again when the presignatures are ready, and each member checks the new time against its own clock. No node has voted
//! for the first time, so a limit holds exactly as if the reservations had been proposed with the second.

use super::stage::ReadyToVote;
use super::{OwnVote, SignSession, Stage};
use crate::intent::check_current;
use crate::result::SignResult;
use crate::session::{Action, SessionError};
use crate::size;
use crate::wire::Message;
use tally_domain::{NodeName, UnixMillis};

type Actions = Vec<Action<SignResult>>;

impl SignSession {
    pub(super) fn reissues_reservations(&self) -> bool {
        size::reissues_reservations(self.start.reserved.permit())
    }

    /// Votes, unless this member must first learn the issue time from the leader.
    pub(super) fn on_presignatures(&mut self, ready: ReadyToVote, now: UnixMillis) -> Result<Actions, SessionError> {
        let request = self.start.reserved.permit().subject();
        // The intent was valid at admission, which may be minutes ago.
        if size::is_long(request.jobs().count()) {
            check_current(request.intent(), now).map_err(SessionError::Own)?;
        }

        if !self.reissues_reservations() {
            return Ok(self.cast_vote(ready, now));
        }
        if !self.is_leader() {
            self.stage = Stage::AwaitingIssueTime(ready);
            return Ok(Vec::new());
        }

        let mut actions = self.start.members.broadcast(&Message::IssuedAt(now.0).encode());
        actions.extend(self.reissue_and_vote(ready, now, now)?);
        Ok(actions)
    }

    pub(super) fn on_issue_time(
        &mut self,
        from: &NodeName,
        issued_at: UnixMillis,
        now: UnixMillis,
    ) -> Result<Actions, SessionError> {
        match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::AwaitingIssueTime(ready) if *from == self.start.leader => {
                self.reissue_and_vote(ready, issued_at, now)
            }
            _ => {
                let what = "only the leader issues limit reservations".into();
                Err(SessionError::Violation { from: from.clone(), stage: "vote", what })
            }
        }
    }

    fn reissue_and_vote(
        &mut self,
        ready: ReadyToVote,
        issued_at: UnixMillis,
        now: UnixMillis,
    ) -> Result<Actions, SessionError> {
        let reissued = self.start.reserved.reissued(issued_at, now);
        self.start.reserved = reissued.map_err(|why| SessionError::Own(why.into()))?;
        Ok(self.cast_vote(ready, now))
    }

    fn cast_vote(&mut self, ready: ReadyToVote, now: UnixMillis) -> Actions {
        let ReadyToVote { presignatures, session, from_pool } = ready;
        let OwnVote { body, signed_vote, batch } =
            OwnVote::new(&self.start, presignatures.binding(), session, from_pool, now);

        // Voters are asked while the vote is being written; their answers wait until it is durable.
        let vote_requests = self.request_votes(&body);
        let id = self.persist_id();
        self.stage = Stage::PersistingVote { id, body, signed_vote, presignatures };
        vote_requests.into_iter().chain([Action::Persist { id, batch }]).collect()
    }
}
