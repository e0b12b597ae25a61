//! Exact actions: named subtypes of an action, through which new actions are added. [`Action`] and [`ContentKind`]
//! cannot get new variants, because programs that use the SDK match them exhaustively.
//!
//! Each exact action belongs to one `Action`, its category. The intent has the category as its action, and its content
//! names the exact action. The client signs that name with the rest, so digests, approvals and votes cover it.
//! This module is that encoding, which can carry any name. [`ActionKind`] lists the actions that exist.

use super::{Action, ActionKind, ContentKind, Intent, decode_canonical};
use crate::base::edition::Edition;
use crate::base::time::{APPROVED_INTENT_VALIDITY_MAX_MS, UnixMillis};
use crate::request::reason::Refusal;
use prost::Message as _;
use tally_formats::ExactContent;

/// Longest name of an exact action: it comes from a client and is printed on one line.
const NAME_MAX_BYTES: usize = 64;

/// An action, or a kind of content to sign, within a category.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExactAction {
    name: &'static str,
    category: Action,
}

impl ExactAction {
    /// The kind of every intent with an exact action. No category accepts this kind with content, so a node that does
    /// not know the exact action answers `MALFORMED`, and cannot mistake the intent for one of the category.
    pub const KIND: ContentKind = ContentKind::KeyEnd;

    /// An action named `name`: 1 to 64 characters out of `a-z`, `0-9` and `_`. Nodes refuse any other name.
    pub const fn new(name: &'static str, category: Action) -> Self {
        Self { name, category }
    }

    /// The stable name.
    pub fn as_str(self) -> &'static str {
        self.name
    }

    /// The value of [`Intent::action`].
    pub fn category(self) -> Action {
        self.category
    }

    /// The value of [`Intent::content`] for this action's own `content`.
    pub fn encode(self, content: Vec<u8>) -> Vec<u8> {
        ExactContent { action: self.name.into(), content }.encode_to_vec()
    }

    /// The inverse of [`ExactAction::encode`]. Returns `None` for the content of any other action.
    pub(crate) fn decode(self, content: &[u8]) -> Option<Vec<u8>> {
        decode_canonical::<ExactContent>(content).ok().filter(|exact| exact.action == self.name).map(|e| e.content)
    }
}

impl ActionKind {
    /// The encoding of one of [`Self::EXACT`]. Nodes refuse any other action in this encoding.
    pub const fn to_exact(self) -> ExactAction {
        ExactAction::new(self.as_str(), self.category())
    }
}

impl Intent {
    /// The action that the client asks for. Its content may still be invalid.
    ///
    /// An unknown or malformed exact action reads as its category, whose decoder refuses it ([`ExactAction::KIND`]).
    pub fn action_kind(&self) -> ActionKind {
        let named = self.exact().and_then(|exact| ActionKind::parse(&exact.action));
        named.filter(|action| action.category() == self.action).unwrap_or(ActionKind::of_category(self.action))
    }

    /// The name of the exact action that the client asks for, whether or not this version knows it; or else the name of
    /// [`Intent::action`]. Nodes decide on [`Intent::action_kind`] instead.
    pub fn exact_action(&self) -> String {
        self.exact().map_or_else(|| self.action.as_str().into(), |exact| exact.action)
    }

    /// `not_before`, if the request's tombstone can expire under this edition. The exact action decides, and not its
    /// category. The tombstone of an action that this version does not know never expires.
    pub fn expirable_since(&self, edition: Edition) -> Option<UnixMillis> {
        let action = self.action_kind();
        let is_known = self.kind != ExactAction::KIND || ActionKind::EXACT.contains(&action);
        // With an approval window, a JWT's intent could still be valid when its tombstone expires.
        let may_outlive_tombstone =
            action == ActionKind::SignJwt && self.expires_at > self.not_before.plus(APPROVED_INTENT_VALIDITY_MAX_MS);

        (is_known && !may_outlive_tombstone && action.tombstone_can_expire(edition)).then_some(self.not_before)
    }

    /// The content that was given to [`ExactAction::encode`].
    ///
    /// # Errors
    /// `MALFORMED` when the intent asks for anything but `action`, or has a path or chain although it signs nothing.
    pub fn exact_content(&self, action: ExactAction) -> Result<Vec<u8>, Refusal> {
        let exact = self.exact().filter(|exact| self.action == action.category && exact.action == action.name);
        let exact = exact.ok_or_else(|| Refusal::malformed("action"))?;

        let has_valid_path_and_chain = self.action == Action::Sign || (self.path.is_root() && self.chain.is_empty());
        if has_valid_path_and_chain { Ok(exact.content) } else { Err(Refusal::malformed("kind")) }
    }

    fn exact(&self) -> Option<ExactContent> {
        if self.kind != ExactAction::KIND {
            return None;
        }

        let exact: ExactContent = decode_canonical(&self.content).ok()?;
        let has_valid_chars = exact.action.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
        (has_valid_chars && (1..=NAME_MAX_BYTES).contains(&exact.action.len())).then_some(exact)
    }
}
