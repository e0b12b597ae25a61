//! An intent's content is either a payload for a key to sign, or the request parameters ("order") of any other action.
//!
//! On the wire, both have a [`ContentKind`]. Signing code takes a [`PayloadKind`], so it never receives request
//! parameters. The kind of the parameters follows from the action.

use super::{Action, ContentKind, Intent};
use crate::base::scheme::Purpose;
use crate::request::reason::Refusal;

/// The kind of content that a key signs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PayloadKind {
    /// [`ContentKind::EvmTransaction`].
    EvmTransaction,
    /// [`ContentKind::TypedData`].
    TypedData,
    /// [`ContentKind::Iso20022`].
    Iso20022,
    /// [`ContentKind::Message`].
    Message,
    /// [`ContentKind::PersonalMessage`].
    PersonalMessage,
    /// [`ContentKind::RawDigest`].
    RawDigest,
    /// [`ContentKind::RawDigests`].
    RawDigests,
    /// Content that can only be read together with the key's own addresses.
    Wallet(WalletKind),
}

/// Bitcoin or Solana content.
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
        match self {
            Self::Psbt => "psbt",
            Self::BitcoinMessage => "bitcoin-message",
            Self::SolanaTransaction => "solana-transaction",
            Self::SolanaMessage => "solana-message",
        }
    }

    /// Parses that name.
    pub fn parse(name: &str) -> Option<Self> {
        let all = [Self::Psbt, Self::BitcoinMessage, Self::SolanaTransaction, Self::SolanaMessage];
        all.into_iter().find(|kind| kind.as_str() == name)
    }

    /// Whether this is a message rather than a transaction.
    pub fn is_message(self) -> bool {
        matches!(self, Self::BitcoinMessage | Self::SolanaMessage)
    }
}

impl PayloadKind {
    /// Whether this kind of payload may be detached from its intent. The other decoders are designed for at most 64
    /// KiB.
    pub fn may_be_detached(self) -> bool {
        matches!(self, Self::Iso20022 | Self::Wallet(WalletKind::Psbt))
    }

    /// The purpose that a key must have to sign such a payload.
    pub fn purpose(self) -> Purpose {
        match self {
            // Payment files and typed data can both move value. A message key would sign them under the rules for
            // messages.
            Self::EvmTransaction | Self::Iso20022 | Self::TypedData => Purpose::Transaction,
            // Bitcoin and Solana messages prove control of the addresses that hold funds. No chain accepts their
            // formats as a transaction.
            Self::Wallet(_) => Purpose::Transaction,
            Self::Message | Self::PersonalMessage => Purpose::Message,
            Self::RawDigest | Self::RawDigests => Purpose::Raw,
        }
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
            Self::Psbt => PayloadKind::Wallet(WalletKind::Psbt),
            Self::BitcoinMessage => PayloadKind::Wallet(WalletKind::BitcoinMessage),
            Self::SolanaTransaction => PayloadKind::Wallet(WalletKind::SolanaTransaction),
            Self::SolanaMessage => PayloadKind::Wallet(WalletKind::SolanaMessage),
            _ => return None,
        })
    }
}

impl Action {
    /// Returns the content kind of this action's parameters, or `None` for signing, whose content is a payload.
    pub fn order_kind(self) -> Option<ContentKind> {
        Some(match self {
            Self::Sign => return None,
            Self::CreateKey => ContentKind::KeySpec,
            Self::CreateHsmKey => ContentKind::HsmKeySpec,
            Self::GenerateDataKey | Self::Wrap | Self::Unwrap | Self::Rewrap => ContentKind::WrapSpec,
            Self::CreateKek | Self::ChangeKek => ContentKind::KekSpec,
            Self::Freeze => ContentKind::FreezeSpec,
            Self::Unfreeze => ContentKind::UnfreezeSpec,
            Self::RetireKey | Self::DestroyKey => ContentKind::KeyEnd,
            Self::RefreshKey | Self::RepairKey | Self::ReshareKey => ContentKind::ShareOrder,
            Self::VetoPolicy => ContentKind::VetoSpec,
            Self::CreateDomain => ContentKind::DomainSpec,
            Self::ChangeDomain => ContentKind::DomainChange,
            Self::Tokenize
            | Self::Reveal
            | Self::SearchToken
            | Self::ShowToken
            | Self::DeleteToken
            | Self::SuspendToken
            | Self::ResumeToken
            | Self::TokenizeMany
            | Self::RevealMany => ContentKind::TokenCall,
        })
    }
}

impl Intent {
    /// The kind of the payload that this intent asks to sign.
    ///
    /// # Errors
    /// `MALFORMED` if the intent has another action, or its content is not a payload.
    pub fn payload_kind(&self) -> Result<PayloadKind, Refusal> {
        if self.action != Action::Sign {
            return Err(Refusal::malformed("action"));
        }
        self.kind.payload().ok_or_else(|| Refusal::malformed("kind"))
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
