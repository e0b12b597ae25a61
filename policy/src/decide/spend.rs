//! Decides Bitcoin, Solana and Tron transactions: first the built-in checks that no rule can override, then the rules.

use super::exact::ExactFields;
use super::movement::name_payment;
use super::{Decision, Denial, Evaluator, builtin_denial, deny_with_error, pending};
use crate::bundle::{KeyNetwork, ListEntry, network_in};
use crate::transfers::{Flow, Transfer, Transfers};
use tally_domain::facts::{Amount, Expiry, Facts, OpaqueFacts, Payee, Payout, SpendFacts, SpendTerms};
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{EditionRule, ExactNetwork, Phrase, Reason, Text, coded, phrase};

/// A Bitcoin fee above this many satoshis is excessive if it also exceeds the amount sent divided by
/// [`FEE_CAP_DIVISOR`]. This is the cost of a two-input transaction at 500 satoshis per virtual byte.
const MIN_FEE_CAP_SATOSHIS: u64 = 100_000;
const FEE_CAP_DIVISOR: u128 = 10;

/// The maximum fee rate in satoshis per virtual byte: a tenth of the `maxfeerate` at which Bitcoin Core refuses to
/// send.
const FEE_RATE_MAX: u64 = 1_000;

/// Highest fee of Solana without rent, 0.01 SOL: 2,000 times that of a plain transfer.
const FEE_CAP_LAMPORTS: u64 = 10_000_000;

/// Highest fee of Tron, 200 TRX. It admits TronWeb's default fee limit of 150 TRX.
const FEE_CAP_SUN: u64 = 200_000_000;

/// A transaction that expires sooner than this cannot wait for approvers. Tron's libraries give one a minute by default.
const APPROVAL_TIME_MIN_MS: u64 = 2 * 60 * 1_000;

/// Tron refuses a transaction that expires more than a day ahead. A signed one would become valid later.
const EXPIRY_AHEAD_MAX_MS: u64 = 24 * 60 * 60 * 1_000;

const FEE: Phrase = phrase!("fee.total", "fee");
const LAMPORTS: Phrase = phrase!("fee.lamports", "lamports");
const SUN: Phrase = phrase!("fee.sun", "sun");

impl Evaluator<'_> {
    /// Denies content for a network other than the one that `networks.toml` binds the key to. A key without an entry
    /// may use every EVM chain, but only the main networks of Bitcoin, Solana and Tron.
    pub(super) fn check_network(&self, facts: &Facts) -> Result<(), Box<Denial>> {
        // A trial message is valid on no network, and every key must be able to sign it.
        if matches!(facts, Facts::Trial(_)) {
            return Ok(());
        }
        let key = self.key;
        let requested = facts.chain();
        let network = network_in(self.bundle.edition(), requested).filter(|network| network.chain() == requested);
        let key_chain = match (self.bundle.networks.get(key), network) {
            (Some(key_chain), _) => key_chain.chain.as_str(),
            (None, Some(network)) => network.main().chain(),
            (None, None) => return Ok(()),
        };
        let name = |chain| ExactNetwork::of_chain(chain).map_or(chain, |network| network.name());
        let requested_name = if requested.is_empty() {
            coded!("denial.no_network", "no specific network")
        } else {
            name(requested).into()
        };
        let why = || {
            coded!(
                "denial.other_network",
                "key {key} belongs to {network} (networks.toml), and this is for {requested_name}",
                network = name(key_chain)
            )
        };
        if key_chain == requested { Ok(()) } else { Err(builtin_denial(Reason::ChainMismatch, why())) }
    }

    /// Decides each movement separately, and all must be permitted. A transaction that has only change, or that
    /// sponsors another party, is also evaluated with a zero amount and no payee.
    pub(super) fn spend(&self, spend: &SpendFacts) -> Decision {
        let transfers = Transfers::of_spend(self.bundle, self.key, spend);
        if let Err(denied) = self.check_spend(spend, &transfers) {
            return Decision::Deny(*denied);
        }
        self.before_expiry(spend.expiry(), || {
            if let Some(delegation) = spend.delegation() {
                return self.delegation(transfers.chain, delegation);
            }
            let exact = ExactFields::for_spend(spend, &transfers);
            let decide = |action, one| self.movement(action, &transfers, one, &exact);
            let payments = self.distinct(&transfers);
            let payments = payments.map(|(number, action, one)| name_payment(number, one, decide(action, one)));
            let no_payee = transfers.without_payee(spend);
            pending::combine(payments.chain(no_payee.iter().map(|one| decide("sign", one))))
                .unwrap_or_else(|| deny_with_error("the transaction does nothing".into()))
        })
    }

    /// A rule for harmless instructions that ignores the fee could spend the balance on Solana's priority fee or on
    /// Tron's energy, so from edition 3 the fee cap applies.
    pub(super) fn opaque_transaction(&self, opaque: &OpaqueFacts) -> Decision {
        let default = match ExactNetwork::of_chain(&opaque.chain).map(ExactNetwork::main) {
            Some(ExactNetwork::Solana) => Some((FEE_CAP_LAMPORTS, LAMPORTS)),
            Some(ExactNetwork::Tron) => Some((FEE_CAP_SUN, SUN)),
            _ => None,
        };
        let checked = default.filter(|_| self.bundle.edition().has(EditionRule::OpaqueInstructions)).map_or(
            Ok(()),
            |(default, unit)| {
                let cap = self.bundle.networks.get(self.key).and_then(|settings| settings.max_fee);
                let fee = opaque.fee_max.to_u128().and_then(|fee| u64::try_from(fee).ok()).unwrap_or(u64::MAX);
                check_cap(FEE, fee, cap.unwrap_or(default), unit, "max_fee")
            },
        );
        self.before_expiry(opaque.expiry, || match (self.opaque(opaque), checked) {
            // A denial by the rules says that the transaction is opaque, which a lower fee would not change.
            (decision @ Decision::Deny(_), _) | (decision, Ok(())) => decision,
            (_, Err(too_high)) => Decision::Deny(*too_high),
        })
    }

    /// Decides a transaction unless it has expired, or would expire while it waits for approvers.
    pub(super) fn before_expiry(&self, expiry: Expiry, decide: impl FnOnce() -> Decision) -> Decision {
        let deny = |reason, why: Text| Decision::Deny(*builtin_denial(reason, why));
        let too_soon = match expiry {
            Expiry::Never => None,
            Expiry::Blockhash => {
                Some(coded!("denial.blockhash", "its blockhash would expire first: build it with a durable nonce"))
            }
            Expiry::At(time) if time <= self.now => {
                return deny(Reason::BlockhashExpired, coded!("denial.expired", "the transaction expired at {time}"));
            }
            Expiry::At(time) if time > self.now.plus(EXPIRY_AHEAD_MAX_MS + CLOCK_TOLERANCE_MS) => {
                return deny(
                    Reason::TxUnsafe,
                    coded!(
                        "denial.expires_late",
                        "the transaction expires at {time}, more than 24 hours from now: set an earlier `expiration`"
                    ),
                );
            }
            Expiry::At(time) => (time < self.now.plus(APPROVAL_TIME_MIN_MS)).then(|| {
                coded!(
                    "denial.expires_soon",
                    "it expires at {time}: build it with a later `expiration`, up to 24 hours ahead"
                )
            }),
        };
        match (decide(), too_soon) {
            (Decision::NeedsApproval(_), Some(why)) => deny(
                Reason::BlockhashExpired,
                coded!("denial.no_time_to_approve", "the transaction needs approval, and {why}"),
            ),
            (decision, _) => decision,
        }
    }

    fn check_spend(&self, spend: &SpendFacts, transfers: &Transfers<'_>) -> Result<(), Box<Denial>> {
        let defaults = KeyNetwork::default();
        let settings = self.bundle.networks.get(self.key).unwrap_or(&defaults);
        check_fee(spend, transfers, settings)?;
        check_sponsors(spend, settings)?;
        let all = spend.payouts.iter().chain(&spend.retained).zip(&transfers.list);
        let mut decided = all.filter(|(_, one)| one.flow != Flow::Change);
        decided.try_for_each(|(payout, one)| self.check_payee(transfers.chain, payout, one))
    }

    fn check_payee(&self, chain: &str, payout: &Payout, one: &Transfer<'_>) -> Result<(), Box<Denial>> {
        let to = &payout.to;
        let asset = self.bundle.assets.find(chain, &payout.asset);
        let any_list_vouches = self.bundle.edition().lacks(EditionRule::ExplicitSolanaPayees);
        let is_listed = || {
            let entry = ListEntry::Address(to.clone());
            let mut lists = self.bundle.lists.iter().filter(|(_, entries)| entries.contains(&entry));
            lists.any(|(name, _)| any_list_vouches || self.bundle.is_allow_list(name))
        };
        let why = match (one.payee, asset.zip(payout.decimals), one.to_path) {
            (_, Some((asset, stated)), _) if asset.decimals != stated => {
                coded!(
                    "denial.decimals",
                    "the transfer says that {asset} has {stated} decimals, and assets.toml says {listed}",
                    asset = asset.symbol,
                    listed = asset.decimals
                )
            }
            // The owner is unknown, so the payment would bypass wallet block lists and per-payee limits.
            (Payee::TokenAccount, ..) if !is_listed() => coded!(
                "denial.unknown_owner",
                "the owner of token account {to} is unknown: name it as a payee of the request (--payee), let \
                 the transaction create it if it is missing, or put it {list}",
                list = if any_list_vouches {
                    coded!("denial.any_list", "into a list")
                } else {
                    coded!("denial.allow_list", "into a list that a permit requires")
                }
            ),
            // From edition 3, a rule can permit such a payee.
            _ if self.bundle.edition().lacks(EditionRule::ProgramPayees) && self.is_unlisted_program(one) => coded!(
                "denial.unlisted_program",
                "the payee {to} has no private key: if it is a token account, the tokens would be lost; if it is a \
                 program's address, name it under `program_owners` in networks.toml"
            ),
            (Payee::Unscanned, _, Some(path)) if one.flow == Flow::Payout => {
                let why = self.bundle.wallets.get(self.key).why_undeclared(path);
                coded!("denial.lost_coins", "wallets would not find the coins that go to {to}, because {why}")
            }
            _ => return Ok(()),
        };
        Err(builtin_denial(Reason::TxUnsafe, why))
    }
}

fn check_cap(what: Phrase, actual: u64, cap: u64, unit: Phrase, setting: &str) -> Result<(), Box<Denial>> {
    if actual <= cap {
        return Ok(());
    }
    let why = coded!(
        "fee.too_high",
        "the {what} is {actual} {unit}, which exceeds the maximum of {cap} (`{setting}` in networks.toml)"
    );
    Err(builtin_denial(Reason::FeeTooHigh, why))
}

fn check_fee(spend: &SpendFacts, transfers: &Transfers<'_>, settings: &KeyNetwork) -> Result<(), Box<Denial>> {
    match spend.terms {
        SpendTerms::Bitcoin { .. } => {
            let pays = transfers.decided().next().is_some();
            let sent: Amount = transfers.coins(|flow| (flow != Flow::Change) == pays);
            let tenth = sent.to_u128().and_then(|sent| u64::try_from(sent / FEE_CAP_DIVISOR).ok());
            let default_cap = tenth.unwrap_or(u64::MAX).max(MIN_FEE_CAP_SATOSHIS);
            check_cap(
                FEE,
                spend.fee,
                settings.max_fee.unwrap_or(default_cap),
                phrase!("fee.satoshis", "satoshis"),
                "max_fee",
            )?;
            let cap = settings.max_fee_rate.unwrap_or(FEE_RATE_MAX);
            check_cap(
                phrase!("fee.rate", "fee rate"),
                spend.fee_rate,
                cap,
                phrase!("fee.satoshis_per_byte", "satoshis per virtual byte"),
                "max_fee_rate",
            )
        }
        SpendTerms::Solana { rent, .. } => check_cap(
            FEE,
            spend.fee.saturating_sub(rent),
            settings.max_fee.unwrap_or(FEE_CAP_LAMPORTS),
            LAMPORTS,
            "max_fee",
        ),
        SpendTerms::Tron { .. } => {
            let cap = settings.max_fee.unwrap_or(FEE_CAP_SUN);
            check_cap(phrase!("fee.with_limit", "fee, with its `fee_limit`,"), spend.fee, cap, SUN, "max_fee")
        }
    }
}

/// Requires a third-party fee payer or nonce authority to be a listed sponsor. The fee payer signs last, and so chooses
/// whether and when the transaction is sent. Only the nonce authority can cancel it.
fn check_sponsors(spend: &SpendFacts, settings: &KeyNetwork) -> Result<(), Box<Denial>> {
    let SpendTerms::Solana { fee_payer, nonce, .. } = &spend.terms else { return Ok(()) };
    let roles = [
        (coded!("denial.fee_payer", "fee payer"), fee_payer.as_ref()),
        (coded!("denial.nonce_authority", "nonce's authority"), nonce.as_ref().and_then(|n| n.authority.as_ref())),
    ];
    for (role, account) in roles {
        if let Some(account) = account.filter(|account| !settings.sponsors.contains(*account)) {
            let why = coded!(
                "denial.unknown_sponsor",
                "the {role} {account} is not at any signing path: give its path (--signer), or if it belongs to a \
                 third party, list it under `sponsors` in networks.toml"
            );
            return Err(builtin_denial(Reason::TxUnsafe, why));
        }
    }
    Ok(())
}
