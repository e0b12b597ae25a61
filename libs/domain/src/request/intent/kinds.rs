//! The actions and content types of an intent, with their numbers on the wire.

use super::ActionKind;
use crate::base::scheme::{HsmScheme, Purpose, Scheme};

/// The operation that a client asks for.
///
/// This list is closed, because programs match it exhaustively. A new action is an [`ActionKind`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Sign the content with the key.
    Sign,
    /// Create the key by distributed key generation; the content is a [`super::KeySpec`].
    CreateKey,
    /// Create the key in a node's HSM; the content is a [`crate::keys::hsm_key::HsmKeySpec`].
    CreateHsmKey,
    /// Generate a data key and wrap it with the KEK; the content is a [`crate::keys::wrap::WrapSpec`], here and in the
    /// next three.
    GenerateDataKey,
    /// Wrap with the KEK the plaintext that travels beside the intent.
    Wrap,
    /// Unwrap data that the KEK wrapped.
    Unwrap,
    /// Unwrap data that the KEK wrapped and wrap it again, without showing the plaintext.
    Rewrap,
    /// Create the KEK in a node's HSM; the content is a [`crate::keys::kek::KekSpec`].
    CreateKek,
    /// Change the KEK; the content is a [`crate::keys::kek::KekSpec`].
    ChangeKek,
    /// Freeze the key or the whole cluster. The content is a [`crate::cluster::freeze::FreezeSpec`].
    Freeze,
    /// Lift freezes; the content is a [`crate::cluster::freeze::UnfreezeSpec`].
    Unfreeze,
    /// Retire the key: it signs nothing any more.
    RetireKey,
    /// Destroy the secret of a retired key.
    DestroyKey,
    /// Give the key's holders new shares; the content is a [`crate::keys::key::change::ShareChangeParams`], here and in
    /// the next two.
    RefreshKey,
    /// Give the key's holders new shares, also those that have lost theirs.
    RepairKey,
    /// Give other nodes shares of the key, or change its threshold.
    ReshareKey,
    /// Veto a policy bundle; the content is a [`crate::cluster::activation::VetoSpec`].
    VetoPolicy,
    /// Create a token domain in a node's HSM; the content is the domain's specification.
    CreateDomain,
    /// Rotate, suspend or delete a token domain; the content says which.
    ChangeDomain,
    /// Store a card number and return a card token. The content of this and all following actions is a `TokenCall`.
    Tokenize,
    /// Reveal a card number, or part of it.
    Reveal,
    /// Find the card tokens of a card number.
    SearchToken,
    /// Show a card token's state and the card's non-secret properties.
    ShowToken,
    /// Destroy the card number behind a card token, or all card numbers of a subject.
    DeleteToken,
    /// Suspend a card token. It cannot be used or revealed until it is resumed.
    SuspendToken,
    /// Resume a suspended card token.
    ResumeToken,
    /// Open a stream that tokenizes card numbers.
    TokenizeMany,
    /// Open a stream that reveals card tokens.
    RevealMany,
}

impl Action {
    /// The actions that can be pending approval before bundle edition 3. See also [`Self::is_cancellable`].
    pub const CANCELLABLE: [Self; 7] = [
        Self::Sign,
        Self::Reveal,
        Self::RetireKey,
        Self::DestroyKey,
        Self::RefreshKey,
        Self::RepairKey,
        Self::ReshareKey,
    ];

    /// The name in responses, logs and commands.
    pub fn as_str(self) -> &'static str {
        ActionKind::of_category(self).as_str()
    }

    /// As [`ActionKind::is_administrative`].
    pub fn is_administrative(self) -> bool {
        ActionKind::of_category(self).is_administrative()
    }

    /// As [`ActionKind::is_cancellable`].
    pub fn is_cancellable(self) -> bool {
        ActionKind::of_category(self).is_cancellable()
    }

    /// The cancellable action with this name, as [`Self::as_str`] returns it.
    pub fn cancellable_named(name: &str) -> Option<Self> {
        let all = (0..=u32::from(u8::MAX)).filter_map(Self::from_number);
        all.filter(|action| action.is_cancellable()).find(|action| action.as_str() == name)
    }
}

/// Type of an intent's content. It decides how every node decodes the content.
///
/// This list is closed, because programs match it exhaustively. A new kind is an [`super::ExactAction`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContentKind {
    /// A raw unsigned EVM transaction (EIP-2718 type byte and RLP).
    EvmTransaction,
    /// A message. Ed25519 signs it as it is, threshold ECDSA under the EIP-191 prefix, Taproot keys as BIP-340's tagged
    /// hash. A key in an HSM signs the bytes as they are, hashed with SHA-256 where the scheme signs a digest (JWS).
    Message,
    /// A [`super::KeySpec`].
    KeySpec,
    /// A 32-byte digest of content that no node decodes; for keys of purpose [`Purpose::Raw`]. For a Taproot output
    /// that commits to scripts, their Merkle root follows (BIP-341).
    RawDigest,
    /// A file of bank payments (ISO 20022 pain.001): its exact bytes are signed.
    Iso20022,
    /// A [`crate::keys::hsm_key::HsmKeySpec`].
    HsmKeySpec,
    /// A [`crate::keys::wrap::WrapSpec`].
    WrapSpec,
    /// A [`crate::keys::kek::KekSpec`].
    KekSpec,
    /// A [`crate::cluster::freeze::FreezeSpec`].
    FreezeSpec,
    /// A [`crate::cluster::freeze::UnfreezeSpec`].
    UnfreezeSpec,
    /// The parameters for retiring or destroying a key. They are empty, because the action and key name suffice. With
    /// non-empty content, this kind marks an [`super::ExactAction`].
    KeyEnd,
    /// A [`crate::keys::key::change::ShareChangeParams`].
    ShareOrder,
    /// A [`crate::cluster::activation::VetoSpec`].
    VetoSpec,
    /// Specification of a token domain.
    DomainSpec,
    /// A change to a token domain.
    DomainChange,
    /// A card tokenization call.
    TokenCall,
    /// Typed data (EIP-712) as the JSON that wallets are given; for keys of purpose [`Purpose::Transaction`], because
    /// contracts move value when they are shown its signature.
    TypedData,
    /// A message under the EIP-191 prefix, whatever backs the key.
    PersonalMessage,
    /// A list of [`crate::request::signatures::RawDigest`]: one signature for each, in its order.
    RawDigests,
    /// A partially signed Bitcoin transaction (BIP-174, BIP-370), binary.
    Psbt,
    /// A message that a transaction key signs according to BIP-322.
    BitcoinMessage,
    /// A [`crate::request::solana::SolanaTransaction`].
    SolanaTransaction,
    /// Text that a transaction key signs as a Solana off-chain message.
    SolanaMessage,
}

/// Numbers on the wire; zero is never a value, so that a missing field is refused.
macro_rules! numbers {
    ($t:ident { $($v:ident = $n:literal),+ $(,)? }) => {
        impl $t {
            /// The number on the wire.
            pub fn number(self) -> u32 {
                match self { $(Self::$v => $n),+ }
            }

            /// Reads the number on the wire.
            pub fn from_number(n: u32) -> Option<Self> {
                match n { $($n => Some(Self::$v),)+ _ => None }
            }
        }
    };
}

/// Describes each action: its number on the wire, and the content kind of its parameters.
macro_rules! actions {
    ($($action:ident = $number:literal, $params:expr;)+) => {
        numbers!(Action { $($action = $number),+ });

        impl Action {
            /// Returns the content kind of this action's parameters, or `None` for signing, whose content is a payload.
            pub fn order_kind(self) -> Option<ContentKind> {
                match self { $(Self::$action => $params),+ }
            }
        }
    };
}
actions! {
    Sign = 1, None;
    CreateKey = 2, Some(ContentKind::KeySpec);
    CreateHsmKey = 3, Some(ContentKind::HsmKeySpec);
    GenerateDataKey = 4, Some(ContentKind::WrapSpec);
    Wrap = 5, Some(ContentKind::WrapSpec);
    Unwrap = 6, Some(ContentKind::WrapSpec);
    Rewrap = 7, Some(ContentKind::WrapSpec);
    CreateKek = 8, Some(ContentKind::KekSpec);
    ChangeKek = 9, Some(ContentKind::KekSpec);
    Freeze = 20, Some(ContentKind::FreezeSpec);
    Unfreeze = 21, Some(ContentKind::UnfreezeSpec);
    RetireKey = 22, Some(ContentKind::KeyEnd);
    DestroyKey = 23, Some(ContentKind::KeyEnd);
    RefreshKey = 24, Some(ContentKind::ShareOrder);
    RepairKey = 25, Some(ContentKind::ShareOrder);
    ReshareKey = 26, Some(ContentKind::ShareOrder);
    VetoPolicy = 30, Some(ContentKind::VetoSpec);
    CreateDomain = 40, Some(ContentKind::DomainSpec);
    ChangeDomain = 41, Some(ContentKind::DomainChange);
    Tokenize = 42, Some(ContentKind::TokenCall);
    Reveal = 43, Some(ContentKind::TokenCall);
    SearchToken = 44, Some(ContentKind::TokenCall);
    ShowToken = 45, Some(ContentKind::TokenCall);
    DeleteToken = 46, Some(ContentKind::TokenCall);
    TokenizeMany = 47, Some(ContentKind::TokenCall);
    RevealMany = 48, Some(ContentKind::TokenCall);
    SuspendToken = 49, Some(ContentKind::TokenCall);
    ResumeToken = 50, Some(ContentKind::TokenCall);
}
numbers!(ContentKind {
    EvmTransaction = 1,
    Message = 2,
    KeySpec = 3,
    RawDigest = 4,
    Iso20022 = 5,
    HsmKeySpec = 6,
    WrapSpec = 7,
    KekSpec = 8,
    FreezeSpec = 20,
    UnfreezeSpec = 21,
    KeyEnd = 22,
    ShareOrder = 24,
    VetoSpec = 30,
    DomainSpec = 40,
    DomainChange = 41,
    TokenCall = 42,
    TypedData = 50,
    PersonalMessage = 51,
    RawDigests = 52,
    Psbt = 60,
    BitcoinMessage = 61,
    SolanaTransaction = 62,
    SolanaMessage = 63,
});
numbers!(Scheme { EcdsaSecp256k1 = 1, Ed25519 = 2, Taproot = 3 });
numbers!(HsmScheme { EcdsaP256 = 1, EcdsaSecp256k1 = 2, Ed25519 = 3, Rsa3072 = 4 });
numbers!(Purpose { Transaction = 1, Message = 2, Raw = 3, Wrap = 4, Tokenize = 5 });
