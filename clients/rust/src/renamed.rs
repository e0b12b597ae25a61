//! Deprecated names that released programs use. They give no compiler warning, which would break programs that deny
//! warnings. The types are re-exports, because a type alias cannot be used to import variants.

use crate::{Client, ClientError, Draft, Profile, RequestParams, SignedIntent};
use tally_domain::RequestId;
use tally_domain::source::Attestation;

/// Deprecated name of [`crate::Acknowledgements`].
pub use crate::Acknowledgements as Told;
/// Deprecated name of [`crate::ApprovalInfo`].
pub use crate::ApprovalInfo as SaidInfo;
/// Deprecated name of [`crate::BoundPlaintext`].
pub use crate::BoundPlaintext as Plain;
/// Deprecated name of [`crate::BucketInfo`].
pub use crate::BucketInfo as LineInfo;
/// Deprecated name of [`crate::BucketUsage`].
pub use crate::BucketUsage as Stands;
/// Deprecated name of [`crate::DecisionInfo`].
pub use crate::DecisionInfo as DecidedInfo;
/// Deprecated name of [`crate::EvaluationInfo`].
pub use crate::EvaluationInfo as JudgementInfo;
/// Deprecated name of [`crate::ExplanationInfo`].
pub use crate::ExplanationInfo as ExplainedInfo;
/// Deprecated name of [`crate::FoundTokens`].
pub use crate::FoundTokens as Found;
/// Deprecated name of [`crate::LoggedApproval`].
pub use crate::LoggedApproval as HeardInfo;
/// Deprecated name of [`crate::ReportedBan`].
pub use crate::ReportedBan as HeardBan;
/// Deprecated name of [`crate::RequestParams`].
pub use crate::RequestParams as Order;
/// Deprecated name of [`crate::RequestUpdate`].
pub use crate::RequestUpdate as Watched;
/// Deprecated name of [`crate::RetiredKey`].
pub use crate::RetiredKey as EndedKey;
/// Deprecated name of [`crate::RetirementAtNode`].
pub use crate::RetirementAtNode as KeyEndAtNode;
/// Deprecated name of [`crate::SignedIntent`].
pub use crate::SignedIntent as SealedIntent;
/// Deprecated name of [`crate::StateSyncInfo`].
pub use crate::StateSyncInfo as LearningInfo;
/// Deprecated name of [`crate::SyncSourceInfo`].
pub use crate::SyncSourceInfo as TellerInfo;

impl Client {
    /// Deprecated name of [`Self::sign_intent`].
    pub fn seal(&self, params: RequestParams) -> Result<SignedIntent, ClientError> {
        self.sign_intent(params)
    }

    /// Deprecated name of [`Self::new_request_id`].
    pub fn draw_request_id(&self) -> Result<RequestId, ClientError> {
        self.new_request_id()
    }
}

impl RequestParams {
    /// Deprecated name of [`Self::sign`].
    pub fn seal(self, profile: &Profile) -> Result<SignedIntent, ClientError> {
        self.sign(profile)
    }

    /// Deprecated name of [`Self::matches_intent`].
    pub fn is_asked_by(&self, intent: &SignedIntent) -> bool {
        self.matches_intent(intent)
    }
}

impl Draft {
    /// Deprecated name of [`Self::sign`].
    pub fn seal(self, profile: &Profile) -> Result<SignedIntent, ClientError> {
        self.sign(profile)
    }

    /// Deprecated name of [`Self::attestation_request`].
    pub fn source_request(&self) -> Vec<u8> {
        self.attestation_request()
    }

    /// Deprecated name of [`Self::add_attestation`].
    pub fn add_statement(&mut self, response: &[u8]) -> Result<Attestation, ClientError> {
        self.add_attestation(response)
    }
}
