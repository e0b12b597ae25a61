//! Parses the `spend` table of a policy test case, which describes a Bitcoin, Solana or Tron transaction.

use super::Reader;
use tally_domain::facts::{
    AssetRef, CLOSE_ACCOUNT, CREATE_ACCOUNT, CREATE_NONCE_ACCOUNT, Delegation, DurableNonce, Paths, Payee, Payout,
    SpendFacts, SpendTerms, TRANSFER,
};
use tally_domain::{ChainFamily, DerivationPath, EditionRule, ExactNetwork, Network, UnixMillis};
use tally_policy::internals::{milliseconds, network_in};
use tally_policy::{BundleError, Problem};
use toml::Spanned;

/// The maximum number of inputs in a case. A whole Bitcoin block holds a quarter as many.
const INPUTS_MAX: usize = 100_000;

/// The highest index at which Bitcoin wallets look for coins, as the PSBT decoder assumes.
const SCANNED_INDEX_MAX: u32 = 100_000;

/// The default time until a Tron transaction expires. It is long enough for approvals.
const EXPIRES_IN_DEFAULT_MS: u64 = 60 * 60 * 1_000;

/// A transaction. Amounts are decimal strings in whole units: BTC or SOL, not satoshis or lamports.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SpendToml {
    network: Spanned<String>,
    #[serde(default)]
    pay: Vec<PayToml>,
    fee: Spanned<String>,
    #[serde(default)]
    fee_rate: u64,
    change: Option<Spanned<String>>,
    inputs: Option<Spanned<usize>>,
    #[serde(default)]
    lock_time: u32,
    memo: Option<String>,
    #[serde(default)]
    durable: bool,
    from_path: Option<Spanned<String>>,
    input_paths: Option<Spanned<Vec<Spanned<String>>>>,
    /// The part of `fee` that is rent.
    rent: Option<Spanned<String>>,
    /// The party whose fee the key pays.
    sponsored: Option<Spanned<String>>,
    expires_in: Option<Spanned<String>>,
    delegation: Option<DelegationToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct PayToml {
    asset: Spanned<String>,
    amount: Spanned<String>,
    to: Option<Spanned<String>>,
    to_path: Option<Spanned<String>>,
    method: Option<Spanned<String>>,
    #[serde(default)]
    to_program: bool,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct DelegationToml {
    method: Spanned<String>,
    resource: Spanned<String>,
    amount: Spanned<String>,
    to: Option<Spanned<String>>,
    to_path: Spanned<String>,
    #[serde(default)]
    lock_blocks: u64,
}

impl Reader<'_> {
    /// `at` is the time of the case.
    pub(super) fn spend(&self, row: &SpendToml, key: &str, at: UnixMillis) -> Result<SpendFacts, BundleError> {
        let parse = |text: &str| network_in(self.bundle.edition(), text);
        let network = self.source.value(&row.network, "network", Network::NAMES, parse)?;
        self.check_family(row, network.family())?;
        let payer = self.paying_path(row.from_path.as_ref())?;
        // All inputs of a Bitcoin transaction pay together.
        let from = payer.clone().filter(|_| network.family() != ChainFamily::Bitcoin);
        let all = row.pay.iter().map(|pay| self.payout(network, pay, from.clone())).collect::<Result<Vec<_>, _>>()?;
        let is_retained = |one: &Payout| match network.family() {
            ChainFamily::Bitcoin => one.paths.to.is_some() && one.payee != Payee::Unscanned,
            ChainFamily::Solana => one.paths.to.is_some() && one.paths.to == from,
            ChainFamily::Tron => false,
        };
        let (mut retained, payouts): (Vec<_>, Vec<_>) = all.into_iter().partition(is_retained);
        if let Some(change) = &row.change {
            let treasury = self.bundle.wallets().get(key).any_treasury_path();
            let treasury = treasury.filter(|_| self.bundle.edition().has(EditionRule::ChangeOnlyAtTreasury));
            let paths = Paths { to: Some(from.clone().or(treasury).unwrap_or_default()), from };
            let amount = self.coins(network, change)?.into();
            retained.push(Payout { paths, ..Payout::transfer(AssetRef::Native, amount, String::new()) });
        }
        Ok(SpendFacts {
            network,
            payouts,
            retained,
            fee: self.coins(network, &row.fee)?,
            fee_rate: row.fee_rate,
            memos: row.memo.iter().cloned().collect(),
            hints: Vec::new(),
            terms: self.terms(row, network, payer, at)?,
        })
    }

    /// Refuses the settings of other chains, which the case would ignore.
    fn check_family(&self, row: &SpendToml, family: ChainFamily) -> Result<(), BundleError> {
        let settings = [
            ("input_paths", row.input_paths.is_some(), ChainFamily::Bitcoin),
            ("rent", row.rent.is_some(), ChainFamily::Solana),
            ("sponsored", row.sponsored.is_some(), ChainFamily::Solana),
            ("method", row.pay.iter().any(|pay| pay.method.is_some()), ChainFamily::Solana),
            ("to_program", row.pay.iter().any(|pay| pay.to_program), ChainFamily::Solana),
            ("expires_in", row.expires_in.is_some(), ChainFamily::Tron),
            ("delegation", row.delegation.is_some(), ChainFamily::Tron),
        ];
        let Some((field, ..)) = settings.into_iter().find(|(_, is_set, only)| *is_set && *only != family) else {
            return Ok(());
        };
        let want = "`input_paths` applies to Bitcoin, `expires_in` and `delegation` to Tron, and the others to Solana";
        let problem = Problem::Value { what: "setting for this network", given: field.into(), want };
        Err(self.source.error(&row.network, problem))
    }

    fn payout(
        &self,
        network: ExactNetwork,
        pay: &PayToml,
        from: Option<DerivationPath>,
    ) -> Result<Payout, BundleError> {
        let (asset, decimals) = self.lookup_asset(network.chain(), &pay.asset)?;
        let amount = match network.family() {
            ChainFamily::Bitcoin | ChainFamily::Solana => self.small_units(&pay.amount, decimals)?.into(),
            ChainFamily::Tron => self.units(&pay.amount, decimals)?,
        };
        let (to, to_path) = self.payee(&pay.asset, pay.to.as_ref(), pay.to_path.as_ref())?;
        let is_scanned = |path: &DerivationPath| matches!(path.steps(), [] | [0 | 1, 0..=SCANNED_INDEX_MAX]);
        let payee = match &to_path {
            Some(path) if network.family() == ChainFamily::Bitcoin && !is_scanned(path) => Payee::Unscanned,
            _ if pay.to_program => Payee::ProgramAddress,
            _ => Payee::Wallet,
        };
        let methods = [TRANSFER, CREATE_ACCOUNT, CREATE_NONCE_ACCOUNT, CLOSE_ACCOUNT];
        let want = "transfer, create-account, create-nonce-account or close-account";
        let method = pay.method.as_ref().map_or(Ok(TRANSFER), |given| self.one_of(given, "method", &methods, want))?;
        Ok(Payout { method, payee, paths: Paths { from, to: to_path }, ..Payout::transfer(asset, amount, to) })
    }

    fn terms(
        &self,
        row: &SpendToml,
        network: ExactNetwork,
        payer: Option<DerivationPath>,
        at: UnixMillis,
    ) -> Result<SpendTerms, BundleError> {
        Ok(match network.family() {
            ChainFamily::Bitcoin => SpendTerms::Bitcoin {
                inputs: self.inputs(row, payer.unwrap_or_default())?,
                lock_time: row.lock_time,
                exclusion_outpoint: [0; 36],
            },
            ChainFamily::Solana => {
                let sponsored = row.sponsored.iter().map(|party| {
                    self.address(self.if_supported(EditionRule::MoreSolanaInstructions, "sponsored", party)?)
                });
                SpendTerms::Solana {
                    fee_payer: None,
                    rent: row.rent.as_ref().map_or(Ok(0), |rent| self.coins(network, rent))?,
                    rent_bytes: 0,
                    sponsored: sponsored.collect::<Result<_, _>>()?,
                    nonce: row.durable.then(|| DurableNonce { account: String::new(), authority: None }),
                }
            }
            ChainFamily::Tron => {
                let duration = |given| self.source.value(given, "duration", "such as `1m` or `12h`", milliseconds);
                SpendTerms::Tron {
                    expires_at: at.plus(row.expires_in.as_ref().map_or(Ok(EXPIRES_IN_DEFAULT_MS), duration)?),
                    fee_limit: 0,
                    delegation: row
                        .delegation
                        .as_ref()
                        .map(|one| self.delegation(row, network, one, payer))
                        .transpose()?,
                }
            }
        })
    }

    /// Returns the path of each input. If `inputs` is more than the number of `input_paths`, they repeat.
    fn inputs(&self, row: &SpendToml, payer: DerivationPath) -> Result<Vec<DerivationPath>, BundleError> {
        let paths = match &row.input_paths {
            Some(all) => all.get_ref().iter().map(|path| self.path("input_paths", path)).collect::<Result<_, _>>()?,
            None => vec![payer],
        };
        let Some(count) = &row.inputs else { return Ok(paths) };
        if *count.get_ref() > INPUTS_MAX {
            return Err(self
                .source
                .error(count, Problem::TooLarge { what: "the number of inputs", limit: INPUTS_MAX }));
        }
        Ok(paths.into_iter().cycle().take(*count.get_ref()).collect())
    }

    fn delegation(
        &self,
        row: &SpendToml,
        network: ExactNetwork,
        given: &DelegationToml,
        from: Option<DerivationPath>,
    ) -> Result<Delegation, BundleError> {
        if let Some(pay) = row.pay.first() {
            let given = pay.asset.get_ref().clone();
            let want = "a transaction with a `delegation` has no `pay`";
            return Err(self.source.error(&pay.asset, Problem::Value { what: "payment", given, want }));
        }
        let (to, to_path) = self.payee(&given.method, given.to.as_ref(), Some(&given.to_path))?;
        Ok(Delegation {
            method: self.one_of(&given.method, "method", &["delegate", "undelegate"], "delegate or undelegate")?,
            resource: self.one_of(&given.resource, "resource", &["energy", "bandwidth"], "energy or bandwidth")?,
            amount: self.coins(network, &given.amount)?,
            to,
            paths: Paths { from, to: to_path },
            lock_blocks: given.lock_blocks,
        })
    }

    fn one_of(
        &self,
        given: &Spanned<String>,
        what: &'static str,
        all: &[&'static str],
        want: &'static str,
    ) -> Result<&'static str, BundleError> {
        self.source.value(given, what, want, |text| all.iter().copied().find(|known| *known == text))
    }

    fn coins(&self, network: ExactNetwork, given: &Spanned<String>) -> Result<u64, BundleError> {
        self.small_units(given, network.decimals())
    }

    fn small_units(&self, given: &Spanned<String>, decimals: u8) -> Result<u64, BundleError> {
        let too_large =
            Problem::Value { what: "amount", given: given.get_ref().clone(), want: "it must fit in 64 bits" };
        u64::try_from(self.units(given, decimals)?).map_err(|_| self.source.error(given, too_large))
    }
}
