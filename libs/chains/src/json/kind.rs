//! Recognises a JSON document by its member names, so that an error can say what was supplied by mistake and how to
//! sign it.

/// A document that is not what was asked for, and what to do with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum OtherDocument {
    /// A body of JSON-RPC 2.0.
    #[error("this is a JSON-RPC call; give the object that is inside its `params`")]
    Call,
    #[error("this is typed data (EIP-712); sign it with `tally sign --typed-data`, or `eth_signTypedData_v4`")]
    TypedData,
    /// A Safe transaction as exported by the Safe app and services, without the EIP-712 types that its owners sign.
    #[error(
        "this is a Safe transaction, which its owners sign as typed data: give `tally sign --typed-data` the \
         document that has it as `message`, with `types`, `domain` and the `primaryType` `SafeTx`"
    )]
    SafeTransaction,
    /// An ERC-4337 user operation as bundlers take it.
    #[error(
        "this is an ERC-4337 user operation, which is signed as typed data for EntryPoint 0.8 and 0.9: give `tally sign \
         --typed-data` the document with the `primaryType` `PackedUserOperation` (viem: `getUserOperationTypedData`)"
    )]
    UserOperation,
    /// An x402 message: a server's payment requirements or a client's response.
    #[error(
        "this is an x402 message, which is not signed itself; build the authorization that pays it \
         (`TransferWithAuthorization` of EIP-3009), and give that to `tally sign --typed-data`"
    )]
    X402,
    #[error("this is a transaction; sign it with `tally sign --evm-tx`, or `eth_signTransaction`")]
    Transaction,
}

/// Members unique to a Safe transaction (`SafeTx` in `Safe.sol`).
const SAFE_MEMBERS: [&str; 4] = ["safeTxGas", "baseGas", "gasToken", "refundReceiver"];

/// Members unique to a user operation, unpacked or packed.
const USER_OPERATION_MEMBERS: [&str; 4] =
    ["callGasLimit", "preVerificationGas", "accountGasLimits", "paymasterAndData"];

/// Messages of x402, and the requirements within them (its specification, versions 1 and 2).
const X402_MEMBERS: [&str; 3] = ["x402Version", "accepts", "payTo"];

/// Members that identify a transaction. `to`, `value`, `data` and `nonce` are left out because a message may have them
/// too.
const TRANSACTION_MEMBERS: [&str; 6] =
    ["chainId", "gas", "gasLimit", "gasPrice", "maxFeePerGas", "maxPriorityFeePerGas"];

/// Any two of these members identify typed data.
const TYPED_DATA_MEMBERS: [&str; 4] = ["types", "primaryType", "domain", "message"];

impl OtherDocument {
    /// The kind of document that has members of these names; `None` if the names match no known kind.
    pub(crate) fn from_member_names(names: &[&str]) -> Option<Self> {
        let count = |known: &[&str]| known.iter().filter(|k| names.iter().any(|name| same_name(k, name))).count();
        if count(&["method", "params"]) == 2 {
            Some(Self::Call)
        } else if count(&TYPED_DATA_MEMBERS) >= 2 {
            Some(Self::TypedData)
        } else if count(&SAFE_MEMBERS) > 0 {
            Some(Self::SafeTransaction)
        } else if count(&USER_OPERATION_MEMBERS) > 0 {
            Some(Self::UserOperation)
        } else if count(&X402_MEMBERS) > 0 {
            Some(Self::X402)
        } else {
            (count(&TRANSACTION_MEMBERS) > 0).then_some(Self::Transaction)
        }
    }
}

/// Compares member names, ignoring case and underscores in `given`: `gas_price` and `GasPrice` both match `gasPrice`.
pub(crate) fn same_name(known: &str, given: &str) -> bool {
    let letters = given.chars().filter(|c| *c != '_').map(|c| c.to_ascii_lowercase());
    letters.eq(known.chars().map(|c| c.to_ascii_lowercase()))
}
