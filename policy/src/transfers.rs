//! Classifies a transaction's movements by where they go. Rules, limits, approval texts and reports all use this one
//! classification, on every chain.

use crate::bundle::actions::{CONSOLIDATE, FUND_DEPOSIT};
use crate::bundle::{Bundle, KeyPaths, PathRole};
use tally_domain::facts::{
    Amount, AssetRef, CANCEL_NONCE, CLOSE_ACCOUNT, Movement, Paths, Payee, Payout, SpendFacts, SpendTerms,
    TransactionFacts,
};
use tally_domain::{DerivationPath, EditionRule};

/// Where a movement goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Flow {
    /// To another party, or to an address of the key that has no other meaning.
    Payout,
    /// Back to the paying wallet. No rule decides it, and no limit counts it.
    Change,
    /// From a deposit path to a treasury path.
    Consolidation,
    /// To a deposit path, whose customer may be credited with it.
    Funding,
}

impl Flow {
    /// The action in rules and limits. Change has none.
    pub(crate) fn action(self) -> Option<&'static str> {
        match self {
            Self::Payout => Some("sign"),
            Self::Change => None,
            Self::Consolidation => Some(CONSOLIDATE),
            Self::Funding => Some(FUND_DEPOSIT),
        }
    }
}

/// A movement with its classification.
#[derive(Debug, Clone)]
pub(crate) struct Transfer<'a> {
    pub(crate) flow: Flow,
    pub(crate) method: &'a str,
    pub(crate) asset: &'a AssetRef,
    /// The amount in the asset's smallest unit, including any rent.
    pub(crate) amount: Amount,
    /// The account that pays, if the content names one.
    pub(crate) from: &'a str,
    pub(crate) to: &'a str,
    pub(crate) payee: Payee,
    /// The paying path as rules see it, or empty.
    pub(crate) from_path: String,
    pub(crate) to_path: Option<&'a DerivationPath>,
}

impl Transfer<'_> {
    /// Whether this closes a token account to a payee or a deposit address. Its balance is not in the transaction.
    pub(crate) fn moves_unknown_amount(&self) -> bool {
        self.method == CLOSE_ACCOUNT && matches!(self.flow, Flow::Payout | Flow::Funding)
    }
}

/// All movements of one request, in order, and its fee.
pub(crate) struct Transfers<'a> {
    pub(crate) chain: &'a str,
    pub(crate) list: Vec<Transfer<'a>>,
    /// The most that the key pays apart from the movements, in the native coin's smallest unit.
    pub(crate) fee: Amount,
    /// The part of the fee that is Solana's rent.
    pub(crate) rent: u128,
}

impl<'a> Transfers<'a> {
    /// The movements of an EVM transaction, or of the calls of a batch.
    pub(crate) fn of_calls(bundle: &Bundle, key: &str, calls: &'a [TransactionFacts]) -> Self {
        let roles = roles(bundle, key);
        let each = |call: &'a TransactionFacts| call.movements.iter().map(move |one| evm(roles, &call.method, one));
        let (chain, fee) = calls.first().map_or(("", Amount::default()), |call| (&call.chain, call.fee_max));
        Self { chain, list: calls.iter().flat_map(each).collect(), fee, rent: 0 }
    }

    /// The movement of an EIP-3009 payment authorization. Whoever submits it pays the fee.
    pub(crate) fn of_authorization(bundle: &Bundle, key: &str, chain: &'a str, movement: &'a Movement) -> Self {
        let list = vec![evm(roles(bundle, key), tally_domain::facts::TRANSFER, movement)];
        Self { chain, list, fee: Amount::default(), rent: 0 }
    }

    /// The movements of a Bitcoin, Solana or Tron transaction. Those that a wallet treats as change come last.
    pub(crate) fn of_spend(bundle: &Bundle, key: &str, spend: &'a SpendFacts) -> Self {
        let price = bundle.networks.rent_per_byte(key, bundle.edition());
        let rent_of = |bytes: u64| u128::from(bytes) * u128::from(price);
        let roles = roles(bundle, key);
        let inputs = bitcoin_inputs(spend);
        let inputs_path = roles.and(inputs).map(common_path);
        let is_stray = |output, is_retained| is_retained && inputs.is_some() && is_stray_change(bundle, key, output);
        let transfer = |(payout, is_retained): (&'a Payout, bool)| Transfer {
            flow: match (roles, inputs) {
                _ if is_stray(payout, is_retained) => Flow::Payout,
                (None, _) if is_retained => Flow::Change,
                (None, _) => Flow::Payout,
                (Some(roles), Some(inputs)) => output_flow(roles, inputs, payout, is_retained),
                (Some(roles), None) => account_flow(roles, payout.method, &payout.paths, is_retained),
            },
            method: payout.method,
            asset: &payout.asset,
            amount: payout.amount.saturating_add(rent_of(payout.rent_bytes)).into(),
            from: "",
            to: &payout.to,
            payee: if is_stray(payout, is_retained) { Payee::Unscanned } else { payout.payee },
            from_path: inputs_path.clone().unwrap_or_else(|| path_text(payout.paths.from.as_ref())),
            to_path: payout.paths.to.as_ref(),
        };
        let all = spend.payouts.iter().map(|one| (one, false)).chain(spend.retained.iter().map(|one| (one, true)));
        let mut list: Vec<_> = all.map(transfer).collect();
        if let Some((roles, inputs)) = roles.zip(inputs) {
            mark_bitcoin_sweep(roles, inputs, &mut list);
        }
        let (counted_rent, added_rent) = match spend.terms {
            SpendTerms::Solana { rent, rent_bytes, .. } => (u128::from(rent), rent_of(rent_bytes)),
            SpendTerms::Bitcoin { .. } | SpendTerms::Tron { .. } => (0, 0),
        };
        let fee = u128::from(spend.fee).saturating_add(added_rent).into();
        Self { chain: spend.network.chain(), list, fee, rent: counted_rent.saturating_add(added_rent) }
    }

    /// The movements that rules decide, each with its action.
    pub(crate) fn decided(&self) -> impl Iterator<Item = (&'static str, &Transfer<'a>)> {
        self.list.iter().filter_map(|one| Some((one.flow.action()?, one)))
    }

    /// The movement of zero that stands for a transaction that has only change, or that sponsors another party.
    pub(crate) fn without_payee(&self, spend: &SpendFacts) -> Option<Transfer<'static>> {
        let is_needed = self.decided().next().is_none() || !spend.sponsored().is_empty();
        (is_needed && spend.delegation().is_none()).then(|| Transfer {
            flow: Flow::Payout,
            method: spend.method_without_payee(),
            asset: const { &AssetRef::Native },
            amount: Amount::default(),
            from: "",
            to: "",
            payee: Payee::Wallet,
            from_path: self.list.first().map(|one| one.from_path.clone()).unwrap_or_default(),
            to_path: None,
        })
    }

    pub(crate) fn has(&self, flow: Flow) -> bool {
        self.list.iter().any(|one| one.flow == flow)
    }

    /// The total of the native coin in the movements whose flow satisfies a predicate.
    pub(crate) fn coins(&self, predicate: impl Fn(Flow) -> bool) -> Amount {
        let matching = self.list.iter().filter(|one| *one.asset == AssetRef::Native && predicate(one.flow));
        matching.fold(Amount::default(), |sum, one| sum.saturating_add(one.amount))
    }
}

/// A path as rules see it.
pub(crate) fn path_text(path: Option<&DerivationPath>) -> String {
    path.map(ToString::to_string).unwrap_or_default()
}

/// The roles of the key's paths. Older editions have none.
fn roles<'b>(bundle: &'b Bundle, key: &str) -> Option<&'b KeyPaths> {
    bundle.edition().has(EditionRule::OwnAddresses).then(|| bundle.wallets.get(key))
}

fn bitcoin_inputs(spend: &SpendFacts) -> Option<&[DerivationPath]> {
    if let SpendTerms::Bitcoin { inputs, .. } = &spend.terms { Some(inputs) } else { None }
}

fn evm<'a>(roles: Option<&KeyPaths>, method: &'a str, movement: &'a Movement) -> Transfer<'a> {
    let Movement { asset, amount, from, to, paths } = movement;
    Transfer {
        flow: roles.map_or(Flow::Payout, |roles| account_flow(roles, method, paths, false)),
        method,
        asset,
        amount: *amount,
        from,
        to,
        payee: Payee::Wallet,
        from_path: path_text(paths.from.as_ref()),
        to_path: paths.to.as_ref(),
    }
}

/// Classifies a movement between two accounts. `is_retained` means that an ordinary wallet treats it as change.
fn account_flow(roles: &KeyPaths, method: &str, paths: &Paths, is_retained: bool) -> Flow {
    let role = |path: &Option<DerivationPath>| path.as_ref().map(|path| roles.role(path));
    // A transfer from a deposit address to itself looks like a new deposit. The rent of a closed account does not.
    let stays = is_retained && paths.from == paths.to && (!roles.is_declared || method == CLOSE_ACCOUNT);
    match (role(&paths.from), role(&paths.to)) {
        // It moves nothing, and keeps its action at every address.
        _ if method == CANCEL_NONCE => Flow::Payout,
        (_, Some(PathRole::Deposit)) if !stays => Flow::Funding,
        _ if !stays && paths.to.as_ref().is_some_and(|path| roles.is_beyond_deposits(path)) => Flow::Payout,
        (Some(PathRole::Deposit), Some(PathRole::Treasury)) => Flow::Consolidation,
        // Between two addresses of a declared key nothing is change, or a sweep could avoid its rule by a detour.
        _ if is_retained && (!roles.is_declared || paths.from == paths.to) => Flow::Change,
        _ => Flow::Payout,
    }
}

/// Whether a Bitcoin output that the decoder takes for change is outside a declared key's paths. The decoder judges by
/// the account, which the client chooses. From edition 4, only the bundle says where such a key's wallet looks.
fn is_stray_change(bundle: &Bundle, key: &str, output: &Payout) -> bool {
    let roles = bundle.wallets.get(key);
    let is_undeclared = output.paths.to.as_ref().is_some_and(|path| roles.role(path) == PathRole::Undeclared);
    bundle.edition().has(EditionRule::ChangeOnlyAtTreasury) && roles.is_declared && is_undeclared
}

/// Classifies a Bitcoin output by itself. [`mark_bitcoin_sweep`] then considers the whole transaction.
fn output_flow(roles: &KeyPaths, inputs: &[DerivationPath], output: &Payout, is_retained: bool) -> Flow {
    let Some(path) = &output.paths.to else { return Flow::Payout };
    match roles.role(path) {
        // A wallet with a single address returns its change there. A declared key has customers, and must not.
        _ if is_retained && !roles.is_declared && inputs.iter().all(|input| input == path) => Flow::Change,
        PathRole::Deposit => Flow::Funding,
        PathRole::Treasury if output.payee == Payee::Unscanned => Flow::Change,
        PathRole::Undeclared if roles.is_beyond_deposits(path) => Flow::Payout,
        PathRole::Treasury | PathRole::Undeclared if is_retained => Flow::Change,
        PathRole::Treasury | PathRole::Undeclared => Flow::Payout,
    }
}

/// A Bitcoin transaction is a consolidation if it spends a deposit, and all that it pays goes to the treasury. In any
/// other transaction, an output to the treasury is ordinary change.
fn mark_bitcoin_sweep(roles: &KeyPaths, inputs: &[DerivationPath], outputs: &mut [Transfer<'_>]) {
    let is_treasury = |one: &Transfer<'_>| one.to_path.is_some_and(|path| roles.role(path) == PathRole::Treasury);
    let spends_deposit = inputs.iter().any(|path| roles.role(path) == PathRole::Deposit);
    if spends_deposit && outputs.iter().all(|one| one.flow == Flow::Change || is_treasury(one)) {
        outputs.iter_mut().filter(|one| is_treasury(one)).for_each(|one| one.flow = Flow::Consolidation);
    }
}

/// The one path of all inputs, or else their common beginning followed by `/*`.
fn common_path(inputs: &[DerivationPath]) -> String {
    let Some(first) = inputs.first() else { return String::new() };
    if inputs.iter().all(|path| path == first) {
        return first.to_string();
    }
    let shared = |path: &DerivationPath| path.steps().iter().zip(first.steps()).take_while(|(a, b)| a == b).count();
    let steps = first.steps().iter().take(inputs.iter().map(shared).min().unwrap_or_default());
    steps.fold(String::from("m"), |text, step| format!("{text}/{step}")) + "/*"
}
