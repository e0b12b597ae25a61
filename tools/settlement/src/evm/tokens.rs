//! Decides whether what was signed explains the logs of a token about one owner.
//!
//! Tokens can leave an address without a transaction from it. A *grant* is a signed statement that allows this, such
//! as a permit. An *allowance* is what the token has recorded for a spender, according to its `Approval` logs.

use super::json::text;
use alloy_primitives::{Address, B256, U256};
use serde::{Deserialize, Serialize};
use tally_domain::UnixMillis;
use tally_domain::facts::PERMIT2;

/// The lowest amount that a token records for an unlimited permit. Some tokens keep allowances in 96 bits.
pub(super) const UNLIMITED_MIN: U256 = U256::MAX.wrapping_shr(256 - 96);

/// One log of a token about an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenEvent {
    /// Tokens have left the owner.
    Transfer {
        /// The payee.
        #[serde(with = "text")]
        to: Address,
        /// The amount, in the token's smallest unit.
        #[serde(with = "text")]
        amount: U256,
    },
    /// An allowance has a new value. Some tokens also log this when a spender uses a part of it.
    Approval {
        #[serde(with = "text")]
        spender: Address,
        /// The new value.
        #[serde(with = "text")]
        amount: U256,
    },
    /// A transfer authorization (EIP-3009) was used.
    AuthorizationUsed {
        #[serde(with = "text")]
        nonce: B256,
    },
}

/// The logs of one token about one owner in one transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenActivity {
    #[serde(with = "text")]
    pub token: Address,
    /// The watched address.
    #[serde(with = "text")]
    pub owner: Address,
    #[serde(with = "text")]
    pub transaction: B256,
    #[serde(with = "text")]
    pub sender: Address,
    /// The address that the transaction called.
    #[serde(with = "text")]
    pub callee: Address,
    /// The logs, in their order.
    pub events: Vec<TokenEvent>,
}

/// Who signed the transaction of an activity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The owner, and the audit logs have the signature.
    Cluster,
    /// The owner, outside the cluster. The transaction itself is reported, so its logs are not.
    Stolen,
    Other,
}

/// A signed statement that lets another account's transaction move an owner's tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub kind: GrantKind,
    #[serde(with = "text")]
    pub token: Address,
    /// The owner of the tokens.
    #[serde(with = "text")]
    pub owner: Address,
    /// The spender, or the payee.
    #[serde(with = "text")]
    pub party: Address,
    /// The amount. `U256::MAX` is unlimited.
    #[serde(with = "text")]
    pub amount: U256,
    /// The last time at which it can be used, in Unix seconds.
    pub deadline: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrantKind {
    /// It sets an allowance in the token, once.
    Permit,
    /// It lets a spender use the owner's allowance for Permit2, up to the amount.
    Permit2,
    /// It is an EIP-3009 authorization for one payment.
    Authorization {
        /// The nonce that the token logs.
        #[serde(with = "text")]
        nonce: B256,
    },
    /// It is one payment in a batch, or a `transferFrom` by another of the cluster's addresses.
    Payment,
}

/// What a spender may still take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Allowance {
    #[serde(with = "text")]
    spender: Address,
    #[serde(with = "text")]
    remaining: U256,
    /// Whether the cluster has signed it.
    is_signed: bool,
}

/// A log that nothing explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unexplained {
    /// Tokens have left.
    Outflow {
        /// The payee.
        to: Address,
        amount: U256,
    },
    /// A spender has received an allowance.
    Approval { spender: Address, amount: U256 },
}

/// The allowances and the unused grants of one owner for one token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TokenLedger {
    /// The allowances above zero.
    pub allowances: Vec<Allowance>,
    /// Each grant, with the amount that has been taken under it. `None` if it has not been used.
    pub grants: Vec<(Grant, Option<U256>)>,
}

/// What the logs other than `Transfer` say about one transaction.
#[derive(Default)]
struct Evidence {
    /// The amount by which signed allowances have fallen.
    drawn: U256,
    /// Payments whose authorizations were used.
    authorized: Vec<(Address, U256)>,
    /// Whether the transaction has used a permit, an authorization or an allowance that the cluster did not sign.
    is_suspect: bool,
    approvals: Vec<Unexplained>,
}

impl TokenLedger {
    /// Applies the next activity of the chain, and returns what is unexplained. An unexplained approval is omitted if
    /// the same transaction has an unexplained outflow.
    pub fn apply(&mut self, activity: &TokenActivity, origin: Origin, time: UnixMillis) -> Vec<Unexplained> {
        let mut evidence = Evidence::default();
        for event in &activity.events {
            match *event {
                TokenEvent::Approval { spender, amount } => self.approve(spender, amount, origin, &mut evidence),
                TokenEvent::AuthorizationUsed { nonce } => {
                    let grant = self.use_grant(|grant| grant.kind == GrantKind::Authorization { nonce });
                    evidence.authorized.extend(grant.map(|grant| (grant.party, grant.amount)));
                    evidence.is_suspect |= grant.is_none();
                }
                TokenEvent::Transfer { .. } => {}
            }
        }
        // A thief's permit can lower a signed allowance, which looks the same as its use.
        if evidence.is_suspect && origin == Origin::Other {
            evidence.drawn = U256::ZERO;
        }
        let mut outflows = Vec::new();
        for event in &activity.events {
            let TokenEvent::Transfer { to, amount } = *event else { continue };
            if amount.is_zero() || evidence.take(to, amount) {
                continue;
            }
            if origin != Origin::Other {
                // The called contract has probably used its allowance. Not every token logs that.
                self.draw(amount, |spender| spender == activity.callee);
            } else if evidence.is_suspect || !self.spend(activity, to, amount, time) {
                outflows.push(Unexplained::Outflow { to, amount });
            }
        }
        self.allowances.retain(|allowance| !allowance.remaining.is_zero());
        if outflows.is_empty() { evidence.approvals } else { outflows }
    }

    fn approve(&mut self, spender: Address, amount: U256, origin: Origin, evidence: &mut Evidence) {
        let position = self.allowances.iter().position(|allowance| allowance.spender == spender);
        let before = position.map(|position| self.allowances.remove(position));
        let is_permit = |grant: &Grant| {
            let has_amount = grant.amount == amount || (grant.amount == U256::MAX && amount >= UNLIMITED_MIN);
            grant.kind == GrantKind::Permit && grant.party == spender && has_amount
        };
        let is_signed = match before.filter(|before| amount <= before.remaining) {
            _ if self.use_grant(is_permit).is_some() => true,
            Some(before) => {
                if before.is_signed && !is_permit2(spender) {
                    evidence.drawn = evidence.drawn.saturating_add(before.remaining - amount);
                }
                evidence.is_suspect |= !before.is_signed;
                before.is_signed || origin == Origin::Cluster
            }
            // Anybody can make some tokens log an approval of zero, with a `transferFrom` of zero.
            None if origin == Origin::Other && !amount.is_zero() => {
                evidence.approvals.push(Unexplained::Approval { spender, amount });
                evidence.is_suspect = true;
                false
            }
            None => origin == Origin::Cluster,
        };
        self.allowances.push(Allowance { spender, remaining: amount, is_signed });
    }

    /// Explains a transfer for which the token has logged no cause. Such logs do not name the spender.
    fn spend(&mut self, activity: &TokenActivity, to: Address, amount: U256, time: UnixMillis) -> bool {
        let is_payment = |grant: &Grant| (grant.kind, grant.party, grant.amount) == (GrantKind::Payment, to, amount);
        let is_involved = |spender: Address| [activity.sender, activity.callee, to].contains(&spender);
        if self.use_grant(is_payment).is_some() {
            return true;
        }
        if self.allowances.iter().any(|allowance| !allowance.is_signed && is_involved(allowance.spender)) {
            return false;
        }
        // A contract that is called can pass the call on to any spender, but the token itself cannot.
        let may_be_spender = |spender: Address| activity.callee != activity.token || spender == activity.sender;
        self.draw(amount, |spender| is_involved(spender) && may_be_spender(spender))
            || self.draw_through_permit2(amount, time, is_involved)
            || self.draw(amount, may_be_spender)
            || self.draw_through_permit2(amount, time, may_be_spender)
    }

    /// Takes an amount from a signed allowance. That of Permit2 does not count, because a thief can sign for Permit2.
    fn draw(&mut self, amount: U256, is_spender: impl Fn(Address) -> bool) -> bool {
        let mut signed = self.allowances.iter_mut().filter(|one| one.is_signed && !is_permit2(one.spender));
        let found = signed.find(|one| one.remaining >= amount && is_spender(one.spender));
        found.map(|allowance| allowance.remaining -= amount).is_some()
    }

    fn draw_through_permit2(&mut self, amount: U256, time: UnixMillis, is_spender: impl Fn(Address) -> bool) -> bool {
        let found = self.grants.iter_mut().find(|(grant, taken)| {
            let has_room = grant.amount.saturating_sub(taken.unwrap_or_default()) >= amount;
            grant.kind == GrantKind::Permit2 && is_spender(grant.party) && has_room && !grant.has_expired(time)
        });
        found.map(|(_, taken)| *taken = Some(taken.unwrap_or_default().saturating_add(amount))).is_some()
    }

    fn use_grant(&mut self, matches: impl Fn(&Grant) -> bool) -> Option<Grant> {
        let (grant, taken) = self.grants.iter_mut().find(|(grant, taken)| taken.is_none() && matches(grant))?;
        *taken = Some(grant.amount);
        Some(*grant)
    }
}

impl Grant {
    /// Whether a block with this time is too late for the grant.
    pub fn has_expired(&self, time: UnixMillis) -> bool {
        self.deadline.is_some_and(|deadline| deadline < time.0 / 1000)
    }
}

impl Evidence {
    /// Whether the other logs account for a transfer. Each of them is used only once.
    fn take(&mut self, to: Address, amount: U256) -> bool {
        if let Some(position) = self.authorized.iter().position(|payment| *payment == (to, amount)) {
            self.authorized.swap_remove(position);
            return true;
        }
        self.drawn.checked_sub(amount).map(|rest| self.drawn = rest).is_some()
    }
}

fn is_permit2(address: Address) -> bool {
    PERMIT2.parse() == Ok(address)
}
