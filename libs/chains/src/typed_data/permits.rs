//! Typed data that grants an allowance: ERC-2612, DAI's older permit, NFT permits, and all Permit2 messages. A type is
//! recognised only if every member matches. The exception is Permit2's witness, which may have any type. It is extra
//! data that the spender wants signed, and does not reduce the allowance.
//!
//! Any other message that is named like a permit and has a spender counts as an unlimited allowance, because its real
//! extent is unknown.
//!
//! A *permit* here is a signed EIP-712 message, not a Cedar rule, and Permit2's *witness* is unrelated to witness
//! nodes. An allowance's `registry` is the contract that records it: the token contract itself, or Permit2.

use super::domain::Domain;
use super::hash::Scalar;
use super::values::Values;
use crate::evm::{PERMIT2, allowance_cap, amount, lower_hex};
use alloy_primitives::Address;
use tally_domain::facts::{Allowance, AllowanceCap, Amount, AssetRef};
use tally_domain::{Edition, EditionRule};

const ERC2612: &str = "Permit(address owner,address spender,uint256 value,uint256 nonce,uint256 deadline)";
const DAI: &str = "Permit(address holder,address spender,uint256 nonce,uint256 expiry,bool allowed)";
/// The permit for one NFT (ERC-4494), also used for Uniswap's liquidity positions.
const NFT_PERMIT: &str = "Permit(address spender,uint256 tokenId,uint256 nonce,uint256 deadline)";
const NFT_PERMIT_FOR_ALL: &str = "PermitForAll(address operator,bool approved,uint256 nonce,uint256 deadline)";
const PERMIT_SINGLE: &str = "PermitSingle(PermitDetails details,address spender,uint256 sigDeadline)\
    PermitDetails(address token,uint160 amount,uint48 expiration,uint48 nonce)";
const PERMIT_BATCH: &str = "PermitBatch(PermitDetails[] details,address spender,uint256 sigDeadline)\
    PermitDetails(address token,uint160 amount,uint48 expiration,uint48 nonce)";
const TRANSFER_FROM: &str = "PermitTransferFrom(TokenPermissions permitted,address spender,uint256 nonce,uint256 deadline)\
    TokenPermissions(address token,uint256 amount)";
const BATCH_TRANSFER_FROM: &str = "PermitBatchTransferFrom(TokenPermissions[] permitted,address spender,uint256 nonce,uint256 deadline)\
    TokenPermissions(address token,uint256 amount)";
/// Prefixes of the types whose only additional member is a witness (`PermitHash.sol`).
const WITNESS: &str =
    "PermitWitnessTransferFrom(TokenPermissions permitted,address spender,uint256 nonce,uint256 deadline,";
const BATCH_WITNESS: &str =
    "PermitBatchWitnessTransferFrom(TokenPermissions[] permitted,address spender,uint256 nonce,uint256 deadline,";
const TOKEN_PERMISSIONS: &str = "TokenPermissions(address token,uint256 amount";

/// Substrings of permit type names such as `Permit`, `TokenPermit`, `ApproveWithAuthorization` and
/// `IncreaseAllowanceWithAuthorization`.
const PERMIT_NAME_PARTS: [&str; 3] = ["permit", "approv", "allowance"];

/// The names that permits have for the spender.
const SPENDER_FIELDS: [&str; 2] = ["spender", "operator"];

/// The allowances that the message gives; empty if it is not known to give any.
pub(super) fn allowances(
    edition: Edition,
    domain: &Domain,
    primary_type: &str,
    encode_type: &str,
    values: Values<'_>,
) -> Vec<Allowance> {
    let standard_allowances = |domain: &Domain| standard_allowances(domain.contract?, encode_type, values);
    if edition.lacks(EditionRule::MoreTypedData) {
        return domain.chain_id.and_then(|_| standard_allowances(domain)).unwrap_or_default();
    }

    // A permit without a chain is valid on every chain, so its stated amount is not a bound.
    let chain_id = domain.chain_id.or_else(|| domain.chain_in_salt());
    let read = chain_id
        .and_then(|_| standard_allowances(domain).or_else(|| nft_allowances(domain.contract?, encode_type, values)));
    read.unwrap_or_else(|| unrecognised_permit(domain, primary_type, values).into_iter().collect())
}

/// The unlimited allowance of a message that is called a permit and has a spender, but is none of the known ones.
fn unrecognised_permit(domain: &Domain, primary_type: &str, values: Values<'_>) -> Option<Allowance> {
    let is_spender_field = |path: &str| SPENDER_FIELDS.contains(&path.rsplit('.').next().unwrap_or(path));
    let spender = values.0.iter().find_map(|(path, scalar)| match scalar {
        Scalar::Address(spender) if is_spender_field(path) => Some(*spender),
        _ => None,
    });
    let contract = domain.contract.map(lower_hex).unwrap_or_default();
    let primary_type = primary_type.to_ascii_lowercase();
    PERMIT_NAME_PARTS.iter().any(|name| primary_type.contains(name)).then_some(Allowance {
        asset: AssetRef::Contract(contract.clone()),
        cap: AllowanceCap::Unlimited,
        owner: String::new(),
        registry: contract,
        spender: lower_hex(spender?),
        submit_by: None,
        expires_at: None,
    })
}

/// Reads an allowance for one NFT or for a whole collection.
fn nft_allowances(contract: Address, encode_type: &str, values: Values<'_>) -> Option<Vec<Allowance>> {
    let (asset, max_amount, spender) = match encode_type {
        NFT_PERMIT => {
            let id = amount(values.uint("tokenId")?);
            (AssetRef::Item { contract: lower_hex(contract), id }, AllowanceCap::UpTo(Amount::from(1)), "spender")
        }
        NFT_PERMIT_FOR_ALL => {
            let max_amount =
                if values.flag("approved")? { AllowanceCap::Unlimited } else { AllowanceCap::UpTo(Amount::from(0)) };
            (AssetRef::Collection(lower_hex(contract)), max_amount, "operator")
        }
        _ => return None,
    };
    let spender = lower_hex(values.address(spender)?);
    let deadline = values.timestamp("deadline");
    Some(vec![Allowance {
        asset,
        cap: max_amount,
        owner: String::new(),
        registry: lower_hex(contract),
        spender,
        submit_by: deadline,
        expires_at: None,
    }])
}

/// The allowances of a message whose type is known in full.
fn standard_allowances(contract: Address, encode_type: &str, values: Values<'_>) -> Option<Vec<Allowance>> {
    let message = Permit(values);
    match encode_type {
        ERC2612 => {
            let max_amount = allowance_cap(values.uint("value")?);
            Some(vec![message.token_permit("owner", contract, max_amount, values.timestamp("deadline"))?])
        }
        DAI => {
            let max_amount =
                if values.flag("allowed")? { AllowanceCap::Unlimited } else { AllowanceCap::UpTo(Amount::from(0)) };
            // DAI: "expiry == 0 || now <= expiry".
            Some(vec![message.token_permit(
                "holder",
                contract,
                max_amount,
                values.timestamp("expiry").filter(|at| *at != 0),
            )?])
        }
        PERMIT_SINGLE if contract == PERMIT2 => Some(vec![message.details("details")?]),
        PERMIT_BATCH if contract == PERMIT2 => message.list_allowances("details", |path| message.details(path)),
        TRANSFER_FROM if contract == PERMIT2 => Some(vec![message.token_permissions("permitted")?]),
        BATCH_TRANSFER_FROM if contract == PERMIT2 => {
            message.list_allowances("permitted", |path| message.token_permissions(path))
        }
        encoded if contract == PERMIT2 && has_witness(encoded, WITNESS) => {
            Some(vec![message.token_permissions("permitted")?])
        }
        encoded if contract == PERMIT2 && has_witness(encoded, BATCH_WITNESS) => {
            message.list_allowances("permitted", |path| message.token_permissions(path))
        }
        _ => None,
    }
}

/// Whether the type starts with `prefix` and has exactly one more member, of any type. Permit2 hashes no other shape.
fn has_witness(encode_type: &str, prefix: &str) -> bool {
    let rest = encode_type.strip_prefix(prefix).and_then(|rest| rest.split_once(')'));
    rest.is_some_and(|(witness, types)| {
        !witness.contains(',') && types.split(')').any(|definition| definition == TOKEN_PERMISSIONS)
    })
}

struct Permit<'a>(Values<'a>);

impl Permit<'_> {
    /// A permit handled by the token contract itself. Once it is submitted, the allowance lasts until it is revoked.
    fn token_permit(
        &self,
        owner: &str,
        token: Address,
        max_amount: AllowanceCap,
        deadline: Option<u64>,
    ) -> Option<Allowance> {
        let asset = AssetRef::Contract(lower_hex(token));
        let owner = lower_hex(self.0.address(owner)?);
        let registry_contract = lower_hex(token);
        let spender = lower_hex(self.0.address("spender")?);
        Some(Allowance {
            asset,
            cap: max_amount,
            owner,
            registry: registry_contract,
            spender,
            submit_by: deadline,
            expires_at: None,
        })
    }

    /// Permit2's `PermitDetails`. Without an expiration, the allowance ends within the block in which it is submitted.
    fn details(&self, path: &str) -> Option<Allowance> {
        let deadline = self.0.timestamp("sigDeadline");
        let expiration = self.0.timestamp(&format!("{path}.expiration"))?;
        Some(Allowance {
            cap: allowance_cap(self.0.uint(&format!("{path}.amount"))?),
            expires_at: if expiration == 0 { deadline } else { Some(expiration) },
            ..self.permit2(path, deadline)?
        })
    }

    /// Permit2's `TokenPermissions`: used once, by the deadline.
    fn token_permissions(&self, path: &str) -> Option<Allowance> {
        let deadline = self.0.timestamp("deadline");
        let max_amount = allowance_cap(self.0.uint(&format!("{path}.amount"))?);
        Some(Allowance { cap: max_amount, expires_at: deadline, ..self.permit2(path, deadline)? })
    }

    fn permit2(&self, path: &str, deadline: Option<u64>) -> Option<Allowance> {
        Some(Allowance {
            asset: AssetRef::Contract(lower_hex(self.0.address(&format!("{path}.token"))?)),
            cap: AllowanceCap::Unlimited,
            owner: String::new(),
            registry: lower_hex(PERMIT2),
            spender: lower_hex(self.0.address("spender")?),
            submit_by: deadline,
            expires_at: None,
        })
    }

    /// The allowance of each item of a list. `None` for an empty list, because its purpose is not known.
    fn list_allowances(&self, list: &str, read: impl Fn(&str) -> Option<Allowance>) -> Option<Vec<Allowance>> {
        let count = self.0.0.iter().filter(|(path, _)| {
            path.strip_prefix(list).is_some_and(|rest| rest.starts_with('[') && rest.ends_with("].token"))
        });
        let all: Option<Vec<_>> = (0..count.count()).map(|at| read(&format!("{list}[{at}]"))).collect();
        all.filter(|all| !all.is_empty())
    }
}
