//! The content of a request to sign a Solana transaction. A transaction does not state the derivation paths of our
//! keys, and may not state the payee or the token mint. The client therefore adds hints, and the nodes verify each by
//! derivation.

use crate::base::path::DerivationPath;
use crate::request::intent::{BadIntent, decode_canonical};
use prost::Message as _;
use tally_formats::{SolanaSignerBody, SolanaTransactionBody};

/// Maximum number of hints of each kind. A 1,232-byte transaction names fewer accounts of any one kind. One of version 1
/// can pay more token accounts, but releases must agree on what they read.
pub const HINTS_MAX: usize = 32;

/// A transaction with its hints.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SolanaTransaction {
    /// The transaction as wallets serialise it, with zeros for missing signatures, or only its message.
    pub transaction: Vec<u8>,
    /// The full paths of the child keys that sign. Each must begin with the intent's path. An empty list means the
    /// intent's path.
    pub signers: Vec<DerivationPath>,
    /// Wallets, in Base58, whose associated token accounts are paid.
    pub payees: Vec<String>,
    /// Mints, in Base58, of the transfers that name none.
    pub mints: Vec<String>,
}

impl SolanaTransaction {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        let Self { transaction, signers, payees, mints } = self.clone();
        let signers = signers.iter().map(|path| SolanaSignerBody { path: path.steps().to_vec() }).collect();
        SolanaTransactionBody { transaction, signers, payees, mints }.encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(content: &[u8]) -> Result<Self, BadIntent> {
        let SolanaTransactionBody { transaction, signers, payees, mints } = decode_canonical(content)?;
        let counts = [("signers", signers.len()), ("payees", payees.len()), ("mints", mints.len())];
        if let Some((field, _)) = counts.into_iter().find(|(_, count)| *count > HINTS_MAX) {
            return Err(BadIntent::Field { field });
        }
        let signers = signers.into_iter().map(|signer| DerivationPath::new(signer.path)).collect::<Result<_, _>>();
        Ok(Self { transaction, signers: signers.map_err(|_| BadIntent::Field { field: "signers" })?, payees, mints })
    }
}
