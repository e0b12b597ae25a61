//! An intent's content is either a payload for a key to sign, or the request parameters ("order") of any other action.
//!
//! On the wire, both have a [`ContentKind`]. Signing code takes a [`PayloadKind`], so it never receives request
//! parameters. The kind of the parameters follows from the action.

use super::{Action, ActionKind, ContentKind, ExactAction, Intent};
use crate::base::chain::WalletFormat;
use crate::base::digest::Digest;
use crate::base::edition::{Edition, EditionRule};
use crate::base::exact_scheme::ExactPurpose;
use crate::base::scheme::Purpose;
use crate::request::reason::Refusal;
use crate::request::transaction::TransactionContent;

/// The kind of content that a key signs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PayloadKind {
    EvmTransaction,
    TypedData,
    Iso20022,
    Message,
    PersonalMessage,
    RawDigest,
    RawDigests,
    /// Content that can only be read together with the key's own addresses.
    Wallet(WalletFormat),
    /// [`ExactAction::SIGN_BIP137`].
    Bip137Message,
    /// [`ExactAction::SIGN_TRIAL`].
    Trial,
    /// [`ExactAction::SIGN_JWT`].
    Jwt,
}

impl ExactAction {
    /// Signs a Bitcoin message in the form of BIP-137. The content is the message.
    pub const SIGN_BIP137: Self = ActionKind::SignBip137.to_exact();

    /// Signs the trial message of a key ceremony. The content is the 32-byte run ID.
    pub const SIGN_TRIAL: Self = ActionKind::SignTrial.to_exact();

    /// Signs a JSON Web Token. The content is a [`crate::request::jwt::JwtContent`].
    pub const SIGN_JWT: Self = ActionKind::SignJwt.to_exact();

    /// Signs a Tron transaction, or any transaction with receiving paths. The content is a [`TransactionContent`].
    pub const SIGN_TRANSACTION: Self = ActionKind::SignTransaction.to_exact();
}

/// The exact actions whose whole content is a payload.
const EXACT_PAYLOADS: [(ExactAction, PayloadKind); 3] = [
    (ExactAction::SIGN_BIP137, PayloadKind::Bip137Message),
    (ExactAction::SIGN_TRIAL, PayloadKind::Trial),
    (ExactAction::SIGN_JWT, PayloadKind::Jwt),
];

/// Bitcoin or Solana content, as the SDK names it.
///
/// This list is closed, because programs match it exhaustively. A new kind is a [`WalletFormat`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WalletKind {
    /// [`ContentKind::Psbt`].
    Psbt,
    /// [`ContentKind::BitcoinMessage`].
    BitcoinMessage,
    /// [`ContentKind::SolanaTransaction`].
    SolanaTransaction,
    /// [`ContentKind::SolanaMessage`].
    SolanaMessage,
}

impl WalletKind {
    /// The name that identifies the kind of signed payload in a result.
    pub fn as_str(self) -> &'static str {
        WalletFormat::from(self).spec().name
    }

    /// Parses that name.
    pub fn parse(name: &str) -> Option<Self> {
        let all = [Self::Psbt, Self::BitcoinMessage, Self::SolanaTransaction, Self::SolanaMessage];
        all.into_iter().find(|kind| kind.as_str() == name)
    }

    /// Whether this is a message rather than a transaction.
    pub fn is_message(self) -> bool {
        WalletFormat::from(self).is_message()
    }
}

impl From<WalletKind> for WalletFormat {
    fn from(kind: WalletKind) -> Self {
        match kind {
            WalletKind::Psbt => Self::Psbt,
            WalletKind::BitcoinMessage => Self::BitcoinMessage,
            WalletKind::SolanaTransaction => Self::SolanaTransaction,
            WalletKind::SolanaMessage => Self::SolanaMessage,
        }
    }
}

impl PayloadKind {
    /// Whether the payload is a message, which approvers read as the client wrote it.
    pub fn is_message(self) -> bool {
        match self {
            Self::Message | Self::PersonalMessage | Self::Bip137Message => true,
            Self::Wallet(format) => format.is_message(),
            Self::EvmTransaction
            | Self::TypedData
            | Self::Iso20022
            | Self::RawDigest
            | Self::RawDigests
            | Self::Trial
            | Self::Jwt => false,
        }
    }

    /// The first edition in which this kind of payload may be detached from its intent, if there is one. The other
    /// decoders are designed for at most 64 KiB.
    pub fn detachable_since(self) -> Option<Edition> {
        match self {
            Self::Wallet(format) => format.spec().may_be_detached.then_some(EditionRule::DetachedFiles.since()),
            Self::Iso20022 => Some(EditionRule::DetachedFiles.since()),
            Self::EvmTransaction | Self::TypedData => Some(EditionRule::DetachedEvmContent.since()),
            _ => None,
        }
    }

    /// The purpose that a key must have to sign such a payload.
    pub fn exact_purpose(self) -> ExactPurpose {
        match self {
            // Payment files and typed data can both move value. A message key would sign them under the rules for
            // messages.
            Self::EvmTransaction | Self::Iso20022 | Self::TypedData => ExactPurpose::Transaction,
            // Bitcoin and Solana messages prove control of the addresses that hold funds. No chain accepts their
            // formats as a transaction.
            Self::Wallet(_) | Self::Bip137Message => ExactPurpose::Transaction,
            // A trial's intent states this purpose, but the key may have any.
            Self::Message | Self::PersonalMessage | Self::Trial => ExactPurpose::Message,
            Self::Jwt => ExactPurpose::Jwt,
            Self::RawDigest | Self::RawDigests => ExactPurpose::Raw,
        }
    }

    /// The category of [`Self::exact_purpose`], which an intent states.
    pub fn purpose(self) -> Purpose {
        self.exact_purpose().category()
    }
}

impl ContentKind {
    /// Returns the payload kind, or `None` for request parameters, which no key signs.
    pub fn payload(self) -> Option<PayloadKind> {
        Some(match self {
            Self::EvmTransaction => PayloadKind::EvmTransaction,
            Self::TypedData => PayloadKind::TypedData,
            Self::Iso20022 => PayloadKind::Iso20022,
            Self::Message => PayloadKind::Message,
            Self::PersonalMessage => PayloadKind::PersonalMessage,
            Self::RawDigest => PayloadKind::RawDigest,
            Self::RawDigests => PayloadKind::RawDigests,
            Self::Psbt => PayloadKind::Wallet(WalletFormat::Psbt),
            Self::BitcoinMessage => PayloadKind::Wallet(WalletFormat::BitcoinMessage),
            Self::SolanaTransaction => PayloadKind::Wallet(WalletFormat::SolanaTransaction),
            Self::SolanaMessage => PayloadKind::Wallet(WalletFormat::SolanaMessage),
            _ => return None,
        })
    }
}

impl Intent {
    /// The format of the content, if it can only be decoded together with the key's own addresses.
    pub fn wallet_format(&self) -> Option<WalletFormat> {
        let kind = self.kind.payload().or_else(|| Some(self.transaction()?.kind()));
        if let Some(PayloadKind::Wallet(format)) = kind { Some(format) } else { None }
    }

    /// The content of the exact action `sign_transaction`, if the intent asks for that.
    pub fn transaction(&self) -> Option<TransactionContent> {
        let may_be_transaction = self.action == Action::Sign && self.kind == ExactAction::KIND;
        may_be_transaction.then(|| TransactionContent::from_intent_content(&self.content))?
    }

    /// The kind of the payload that this intent asks to sign.
    ///
    /// # Errors
    /// `MALFORMED` if the intent has another action, or its content is not a payload.
    pub fn payload_kind(&self) -> Result<PayloadKind, Refusal> {
        if self.action != Action::Sign {
            return Err(Refusal::malformed("action"));
        }
        self.kind.payload().or_else(|| Some(self.exact_payload()?.0)).ok_or_else(|| Refusal::malformed("kind"))
    }

    /// The payload of [`Intent::payload_kind`]. It is the content, without the name of an exact action and without
    /// receiving paths.
    pub fn payload(&self) -> &[u8] {
        self.exact_payload().map_or(&self.content, |(_, payload)| payload)
    }

    /// The run ID of a key ceremony, if this intent asks for its trial message.
    pub fn trial_run(&self) -> Option<Digest> {
        let (_, payload) = self.exact_payload().filter(|(kind, _)| *kind == PayloadKind::Trial)?;
        Digest::from_slice(payload)
    }

    fn exact_payload(&self) -> Option<(PayloadKind, &[u8])> {
        if self.kind != ExactAction::KIND {
            return None;
        }

        let whole = |(action, kind)| Some((kind, self.exact_content(action).ok()?.len()));
        let transaction = self.transaction().map(|transaction| (transaction.kind(), transaction.payload().len()));
        let (kind, length) = transaction.or_else(|| EXACT_PAYLOADS.into_iter().find_map(whole))?;

        // The payload is the last field of the encoding.
        Some((kind, self.content.get(self.content.len().checked_sub(length)?..)?))
    }

    /// Returns the encoded request parameters of `action`.
    ///
    /// # Errors
    /// `MALFORMED` when the intent has another action or kind, or a path or chain, which only payloads have.
    pub fn order(&self, action: Action) -> Result<&[u8], Refusal> {
        if self.action != action {
            return Err(Refusal::malformed("action"));
        }

        let is_params = action.order_kind() == Some(self.kind) && self.path.is_root() && self.chain.is_empty();
        if is_params { Ok(&self.content) } else { Err(Refusal::malformed("kind")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_content_kind_is_either_a_payload_or_action_parameters() {
        let param_kinds: Vec<_> = (0..256).filter_map(Action::from_number).filter_map(Action::order_kind).collect();
        for kind in (0..256).filter_map(ContentKind::from_number) {
            assert_ne!(kind.payload().is_some(), param_kinds.contains(&kind), "{kind:?}");
        }
    }
}
