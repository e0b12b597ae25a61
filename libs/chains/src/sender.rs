//! Facts that depend on the signing key, such as whether the content names the key's own account.
//!
//! A *permit* here is a signed token allowance such as ERC-2612, not a Cedar rule. An *authorization* is an EIP-3009
//! message, and a *login* is a Sign-In with Ethereum message (EIP-4361).

use crate::address::address_from_key;
use crate::bitcoin::bip137;
use crate::evm::lower_hex;
use crate::{Decoded, message, parse_evm_address, reserves};
use tally_domain::facts::{
    Amount, AssetRef, CANCEL_NONCE, Facts, Movement, OnBehalf, TransactionFacts, TypedDataFacts,
};
use tally_domain::{Edition, EditionRule};

/// Field names for the signing account in permits and authorizations: ERC-2612, DAI, EIP-3009.
const SIGNER_FIELDS: [&str; 4] = ["owner", "holder", "from", "authorizer"];

impl Decoded {
    /// Adds the facts that depend on the signing key. `content` is the payload that was decoded.
    ///
    /// An empty transaction to the sender itself cancels a payment that is stuck, because a chain takes one transaction
    /// of each nonce. A permit, an authorization or a login may name another account than the key's own. It is not
    /// refused, because the account may be a contract that accepts this key's signatures (EIP-1271).
    ///
    /// A statement of reserves is recognised as one only if it names the key's own address.
    #[must_use]
    pub fn with_signer_facts(
        mut self,
        edition: Edition,
        content: &[u8],
        public_key: impl FnOnce() -> Option<Vec<u8>>,
    ) -> Self {
        if edition.lacks(EditionRule::SignerFacts) {
            return self;
        }
        if let Facts::AddressProof(proof) = &mut self.facts {
            let addresses = public_key().map(|key| bip137::addresses(&key, proof.network)).unwrap_or_default();
            proof.address = addresses.join(" or ");
            let recognise = |address: &String| reserves::recognise_text(edition, proof.network, address, content);
            if let Some(statement) = addresses.iter().find_map(recognise) {
                self.facts = Facts::Reserves(statement);
            }
            return self;
        }
        let signer = || address_from_key(&public_key()?).ok().map(lower_hex);
        if let Some(statement) = reserves::recognise_typed_data(edition, &self) {
            if signer().is_some_and(|signer| signer.eq_ignore_ascii_case(&statement.address)) {
                self.facts = Facts::Reserves(statement);
            }
            return self;
        }
        match &mut self.facts {
            Facts::Transaction(tx) => {
                if empty_transfer_payee(tx).is_some_and(|to| signer().is_some_and(|signer| signer == to)) {
                    tx.method = CANCEL_NONCE.into();
                }
            }
            Facts::TypedData(typed) => {
                typed.on_behalf = named_signer(typed).and_then(|account| on_behalf(account, signer))
            }
            Facts::Message(facts) => {
                facts.on_behalf = message::login_account(content).and_then(|account| on_behalf(account, signer));
            }
            Facts::Raw(_)
            | Facts::RawList(_)
            | Facts::Opaque(_)
            | Facts::Payment(_)
            | Facts::Spend(_)
            | Facts::Reserves(_)
            | Facts::Trial(_)
            | Facts::Jwt(_)
            | Facts::AddressProof(_) => {}
        }
        self
    }
}

/// The payee of a transaction that moves nothing and does nothing else.
fn empty_transfer_payee(tx: &TransactionFacts) -> Option<&str> {
    let [Movement { asset: AssetRef::Native, amount, to, .. }] = tx.movements.as_slice() else { return None };
    let empty = *amount == Amount::from(0) && tx.allowances.is_empty() && tx.method == "transfer";
    empty.then_some(to.as_str())
}

/// The account that a permit or an authorization names as its signer.
fn named_signer(typed: &TypedDataFacts) -> Option<&str> {
    let names_signer = !typed.allowances.is_empty() || typed.authorization.is_some();
    let named = typed.fields.iter().find(|(path, _)| SIGNER_FIELDS.contains(&path.as_str()));
    named.filter(|_| names_signer).map(|(_, account)| account.as_str())
}

/// Returns the account that the content names and the key's own address, if they differ.
fn on_behalf(account: &str, signer: impl FnOnce() -> Option<String>) -> Option<Box<OnBehalf>> {
    let account = lower_hex(parse_evm_address(account).ok()?.into());
    let signer = signer()?;
    (account != signer).then(|| Box::new(OnBehalf { account, signer }))
}
