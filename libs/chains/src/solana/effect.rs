//! Describes one instruction of an opaque transaction, for rules and approvers.
//!
//! Rules see only names. An instruction that gives funds or control to somebody else therefore has a *variant* in its
//! name, as in `Stake.Withdraw(OtherRecipient)`. An account from a lookup table always counts as somebody else's.
//!
//! Approvers sign these texts, so their wording can change only with a new bundle edition.

mod control;

use super::address::{CLOCK_SYSVAR, RENT_SYSVAR, STAKE, SYSTEM, TOKEN, TOKEN_2022, VOTE, address};
use super::message::{Instruction, Key, Message};
use super::names::{self, Named, STAKE_AUTHORITIES, TOKEN_AUTHORITIES, UNKNOWN, VOTE_AUTHORITIES, nth};
use super::owners::OwnAddresses;
use control::{Control, Holder, INITIALIZERS};
use tally_domain::{Edition, EditionRule};

/// An instruction's name for rules, and its description for approvers.
pub(super) struct Effect {
    /// `Program.Instruction` with any variant, or the address of an unknown program.
    pub(super) name: String,
    /// The accounts and amounts that matter, as the predicates of sentences.
    pub(super) details: Vec<String>,
}

impl Effect {
    fn new(program: &str, name: &str, variant: Option<String>, details: Vec<String>) -> Self {
        let variant = variant.map(|text| format!("({text})")).unwrap_or_default();
        Self { name: format!("{program}.{name}{variant}"), details }
    }
}

/// The variant of a name, and the detail.
type Reading = (Option<String>, Option<String>);

/// Describes the instruction at an index of the message.
pub(super) fn of(
    edition: Edition,
    message: &Message<'_>,
    own: &OwnAddresses<'_>,
    index: usize,
    instruction: &Instruction<'_>,
) -> Effect {
    let Some(Named { program, name, arguments }) = names::named(instruction) else {
        return Effect { name: address(instruction.program), details: Vec::new() };
    };
    let reader =
        Reader { edition, message, own, index, accounts: message.accounts_of(instruction).collect(), arguments };
    if edition.has(EditionRule::SolanaAccountControl)
        && let Some(Control { account, holders }) = reader.control(instruction.program, name)
    {
        let variant = holders.iter().find_map(|holder| reader.unless_ours(holder.key, holder.role.variant()));
        let appointment = |holder: &Holder| reader.appoints_for(account, holder.key, holder.role.text());
        return Effect::new(program, name, variant, holders.iter().map(appointment).collect());
    }
    let (variant, detail) = match *instruction.program {
        SYSTEM => reader.system(name),
        STAKE => reader.stake(name),
        VOTE => reader.vote(name),
        TOKEN | TOKEN_2022 => reader.token(name),
        _ => (None, None),
    };
    Effect::new(program, name, variant, detail.into_iter().collect())
}

struct Reader<'a> {
    edition: Edition,
    message: &'a Message<'a>,
    own: &'a OwnAddresses<'a>,
    index: usize,
    accounts: Vec<Option<Key>>,
    arguments: &'a [u8],
}

impl Reader<'_> {
    fn system(&self, name: &str) -> Reading {
        match name {
            "Transfer" => (None, self.sends(self.account(1))),
            "WithdrawNonceAccount" => self.withdrawal(),
            "CreateAccount" => self.creation(self.account(1), Some(0)),
            "CreateAccountAllowPrefund" if self.edition.has(EditionRule::SolanaAccountControl) => {
                self.creation(self.account(0), Some(0))
            }
            // The base key and the length-prefixed seed come first.
            "CreateAccountWithSeed" => {
                let at = self.number(32).and_then(|length| usize::try_from(length).ok()?.checked_add(40));
                self.creation(self.account(1), at)
            }
            "InitializeNonceAccount" | "AuthorizeNonceAccount" => {
                (self.unless_ours(self.bytes(0), "OtherAuthority"), Some(self.appoints(self.bytes(0), "authority")))
            }
            "AdvanceNonceAccount" => {
                let nonce = self.show(self.account(0));
                let authority = self.show(self.account(2));
                (None, Some(format!("advances the nonce account {nonce}, with the authority {authority}")))
            }
            _ => (None, None),
        }
    }

    fn stake(&self, name: &str) -> Reading {
        let stake = self.show(self.account(0));
        let authorize = |at, to| self.authorization(STAKE_AUTHORITIES, at, to);
        match name {
            // The two authorities are followed by the time and the epoch at which a lockup ends.
            "Initialize" => self.new_stake(self.bytes(0), self.bytes(32), self.bytes(64) != Some([0; 16])),
            "InitializeChecked" => {
                let after_rent = |position| self.account_after(1, &RENT_SYSVAR, position);
                self.new_stake(after_rent(1), after_rent(2), false)
            }
            "Authorize" | "AuthorizeWithSeed" => authorize(32, self.bytes(0)),
            "AuthorizeChecked" => authorize(0, self.account_after(1, &CLOCK_SYSVAR, 2)),
            "AuthorizeCheckedWithSeed" => authorize(0, self.account_after(2, &CLOCK_SYSVAR, 2)),
            "DelegateStake" => {
                (None, Some(format!("delegates {stake} to the vote account {}", self.show(self.account(1)))))
            }
            "Deactivate" => (None, Some(format!("deactivates {stake}"))),
            "Split" => (None, self.sends(self.account(1))),
            "Withdraw" => self.withdrawal(),
            _ => (None, None),
        }
    }

    fn vote(&self, name: &str) -> Reading {
        match name {
            "Authorize" => self.authorization(VOTE_AUTHORITIES, 32, self.bytes(0)),
            "AuthorizeChecked" | "AuthorizeCheckedWithSeed" => self.authorization(VOTE_AUTHORITIES, 0, self.account(3)),
            "AuthorizeWithSeed" => (self.authorization(VOTE_AUTHORITIES, 0, None).0, None),
            "Withdraw" => self.withdrawal(),
            _ => (None, None),
        }
    }

    fn token(&self, name: &str) -> Reading {
        let first_argument = self.arguments.first().copied();
        let units = |verb: &str, mint: Option<usize>, to: usize| {
            let mint = mint.map(|position| match self.account(position) {
                Some(mint) => format!(" of the mint {}", address(&mint)),
                None => " of an unknown mint".into(),
            });
            Some(format!(
                "{verb} {} units{} to {}",
                self.number(0)?,
                mint.unwrap_or_default(),
                self.show(self.account(to))
            ))
        };
        match name {
            "Transfer" => (None, units("sends", None, 1)),
            "TransferChecked" | "TransferCheckedWithFee" => (None, units("sends", Some(1), 2)),
            "Approve" => (None, units("gives an allowance of", None, 1)),
            "ApproveChecked" => (None, units("gives an allowance of", Some(1), 2)),
            "SetAuthority" => {
                let role = nth(TOKEN_AUTHORITIES, first_argument.map(u32::from));
                let new_authority = self.bytes(2).filter(|_| self.bytes(1) == Some([1]));
                (Some(role.into()), new_authority.map(|key| self.appoints(Some(key), &format!("{role} authority"))))
            }
            "CloseAccount" | "WithdrawExcessLamports" | "UnwrapLamports" => {
                let account = self.show(self.account(0));
                let to = self.account(1);
                (self.unless_ours(to, "OtherRecipient"), Some(format!("sends SOL from {account} to {}", self.show(to))))
            }
            // An extension has instructions of its own, which the next byte selects.
            _ if name.ends_with("Extension") => (first_argument.map(|number| number.to_string()), None),
            _ => (None, None),
        }
    }

    /// `at` is the offset of the lamports, which the size and the owning program follow. Anybody can initialize an
    /// account that the transaction leaves uninitialized, and take its SOL.
    fn creation(&self, account: Option<Key>, at: Option<usize>) -> Reading {
        let owner = at.and_then(|at| self.bytes::<32>(at.checked_add(16)?));
        let initializes = |one: &Instruction<'_>| {
            let is_for_account = account.is_some() && self.message.accounts_of(one).next() == Some(account);
            let name = names::named(one).map_or(UNKNOWN, |named| named.name);
            let is_initializer = if self.edition.has(EditionRule::SolanaAccountControl) {
                INITIALIZERS.contains(&name)
            } else {
                name.starts_with("Initialize")
            };
            is_for_account && Some(*one.program) == owner && is_initializer
        };
        let is_initialized = self.message.instructions.iter().skip(self.index + 1).any(initializes);
        let detail = at.and_then(|at| self.number(at)).zip(owner).map(|(lamports, owner)| {
            let account = self.show(account);
            let owner = names::program_text(&owner);
            format!("puts {} into {account}, a new account of the program {owner}", sol_text(lamports))
        });
        ((!is_initialized).then(|| "Uninitialized".into()), detail)
    }

    fn new_stake(&self, staker: Option<Key>, withdrawer: Option<Key>, has_lockup: bool) -> Reading {
        let variant = self.unless_ours(withdrawer, "OtherWithdrawer").or_else(|| has_lockup.then(|| "Lockup".into()));
        let appointment = self.appoints(withdrawer, "withdrawer");
        let lockup = if has_lockup { ", with a lockup" } else { "" };
        let detail = format!("{appointment}, and {} its staker{lockup}", self.show(staker));
        (variant.or_else(|| self.unless_ours(staker, "OtherStaker")), Some(detail))
    }

    /// `at` is the offset of the number that selects one of the `roles`.
    fn authorization(&self, roles: &'static str, at: usize, new_authority: Option<Key>) -> Reading {
        let role = nth(roles, self.bytes(at).map(u32::from_le_bytes));
        (Some(role.into()), Some(self.appoints(new_authority, &role.to_lowercase())))
    }

    fn withdrawal(&self) -> Reading {
        (self.unless_ours(self.account(1), "OtherRecipient"), self.sends(self.account(1)))
    }

    fn sends(&self, to: Option<Key>) -> Option<String> {
        Some(format!("sends {} from {} to {}", sol_text(self.number(0)?), self.show(self.account(0)), self.show(to)))
    }

    fn appoints(&self, key: Option<Key>, role: &str) -> String {
        self.appoints_for(self.account(0), key, role)
    }

    fn appoints_for(&self, account: Option<Key>, key: Option<Key>, role: &str) -> String {
        format!("makes {} the {role} of {}", self.show(key), self.show(account))
    }

    fn unless_ours(&self, key: Option<Key>, variant: &str) -> Option<String> {
        (!key.is_some_and(|key| self.own.is_main_signer(&key))).then(|| variant.into())
    }

    fn show(&self, key: Option<Key>) -> String {
        match key.map(|key| (address(&key), self.own.path(&key))) {
            Some((address, Some(path))) => format!("{address} (this key's own address {path})"),
            Some((address, None)) => address,
            None => "an unknown account".into(),
        }
    }

    fn account(&self, position: usize) -> Option<Key> {
        self.accounts.get(position).copied().flatten()
    }

    /// An account of an instruction that may have a sysvar at `sysvar_position`. `position` does not count the sysvar.
    fn account_after(&self, sysvar_position: usize, sysvar: &Key, position: usize) -> Option<Key> {
        self.account(position + usize::from(self.account(sysvar_position)? == *sysvar))
    }

    fn bytes<const N: usize>(&self, at: usize) -> Option<[u8; N]> {
        self.arguments.get(at..)?.first_chunk().copied()
    }

    fn number(&self, at: usize) -> Option<u64> {
        self.bytes(at).map(u64::from_le_bytes)
    }
}

fn sol_text(lamports: u64) -> String {
    const LAMPORTS_PER_SOL: u64 = 1_000_000_000;
    let exact = format!("{}.{:09}", lamports / LAMPORTS_PER_SOL, lamports % LAMPORTS_PER_SOL);
    format!("{} SOL", exact.trim_end_matches('0').trim_end_matches('.'))
}
