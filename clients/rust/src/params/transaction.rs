//! Requests that use the exact action `sign_transaction`: Tron transactions, and transactions with receiving paths.

use super::RequestParams;
use crate::error::ClientError;
use std::collections::HashSet;
use tally_domain::transaction::{RECEIVING_PATHS_MAX, TransactionContent};
use tally_domain::{
    Action, ChainFamily, DerivationPath, ExactAction, ExactNetwork, KeyName, PayloadKind, Purpose, WalletFormat,
};

const NOT_A_TRANSACTION: ClientError =
    ClientError::Order { field: "receiving_paths", want: "only a transaction or typed data can have receiving paths" };

impl RequestParams {
    /// A request to sign a Tron transaction. `raw_data` is its protobuf encoding, which Tron's libraries call
    /// `raw_data_hex`. `network` is `tron`, `tron-shasta`, `tron-nile`, or the CAIP-2 chain of one of them.
    /// [`crate::Signed::final_transaction`] is the result. Requires bundle edition 3.
    ///
    /// # Errors
    /// [`ClientError::Order`] if `network` is not a Tron network.
    pub fn sign_tron(key: KeyName, network: &str, raw_data: Vec<u8>) -> Result<Self, ClientError> {
        let network = ExactNetwork::parse(network).filter(|network| network.family() == ChainFamily::Tron);
        let network = network.ok_or(ClientError::Order { field: "network", want: "tron, tron-shasta or tron-nile" })?;
        let content = TransactionContent::new(PayloadKind::Wallet(WalletFormat::TronTransaction), Vec::new(), raw_data);
        let content = content.map_err(|_| NOT_A_TRANSACTION)?.to_bytes();
        Ok(Self::exact(ExactAction::SIGN_TRANSACTION, key, Purpose::Transaction, content).on_chain(network.chain()))
    }

    /// Adds *receiving paths*: the full derivation paths of the key's own addresses that the transaction pays. Nodes
    /// derive each address, and decide a payment to it as a consolidation or as funding a deposit address. They refuse
    /// a path that the transaction does not pay.
    ///
    /// A repeated path counts once. Requires bundle edition 3, unless `paths` is empty.
    ///
    /// # Errors
    /// [`ClientError::Order`] if the request is not for a transaction or typed data, or has more than 500 paths.
    ///
    /// # Examples
    /// ```
    /// use tally_client::RequestParams;
    /// use tally_domain::{DerivationPath, KeyName};
    ///
    /// # fn example(unsigned: Vec<u8>) -> Result<(), Box<dyn std::error::Error>> {
    /// let sweep = RequestParams::sign_evm(KeyName::parse("exchange")?, "eip155:1", unsigned)
    ///     .path(DerivationPath::parse("m/0/7")?)
    ///     .receiving_paths([DerivationPath::parse("m")?])?;
    /// # Ok(()) }
    /// ```
    pub fn receiving_paths(self, paths: impl IntoIterator<Item = DerivationPath>) -> Result<Self, ClientError> {
        let mut added = paths.into_iter().peekable();
        if added.peek().is_none() {
            return Ok(self);
        }
        let (kind, earlier, payload) = match (self.action, self.kind.payload()) {
            (Action::Sign, Some(kind)) => (kind, Vec::new(), self.content),
            (Action::Sign, None) => {
                let content = TransactionContent::from_intent_content(&self.content).ok_or(NOT_A_TRANSACTION)?;
                (content.kind(), content.receiving_paths().to_vec(), content.payload().to_vec())
            }
            _ => return Err(NOT_A_TRANSACTION),
        };
        let mut seen = HashSet::new();
        let distinct = earlier.into_iter().chain(added).filter(|path| seen.insert(path.clone()));
        let paths: Vec<_> = distinct.take(RECEIVING_PATHS_MAX + 1).collect();
        if paths.len() > RECEIVING_PATHS_MAX {
            return Err(ClientError::Order { field: "receiving_paths", want: "at most 500; split the transaction" });
        }
        let content = TransactionContent::new(kind, paths, payload).map_err(|_| NOT_A_TRANSACTION)?;
        Ok(Self { kind: ExactAction::KIND, content: ExactAction::SIGN_TRANSACTION.encode(content.to_bytes()), ..self })
    }
}
