//! The ways in which a simulated malicious leader misbehaves. S is an attempt's set of signers.

/// The malicious leader's one deviation from the protocol. It does everything else correctly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attack {
    /// No deviation yet. It remembers the votes, reservations and results that it receives.
    None,

    // Intents.
    /// One member is asked to sign another intent.
    IntentToMember,
    /// One voter is asked to vote with another intent than the vote's.
    IntentToVoter,
    /// An intent that the client has not signed.
    IntentForged,
    /// Sends different members two different intents that a client signed under one request ID.
    IntentsWithSameId,

    // Signers and sessions.
    /// Proposes an S that excludes the leader.
    SignersWithoutLeader,
    /// Proposes an S that excludes the member that is asked.
    SignersWithoutMember,
    /// Proposes a different S to one member.
    SignersDiffer,
    /// Runs two signer sets concurrently under one attempt number.
    TwoSets,
    /// Runs two sessions of one signer set concurrently.
    TwoSessions,
    /// Gets everyone's agreement, then sends nothing more.
    Vanish,

    // Attempts.
    /// Uses the invalid attempt number 0.
    AttemptZero,
    /// Jumps straight to attempt 900.
    AttemptFarAhead,
    /// Repeats the first attempt after the others have released their partial signatures in it.
    AttemptAgain,
    /// Starts the next attempt after the others have released, without anyone's promise to abandon the previous one.
    PromiseOmitted,
    /// The next attempt, with a forged promise in a member's name.
    PromiseForged,
    /// The next attempt, with a member's promise for another request.
    PromiseOfAnotherRequest,
    /// The next attempt, with its own promise, which it does not mean to keep.
    PromiseBroken,

    // Bundles.
    /// A proposal under another bundle.
    BundleStale,
    /// A vote asked for under another bundle.
    BundleInVote,

    // Limit reservations.
    /// Reserves nothing, although a limit applies.
    ReservationsOmitted,
    /// Reserves units of another limit bucket.
    ReservationsInWrongBucket,
    /// Reserves one unit less than the charge.
    ReservationsTooSmall,
    /// Reserves one unit more than the charge.
    ReservationsTooLarge,
    /// Reserves units beyond the limit, by overstating the bucket's budget.
    ReservationsOverstateBudget,
    /// Claims a shorter limit window, after which the same units would be free again.
    ReservationsWithShorterWindow,
    /// Reserves on one more limit bucket than is charged.
    ReservationsInExtraBucket,
    /// Reserves units outside the limit bucket.
    ReservationsOutsideBucket,
    /// Reserves nine ranges, where eight are allowed.
    ReservationsInNineRanges,
    /// Reserves ranges that overlap.
    ReservationsOverlap,
    /// Lists one limit bucket twice.
    ReservationsRepeatBucket,
    /// Sends bytes that are not valid reservations.
    ReservationsMalformed,
    /// Dates its reservations six seconds in the past, beyond the clock tolerance.
    ReservationsBackdated,
    /// Dates its reservations six seconds in the future.
    ReservationsPostdated,
    /// Issued as far in the past or the future as is just allowed.
    ReservationsAtClockTolerance,
    /// Reserves the same range as an earlier request that it led.
    ReservationsOfAnEarlierRequest,
    /// Reserves a range that overlaps an earlier request's by one unit.
    ReservationsWithOneUnitTaken,
    /// Reserves at four positions for one request, where three are allowed.
    ReservationsAtFourPositions,
    /// Sends one member different ranges.
    ReservationsDifferForMembers,
    /// Sends one voter a different range, and then forwards its vote.
    ReservationsDifferForVoters,

    // Votes.
    /// Withholds its own vote.
    OwnVoteWithheld,
    /// Passes on no votes, though a limit applies.
    VotesWithheld,
    /// Passes votes on to all members but one.
    VotesWithheldFromOne,
    /// Passes on one vote too few.
    VotesTooFew,
    /// Forwards one voter's vote twice, in place of a second voter's.
    VotesDuplicateVoter,
    /// Passes on a forged vote in a voter's name.
    VotesForged,
    /// Passes on the vote of a node that is not in the roster.
    VotesOfUnknownNode,
    /// Passes on votes for another request.
    VotesOfAnotherRequest,
    /// Passes on votes for an earlier attempt.
    VotesOfAnotherAttempt,
    /// Passes on votes that cannot be read.
    VotesMalformed,
    /// Passes on votes where no limit applies.
    VotesUnsolicited,
    /// Passes votes on twice.
    VotesTwice,
    /// Asks a member of S for its vote without a session, before there is one.
    VoteOfMember,
    /// Asks for a vote for signers that are not the key's.
    VoteForOtherSigners,
    /// Asks for a vote without a limit reservation.
    VoteWithoutReservations,

    // Approvals.
    /// Shows members approvals other than those that the approvers signed for this request.
    WrongApprovalsToMembers,
    /// Shows such approvals to voters outside S.
    WrongApprovalsToVoters,

    // Results.
    /// Withholds its own partial signature.
    PartialWithheld,
    /// Announces the result of another request.
    ResultOfAnother,
    /// Announces a fabricated result.
    ResultFabricated,
    /// Announces a result with a different signature.
    ResultChanged,
    /// Announces a result with a different rule.
    ResultByAnotherRule,

    // Freezes.
    /// Leads although it knows that the key is frozen.
    Frozen,
    /// Leads with a frozen key, after sending an unfreeze certificate that only it has signed.
    UnfreezeByOneNode,
    /// Leads with a frozen key, after sending an unfreeze certificate forged in the others' names.
    UnfreezeForged,
    /// Sends a freeze forged in another node's name.
    FreezeForged,
}

impl Attack {
    /// Returns the deviation that must first leave the same request unfinished, if this one requires that.
    pub fn prerequisite(self) -> Option<Self> {
        match self {
            Self::AttemptAgain
            | Self::PromiseOmitted
            | Self::PromiseForged
            | Self::PromiseOfAnotherRequest
            | Self::PromiseBroken => Some(Self::PartialWithheld),
            Self::VotesOfAnotherAttempt => Some(Self::VotesWithheld),
            _ => None,
        }
    }
}
