//! The content of the exact action `sign_transaction`: a transaction with its receiving paths.
//!
//! A *receiving path* is the derivation path of one of the key's own addresses that the transaction pays. Nodes derive
//! the address themselves, so a client cannot pass off another party's address as the key's own.

use crate::base::chain::WalletFormat;
use crate::base::path::DerivationPath;
use crate::request::intent::{BadIntent, ExactAction, PayloadKind, decode_canonical};
use prost::Message as _;
use std::collections::HashSet;
use tally_formats::{PathBody, TransactionBody};

/// Maximum number of receiving paths in a request: one for each payee of the largest batch.
pub const RECEIVING_PATHS_MAX: usize = crate::facts::BATCH_PAYMENTS_MAX;

const EVM_TRANSACTION: &str = "evm-transaction";
const TYPED_DATA: &str = "typed-data";

/// A transaction of any chain, with its receiving paths.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionContent {
    kind: PayloadKind,
    receiving_paths: Vec<DerivationPath>,
    payload: Vec<u8>,
}

impl TransactionContent {
    /// Combines a payload with its receiving paths.
    ///
    /// # Errors
    /// [`BadIntent::Field`] if the payload is not a transaction, or there are too many paths or one is repeated.
    pub fn new(kind: PayloadKind, receiving_paths: Vec<DerivationPath>, payload: Vec<u8>) -> Result<Self, BadIntent> {
        format_name(kind).ok_or(BadIntent::Field { field: "format" })?;
        let count = receiving_paths.len();
        if count > RECEIVING_PATHS_MAX || receiving_paths.iter().collect::<HashSet<_>>().len() < count {
            return Err(BadIntent::Field { field: "receiving_paths" });
        }
        Ok(Self { kind, receiving_paths, payload })
    }

    /// Reads the action's own content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(content: &[u8]) -> Result<Self, BadIntent> {
        let TransactionBody { format, receiving_paths, content } = decode_canonical(content)?;
        let kind = match format.as_str() {
            EVM_TRANSACTION => PayloadKind::EvmTransaction,
            TYPED_DATA => PayloadKind::TypedData,
            other => PayloadKind::Wallet(WalletFormat::parse(other).ok_or(BadIntent::Field { field: "format" })?),
        };
        let paths = receiving_paths.into_iter().map(|path| DerivationPath::new(path.steps)).collect::<Result<_, _>>();
        Self::new(kind, paths.map_err(|_| BadIntent::Field { field: "receiving_paths" })?, content)
    }

    /// Reads an intent's whole content, which begins with the name of the exact action. Returns `None` for any other
    /// content.
    pub fn from_intent_content(content: &[u8]) -> Option<Self> {
        Self::from_bytes(&ExactAction::SIGN_TRANSACTION.decode(content)?).ok()
    }

    /// The canonical bytes of the action's own content.
    pub fn to_bytes(&self) -> Vec<u8> {
        TransactionBody {
            format: format_name(self.kind).unwrap_or_default().into(),
            receiving_paths: self.receiving_paths.iter().map(|path| PathBody { steps: path.steps().into() }).collect(),
            content: self.payload.clone(),
        }
        .encode_to_vec()
    }

    /// The kind of the payload.
    pub fn kind(&self) -> PayloadKind {
        self.kind
    }

    /// The receiving paths, in the client's order.
    pub fn receiving_paths(&self) -> &[DerivationPath] {
        &self.receiving_paths
    }

    /// The transaction.
    pub fn payload(&self) -> &[u8] {
        &self.payload
    }
}

fn format_name(kind: PayloadKind) -> Option<&'static str> {
    match kind {
        PayloadKind::EvmTransaction => Some(EVM_TRANSACTION),
        PayloadKind::TypedData => Some(TYPED_DATA),
        PayloadKind::Wallet(format) if !format.is_message() => Some(format.spec().name),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(count: usize) -> Vec<DerivationPath> {
        (0..).take(count).map(|index| DerivationPath::new(vec![0, index]).unwrap()).collect()
    }

    #[test]
    fn content_survives_encoding_with_the_root_path_and_the_most_paths() {
        for paths in [vec![DerivationPath::default()], paths(RECEIVING_PATHS_MAX), Vec::new()] {
            let content = TransactionContent::new(PayloadKind::EvmTransaction, paths, vec![2, 1]).unwrap();
            let whole = ExactAction::SIGN_TRANSACTION.encode(content.to_bytes());
            assert_eq!(TransactionContent::from_intent_content(&whole), Some(content));
        }
    }

    #[test]
    fn messages_repeated_paths_and_too_many_paths_are_refused() {
        let new = |kind, paths| TransactionContent::new(kind, paths, vec![1]);
        for kind in [PayloadKind::Message, PayloadKind::Wallet(WalletFormat::SolanaMessage), PayloadKind::RawDigest] {
            assert_eq!(new(kind, Vec::new()), Err(BadIntent::Field { field: "format" }));
        }
        for paths in [paths(RECEIVING_PATHS_MAX + 1), [paths(2), paths(1)].concat()] {
            assert_eq!(new(PayloadKind::TypedData, paths), Err(BadIntent::Field { field: "receiving_paths" }));
        }
    }
}
