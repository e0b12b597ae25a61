//! The table of all actions, with the properties that nodes decide on. `docs/internals/adding-an-action.md` has the
//! steps for adding one.
//!
//! These types are not part of the SDK's frozen interface, and gain variants.

use super::Action;
use crate::base::edition::{Edition, EditionRule};

/// What an action does. Limits can apply to the first three effects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It signs a payload.
    Signs,
    /// It wraps or unwraps data with a KEK.
    Wraps,
    /// It stores, finds or discloses card data.
    UsesCards,
    /// It shows or changes the state of card tokens.
    HandlesTokens,
    /// It manages keys, token domains or the cluster.
    Manages,
}

/// How nodes hold a request that is pending approval, and which of them must promise to honour its cancellation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pending {
    /// The request cannot wait for approval.
    Never,
    /// The holders of the key carry it out.
    KeyUse,
    /// Nodes vote to create a key or to lift freezes.
    Administration,
    /// The home node changes a KEK or a token domain by itself.
    ChangeAtHome,
    /// A majority certifies the retirement or destruction of a key.
    Retirement,
    /// A quorum certifies a key's next epoch.
    NewShares,
}

/// The check for freezes that a policy query makes in place of the action's admission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FreezeCheck {
    /// No freeze blocks the action.
    Exempt,
    /// A freeze of the key or the cluster blocks it, and so does the key's retirement.
    Key,
    /// A freeze of the cluster blocks it, once the policy has permitted it.
    Creation,
    /// The key's retirement blocks it. A freeze blocks only a reshare.
    NewShares,
    /// The key must be retired, and not frozen.
    Destruction,
}

struct Row {
    category: Action,
    name: &'static str,
    effect: Effect,
    pending: Pending,
    freeze_check: FreezeCheck,
}

const fn row(category: Action, name: &'static str, effect: Effect, pending: Pending, freeze_check: FreezeCheck) -> Row {
    Row { category, name, effect, pending, freeze_check }
}

macro_rules! table {
    (
        categories { $($plain:ident: $($plain_column:expr),+;)+ }
        exact { $($exact:ident in $category:ident: $($exact_column:expr),+;)+ }
    ) => {
        /// Every action that this version knows. [`super::Intent::action_kind`] reads it from an intent.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum ActionKind {
            $(#[doc = concat!("[`Action::", stringify!($plain), "`] itself.")] $plain,)+
            $(#[doc = concat!("An exact action of the category [`Action::", stringify!($category), "`].")] $exact,)+
        }

        impl ActionKind {
            pub const ALL: &[Self] = &[$(Self::$plain,)+ $(Self::$exact,)+];

            /// The actions that an intent names in its content.
            pub const EXACT: &[Self] = &[$(Self::$exact,)+];

            /// The category's own action. Use it where there is no intent, as for a stored row or a cancellation.
            pub fn of_category(category: Action) -> Self {
                match category { $(Action::$plain => Self::$plain,)+ }
            }

            const fn row(self) -> Row {
                match self {
                    $(Self::$plain => row(Action::$plain, $($plain_column),+),)+
                    $(Self::$exact => row(Action::$category, $($exact_column),+),)+
                }
            }
        }
    };
}

table! {
    categories {
        Sign: "sign", Effect::Signs, Pending::KeyUse, FreezeCheck::Key;
        CreateKey: "create_key", Effect::Manages, Pending::Administration, FreezeCheck::Creation;
        CreateHsmKey: "create_hsm_key", Effect::Manages, Pending::Administration, FreezeCheck::Creation;
        GenerateDataKey: "generate_data_key", Effect::Wraps, Pending::Never, FreezeCheck::Key;
        Wrap: "wrap", Effect::Wraps, Pending::Never, FreezeCheck::Key;
        Unwrap: "unwrap", Effect::Wraps, Pending::Never, FreezeCheck::Key;
        Rewrap: "rewrap", Effect::Wraps, Pending::Never, FreezeCheck::Key;
        CreateKek: "create_kek", Effect::Manages, Pending::Administration, FreezeCheck::Creation;
        ChangeKek: "change_kek", Effect::Manages, Pending::ChangeAtHome, FreezeCheck::Key;
        Freeze: "freeze", Effect::Manages, Pending::Never, FreezeCheck::Exempt;
        Unfreeze: "unfreeze", Effect::Manages, Pending::Administration, FreezeCheck::Exempt;
        RetireKey: "retire_key", Effect::Manages, Pending::Retirement, FreezeCheck::Exempt;
        DestroyKey: "destroy_key", Effect::Manages, Pending::Retirement, FreezeCheck::Destruction;
        RefreshKey: "refresh_key", Effect::Manages, Pending::NewShares, FreezeCheck::NewShares;
        RepairKey: "repair_key", Effect::Manages, Pending::NewShares, FreezeCheck::NewShares;
        ReshareKey: "reshare_key", Effect::Manages, Pending::NewShares, FreezeCheck::NewShares;
        VetoPolicy: "veto_policy", Effect::Manages, Pending::Never, FreezeCheck::Exempt;
        CreateDomain: "create_domain", Effect::Manages, Pending::Administration, FreezeCheck::Creation;
        ChangeDomain: "change_domain", Effect::Manages, Pending::ChangeAtHome, FreezeCheck::Key;
        Tokenize: "tokenize", Effect::UsesCards, Pending::Never, FreezeCheck::Key;
        Reveal: "reveal", Effect::UsesCards, Pending::KeyUse, FreezeCheck::Key;
        SearchToken: "search_token", Effect::UsesCards, Pending::Never, FreezeCheck::Key;
        ShowToken: "show_token", Effect::HandlesTokens, Pending::Never, FreezeCheck::Key;
        DeleteToken: "delete_token", Effect::HandlesTokens, Pending::Never, FreezeCheck::Key;
        TokenizeMany: "tokenize_many", Effect::UsesCards, Pending::Never, FreezeCheck::Key;
        RevealMany: "reveal_many", Effect::UsesCards, Pending::Never, FreezeCheck::Key;
        SuspendToken: "suspend_token", Effect::HandlesTokens, Pending::Never, FreezeCheck::Key;
        ResumeToken: "resume_token", Effect::HandlesTokens, Pending::Never, FreezeCheck::Key;
    }
    exact {
        SignBip137 in Sign: "sign_bip137", Effect::Signs, Pending::KeyUse, FreezeCheck::Key;
        SignTrial in Sign: "sign_trial", Effect::Signs, Pending::KeyUse, FreezeCheck::Key;
        SignJwt in Sign: "sign_jwt", Effect::Signs, Pending::KeyUse, FreezeCheck::Key;
        SignTransaction in Sign: "sign_transaction", Effect::Signs, Pending::KeyUse, FreezeCheck::Key;
        ImportKey in CreateKey: "import_key", Effect::Manages, Pending::Administration, FreezeCheck::Creation;
        ImportHsmKey in CreateHsmKey: "import_hsm_key", Effect::Manages, Pending::Administration, FreezeCheck::Creation;
        UpdateCard in Tokenize: "update_card", Effect::UsesCards, Pending::Never, FreezeCheck::Key;
        ListTokens in ShowToken: "list_tokens", Effect::HandlesTokens, Pending::Never, FreezeCheck::Key;
        Forward in Reveal: "forward", Effect::UsesCards, Pending::KeyUse, FreezeCheck::Key;
        Export in Reveal: "export", Effect::UsesCards, Pending::KeyUse, FreezeCheck::Key;
    }
}

impl ActionKind {
    /// The name in intents, responses, logs and commands.
    pub const fn as_str(self) -> &'static str {
        self.row().name
    }

    /// The action with this name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|action| action.as_str() == name)
    }

    /// The value in an intent's `action` field, in a cancellation and in the store.
    pub const fn category(self) -> Action {
        self.row().category
    }

    pub fn effect(self) -> Effect {
        self.row().effect
    }

    /// How a request waits for approval.
    pub fn pending(self) -> Pending {
        self.row().pending
    }

    /// How a policy query checks for freezes.
    pub fn freeze_check(self) -> FreezeCheck {
        self.row().freeze_check
    }

    /// Whether the action creates a key, creates or changes a KEK or a token domain, or lifts freezes. These actions
    /// can be pending approval from bundle edition 3 on.
    pub fn is_administrative(self) -> bool {
        matches!(self.pending(), Pending::Administration | Pending::ChangeAtHome)
    }

    /// Whether a node may forget the request's ID. A second such call neither moves money nor overwrites data.
    pub fn tombstone_can_expire(self, edition: Edition) -> bool {
        match self {
            Self::Tokenize | Self::TokenizeMany | Self::Reveal | Self::RevealMany => true,
            Self::ShowToken | Self::ListTokens | Self::SearchToken | Self::SignJwt => {
                edition.has(EditionRule::MoreTombstonesExpire)
            }
            _ => self.effect() == Effect::Wraps,
        }
    }

    /// Whether the action can be pending approval, and its client can cancel it, under the newest bundle edition.
    pub fn is_cancellable(self) -> bool {
        self.pending() != Pending::Never
    }
}
