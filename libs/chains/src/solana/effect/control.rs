//! Reads who will control a new account, from edition 4. Whoever controls an account can take the SOL in it.
//!
//! The positions and offsets are those of each program's own source.

use super::Reader;
use crate::solana::address::{ASSOCIATED_TOKEN, LOADER, LOOKUP_TABLE, TOKEN, TOKEN_2022, VOTE};
use crate::solana::message::Key;

/// The instructions after which nobody else can initialize an account. The others whose names begin with `Initialize`,
/// such as `InitializeImmutableOwner`, only prepare it.
pub(super) const INITIALIZERS: [&str; 12] = [
    "Initialize",
    "InitializeChecked",
    "InitializeNonceAccount",
    "InitializeAccount",
    "InitializeAccount2",
    "InitializeAccount3",
    "InitializeAccountV2",
    "InitializeMint",
    "InitializeMint2",
    "InitializeMultisig",
    "InitializeMultisig2",
    "InitializeBuffer",
];

/// A new account, and the addresses that get power over it. The most powerful comes first.
pub(super) struct Control {
    pub(super) account: Option<Key>,
    pub(super) holders: Vec<Holder>,
}

pub(super) struct Holder {
    pub(super) role: Role,
    /// `None` if the address is in a lookup table, or missing.
    pub(super) key: Option<Key>,
}

#[derive(Clone, Copy)]
pub(super) enum Role {
    Owner,
    Signer,
    Withdrawer,
    Collector,
    Voter,
    /// One of several authorities, or the only one, with its words for approvers.
    Authority(&'static str),
}

impl Role {
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Signer => "signer",
            Self::Withdrawer => "withdrawer",
            Self::Collector => "collector",
            Self::Voter => "voter",
            Self::Authority(text) => text,
        }
    }

    /// The variant of the instruction's name if somebody else has this role.
    pub(super) fn variant(self) -> &'static str {
        match self {
            Self::Owner => "OtherOwner",
            Self::Signer => "OtherSigner",
            Self::Withdrawer => "OtherWithdrawer",
            Self::Collector => "OtherCollector",
            Self::Voter => "OtherVoter",
            Self::Authority(_) => "OtherAuthority",
        }
    }

    fn of(self, key: Option<Key>) -> Holder {
        Holder { role: self, key }
    }
}

impl Reader<'_> {
    /// Returns `None` for other instructions, and for those of stakes and nonces, which every edition reads.
    pub(super) fn control(&self, program: &Key, name: &str) -> Option<Control> {
        let authority = |position| vec![Role::Authority("authority").of(self.account(position))];
        let (position, holders) = match (*program, name) {
            (TOKEN | TOKEN_2022, _) => (0, self.token_holders(name)?),
            (VOTE, _) => (0, self.vote_holders(name)?),
            (ASSOCIATED_TOKEN, "Create" | "CreateIdempotent") => (1, vec![Role::Owner.of(self.account(2))]),
            (LOOKUP_TABLE, "CreateLookupTable") | (LOADER, "InitializeBuffer") => (0, authority(1)),
            (LOADER, "DeployWithMaxDataLen") => (2, authority(7)),
            _ => return None,
        };
        Some(Control { account: self.account(position), holders })
    }

    fn token_holders(&self, name: &str) -> Option<Vec<Holder>> {
        let signers = |first| self.accounts.iter().skip(first).map(|key| Role::Signer.of(*key)).collect();
        Some(match name {
            "InitializeAccount" => vec![Role::Owner.of(self.account(2))],
            "InitializeAccount2" | "InitializeAccount3" => vec![Role::Owner.of(self.bytes(0))],
            "InitializeMultisig" => signers(2),
            "InitializeMultisig2" => signers(1),
            // The decimals come first.
            "InitializeMint" | "InitializeMint2" => {
                let minter = Role::Authority("MintTokens authority").of(self.bytes(1));
                std::iter::once(minter).chain(self.optional_authority("FreezeAccount authority", 33)).collect()
            }
            "InitializeMintCloseAuthority" => self.optional_authority("CloseMint authority", 0).into_iter().collect(),
            "InitializePermanentDelegate" => vec![Role::Authority("PermanentDelegate authority").of(self.bytes(0))],
            "InitializeTransferFeeConfig" => {
                let first = self.optional_authority("TransferFeeConfig authority", 0);
                let second_at = if first.is_some() { 33 } else { 1 };
                first.into_iter().chain(self.optional_authority("WithheldWithdraw authority", second_at)).collect()
            }
            _ => return None,
        })
    }

    /// A zero byte says that there is no such authority. Otherwise its address follows that byte.
    fn optional_authority(&self, text: &'static str, at: usize) -> Option<Holder> {
        (self.bytes(at) != Some([0])).then(|| Role::Authority(text).of(self.bytes(at + 1)))
    }

    /// The validator's identity comes first in both versions. It has no power over the account.
    fn vote_holders(&self, name: &str) -> Option<Vec<Holder>> {
        let voter = Role::Voter.of(self.bytes(32));
        match name {
            "InitializeAccount" => Some(vec![Role::Withdrawer.of(self.bytes(64)), voter]),
            // The voter's BLS key and its proof, of 48 and 96 bytes, precede the withdrawer. The collectors receive the
            // commissions, unless those stay in the vote account.
            "InitializeAccountV2" => {
                let mut holders = vec![Role::Withdrawer.of(self.bytes(64 + 48 + 96))];
                let is_elsewhere = |key: &Option<Key>| key.is_none() || *key != self.account(0);
                let collectors = [self.account(2), self.account(3)].into_iter().filter(is_elsewhere);
                holders.extend(collectors.map(|key| Role::Collector.of(key)));
                holders.push(voter);
                Some(holders)
            }
            _ => None,
        }
    }
}
