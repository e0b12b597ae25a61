//! Decodes the effects of a transaction: the value sent and known token contract calls. A call is recognised only in
//! its canonical encoding, because a contract may interpret any other encoding differently.
//!
//! A *movement* is one transfer of one asset to one payee. The error strings here say why a call is opaque. They become
//! part of the text that approvers sign, so their wording is fixed: "the one encoding" means the canonical ABI
//! encoding, and "looked into" means decoded.

use super::unsigned::CommonFields;
use super::{PERMIT2, allowance_cap, amount, lower_hex};
use alloy_primitives::{Address, U256, hex};
use alloy_sol_types::SolCall;
use tally_domain::facts::{Allowance, AllowanceCap, Amount, AssetRef, Movement, Paths, STANDARD_SELECTORS};

/// Maximum number of calls in one `multicall`. Each is displayed and evaluated separately.
const INNER_CALLS_MAX: usize = 32;

/// Position of the list offset in a `multicall`, directly after the selector. In the canonical encoding the offset is
/// 32, so the number of calls follows it.
const OFFSET_POSITION: usize = 4;
const COUNT_POSITION: usize = OFFSET_POSITION + 32;

/// Maximum number of value movements in one transaction.
const MOVEMENTS_MAX: usize = 256;

alloy_sol_types::sol! {
    function transfer(address to, uint256 amount);
    // ERC-721 has this function too. There the number is an NFT's ID.
    function transferFrom(address from, address to, uint256 amount);
    function approve(address spender, uint256 amount);
    // ERC-2612.
    function permit(address owner, address spender, uint256 value, uint256 deadline, uint8 v, bytes32 r, bytes32 s);
    function setApprovalForAll(address operator, bool approved);
    function multicall(bytes[] calls);

    interface Dai {
        function permit(address holder, address spender, uint256 nonce, uint256 expiry, bool allowed, uint8 v, bytes32 r, bytes32 s);
    }
    interface Permit2 {
        function approve(address token, address spender, uint160 amount, uint48 expiration);
    }
    interface Erc721 {
        function safeTransferFrom(address from, address to, uint256 id);
    }
    interface Erc721Data {
        function safeTransferFrom(address from, address to, uint256 id, bytes data);
    }
    interface Erc1155 {
        function safeTransferFrom(address from, address to, uint256 id, uint256 amount, bytes data);
        function safeBatchTransferFrom(address from, address to, uint256[] ids, uint256[] amounts, bytes data);
    }
}

pub(super) struct Effects {
    /// The name of the function; `transfer` where there is none.
    pub(super) method: &'static str,
    pub(super) movements: Vec<Movement>,
    pub(super) allowances: Vec<Allowance>,
}

/// Every movement of value and every allowance, or why they are not known.
pub(super) fn effects(tx: &CommonFields<'_>) -> Result<Effects, String> {
    let Some(contract) = tx.to else { return Err("contract creation".into()) };
    let native = new_movement(AssetRef::Native, amount(tx.value), None, contract);
    if tx.input.is_empty() {
        return Ok(Effects { method: "transfer", movements: vec![native], allowances: Vec::new() });
    }
    // Permit2 has no `multicall`.
    let mut effects = match contract != PERMIT2 && tx.input.starts_with(&multicallCall::SELECTOR) {
        true => inner_calls(contract, tx.input)?,
        false => call(contract, tx.input)?,
    };
    // Coins sent along with a call go to the contract, so they count as a separate movement.
    if !tx.value.is_zero() {
        effects.movements.insert(0, native);
    }
    Ok(effects)
}

/// Whether the selector belongs to no known standard. A non-canonical call with a standard selector stays opaque
/// regardless of the contract's ABI, because it may be a token contract.
pub(super) fn is_nonstandard(tx: &CommonFields<'_>) -> bool {
    let selector = tx.input.first_chunk::<4>();
    let is_unknown = selector.is_some_and(|selector| !STANDARD_SELECTORS.contains(selector));
    is_unknown && tx.to.is_some_and(|contract| contract != PERMIT2)
}

/// Decodes each inner call of a `multicall` as a direct call. This is equivalent, because the contract executes the
/// inner calls on itself with the original sender.
fn inner_calls(contract: Address, input: &[u8]) -> Result<Effects, String> {
    // Check the count before decoding. Calls can share their bytes, so a small input could expand enormously.
    let word = |at: usize| input.get(at..at + 32).map(U256::from_be_slice).unwrap_or_default();
    let count = word(COUNT_POSITION);
    if count.is_zero() || count > U256::from(INNER_CALLS_MAX) {
        return Err(format!("multicall of {count} calls; 1 to {INNER_CALLS_MAX} are looked into"));
    }
    let has_canonical_offset = word(OFFSET_POSITION) == U256::from(32);
    let outer = has_canonical_offset
        .then(|| decode_canonical::<multicallCall>(input))
        .flatten()
        .ok_or_else(not_canonical::<multicallCall>)?;
    let mut all = Effects { method: "multicall", movements: Vec::new(), allowances: Vec::new() };
    for (at, input) in outer.calls.iter().enumerate() {
        let one = call(contract, input).map_err(|why| format!("call {} of a multicall: {why}", at + 1))?;
        all.movements.extend(one.movements);
        all.allowances.extend(one.allowances);
    }
    if all.movements.len() > MOVEMENTS_MAX {
        return Err(format!("multicall of {} movements; up to {MOVEMENTS_MAX} are looked into", all.movements.len()));
    }
    Ok(all)
}

/// One call of a token contract.
fn call(contract: Address, input: &[u8]) -> Result<Effects, String> {
    let Some((selector, _)) = input.split_first_chunk::<4>() else {
        return Err(format!("contract call with {} bytes of call data, too few for a selector", input.len()));
    };
    let selector = *selector;
    if contract == PERMIT2 && selector != Permit2::approveCall::SELECTOR {
        return Err(format!("call of Permit2 with selector {}", hex::encode_prefixed(selector)));
    }
    match selector {
        transferCall::SELECTOR => {
            decode_transfer(input, |c: transferCall| new_movement(token(contract), amount(c.amount), None, c.to))
        }
        transferFromCall::SELECTOR => decode_transfer(input, |c: transferFromCall| {
            new_movement(token(contract), amount(c.amount), Some(c.from), c.to)
        }),
        Erc721::safeTransferFromCall::SELECTOR => decode_transfer(input, |c: Erc721::safeTransferFromCall| {
            new_movement(nft_asset(contract, c.id), Amount::from(1), Some(c.from), c.to)
        }),
        Erc721Data::safeTransferFromCall::SELECTOR => {
            decode_safe_transfer(input, |c: Erc721Data::safeTransferFromCall| {
                (c.data.is_empty(), new_movement(nft_asset(contract, c.id), Amount::from(1), Some(c.from), c.to))
            })
        }
        Erc1155::safeTransferFromCall::SELECTOR => decode_safe_transfer(input, |c: Erc1155::safeTransferFromCall| {
            (c.data.is_empty(), new_movement(nft_asset(contract, c.id), amount(c.amount), Some(c.from), c.to))
        }),
        Erc1155::safeBatchTransferFromCall::SELECTOR => decode_batch_transfer(contract, input),
        approveCall::SELECTOR => decode_allowance(input, |c: approveCall| Allowance {
            cap: allowance_cap(c.amount),
            ..default_allowance(contract, token(contract), c.spender)
        }),
        setApprovalForAllCall::SELECTOR => decode_allowance(input, |c: setApprovalForAllCall| Allowance {
            cap: all_or_nothing(c.approved),
            ..default_allowance(contract, AssetRef::Collection(lower_hex(contract)), c.operator)
        }),
        permitCall::SELECTOR => decode_allowance(input, |c: permitCall| Allowance {
            cap: allowance_cap(c.value),
            owner: lower_hex(c.owner),
            submit_by: u64::try_from(c.deadline).ok(),
            ..default_allowance(contract, token(contract), c.spender)
        }),
        Dai::permitCall::SELECTOR => decode_allowance(input, |c: Dai::permitCall| Allowance {
            cap: all_or_nothing(c.allowed),
            owner: lower_hex(c.holder),
            submit_by: u64::try_from(c.expiry).ok().filter(|expiry| *expiry != 0),
            ..default_allowance(contract, token(contract), c.spender)
        }),
        Permit2::approveCall::SELECTOR if contract == PERMIT2 => {
            decode_allowance(input, |c: Permit2::approveCall| Allowance {
                cap: allowance_cap(U256::from(c.amount)),
                expires_at: u64::try_from(c.expiration).ok(),
                ..default_allowance(contract, token(c.token), c.spender)
            })
        }
        _ => Err(format!("contract call with selector {}", hex::encode_prefixed(selector))),
    }
}

/// Decodes the call, if re-encoding it reproduces the input exactly.
pub(super) fn decode_canonical<C: SolCall>(input: &[u8]) -> Option<C> {
    C::abi_decode(input).ok().filter(|call| call.abi_encode() == input)
}

fn not_canonical<C: SolCall>() -> String {
    format!("call whose data is not the one encoding of {}", C::SIGNATURE)
}

fn decode_transfer<C: SolCall>(input: &[u8], movement: impl FnOnce(C) -> Movement) -> Result<Effects, String> {
    let movements = vec![movement(decode_canonical(input).ok_or_else(not_canonical::<C>)?)];
    Ok(Effects { method: function_name::<C>(), movements, allowances: Vec::new() })
}

/// Decodes an NFT `safeTransferFrom` with a `data` argument. `movement` also returns whether `data` is empty, as it
/// must be.
fn decode_safe_transfer<C: SolCall>(
    input: &[u8],
    movement: impl FnOnce(C) -> (bool, Movement),
) -> Result<Effects, String> {
    match movement(decode_canonical(input).ok_or_else(not_canonical::<C>)?) {
        (true, movement) => {
            Ok(Effects { method: function_name::<C>(), movements: vec![movement], allowances: Vec::new() })
        }
        (false, _) => Err(recipient_data_error::<C>()),
    }
}

fn decode_allowance<C: SolCall>(input: &[u8], allowance: impl FnOnce(C) -> Allowance) -> Result<Effects, String> {
    let allowances = vec![allowance(decode_canonical(input).ok_or_else(not_canonical::<C>)?)];
    Ok(Effects { method: function_name::<C>(), movements: Vec::new(), allowances })
}

fn decode_batch_transfer(contract: Address, input: &[u8]) -> Result<Effects, String> {
    type Batch = Erc1155::safeBatchTransferFromCall;
    let c: Batch = decode_canonical(input).ok_or_else(not_canonical::<Batch>)?;
    if c.ids.len() != c.amounts.len() || c.ids.is_empty() || c.ids.len() > MOVEMENTS_MAX {
        return Err(format!("batch of {} kinds and {} amounts", c.ids.len(), c.amounts.len()));
    }
    if !c.data.is_empty() {
        return Err(recipient_data_error::<Batch>());
    }
    let kinds = c.ids.iter().zip(&c.amounts);
    let movements =
        kinds.map(|(id, n)| new_movement(nft_asset(contract, *id), amount(*n), Some(c.from), c.to)).collect();
    Ok(Effects { method: function_name::<Batch>(), movements, allowances: Vec::new() })
}

/// The error for a call that passes data to the recipient, where it could trigger arbitrary behaviour.
fn recipient_data_error<C: SolCall>() -> String {
    format!("{} with data for the recipient", C::SIGNATURE)
}

/// The function's name without its arguments.
fn function_name<C: SolCall>() -> &'static str {
    C::SIGNATURE.split_once('(').map_or(C::SIGNATURE, |(function_name, _)| function_name)
}

pub(super) fn token(contract: Address) -> AssetRef {
    AssetRef::Contract(lower_hex(contract))
}

fn nft_asset(contract: Address, id: U256) -> AssetRef {
    AssetRef::Item { contract: lower_hex(contract), id: amount(id) }
}

pub(super) fn new_movement(asset: AssetRef, amount: Amount, from: Option<Address>, to: Address) -> Movement {
    Movement {
        asset,
        amount,
        from: from.map(lower_hex).unwrap_or_default(),
        to: lower_hex(to),
        paths: Paths::default(),
    }
}

/// A default allowance: zero, granted by the key itself, with no expiry. Callers override the fields that differ.
fn default_allowance(registry_contract: Address, asset: AssetRef, spender: Address) -> Allowance {
    let zero_cap = AllowanceCap::UpTo(Amount::from(0));
    let registry_contract = lower_hex(registry_contract);
    let spender = lower_hex(spender);
    Allowance {
        asset,
        cap: zero_cap,
        owner: String::new(),
        registry: registry_contract,
        spender,
        submit_by: None,
        expires_at: None,
    }
}

fn all_or_nothing(all: bool) -> AllowanceCap {
    if all { AllowanceCap::Unlimited } else { AllowanceCap::UpTo(Amount::from(0)) }
}
