//! The reasons for rejecting a PSBT. A *coin* is a UTXO, and "this key" is the key that the request names. Each message
//! is displayed after the part that it describes, as in `PSBT: input 2: it is already finalised`.

use super::ownership::ForeignCoin;
use super::psbt::{EDITION_TWO_MAX_BYTES, PSBT_MAX_BYTES, WEIGHT_MAX};
use super::relay::BASE_BYTES_MIN;
use crate::wallet::INDEX_MAX;
use std::fmt;
use tally_domain::signatures::SIGNATURES_MAX;
use tally_domain::{Coded, DerivationPath, Phrase, Reason, Text, coded, phrase};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[error("{part}{fault}")]
pub struct BadPsbt {
    pub part: PsbtPart,
    pub fault: PsbtFault,
}

/// A part of a PSBT. Inputs and outputs count from 0, as in wallets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PsbtPart {
    /// The file, or its global map.
    Global,
    Input(usize),
    Output(usize),
}

impl fmt::Display for PsbtPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

impl Coded for PsbtPart {
    fn text(&self) -> Text {
        match self {
            Self::Global => Text::default(),
            Self::Input(index) => coded!("psbt.input", "input {index}: "),
            Self::Output(index) => coded!("psbt.output", "output {index}: "),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum PsbtFault {
    /// The magic bytes are wrong.
    #[error("the content does not begin with the bytes `psbt` and 0xff; decode Base64 or hex first")]
    Magic,
    /// Larger than [`PSBT_MAX_BYTES`].
    #[error(
        "the file is larger than {max} MiB, which holds 500 inputs with previous transactions of 30 KB; spend fewer \
         coins per transaction, or remove the witnesses from the previous transactions",
        max = PSBT_MAX_BYTES >> 20
    )]
    TooLarge,
    /// Larger than edition 2 allows.
    #[error(
        "the file is larger than {max} MiB; spend fewer coins per transaction, or use a policy bundle with \
         `edition = 3`, which allows {later_max} MiB",
        max = EDITION_TWO_MAX_BYTES >> 20,
        later_max = PSBT_MAX_BYTES >> 20
    )]
    TooLargeForEdition,
    /// Something that only edition 3 signs.
    #[error("{what} needs a policy bundle with `edition = 3`")]
    NeedsEditionThree {
        /// The feature that the transaction uses.
        what: Phrase,
        /// The reason with which nodes of release 0.2.0 refuse it.
        reason: Reason,
    },
    /// More records or key paths than any wallet writes.
    #[error("the file has more records or key paths than any wallet needs; pay fewer payees per transaction")]
    TooManyRecords,
    /// It ends within a map, or a length is not in its shortest form.
    #[error("the file is truncated, or a length field is wrong; export it again")]
    Truncated,
    /// Something follows the last map.
    #[error("it has {count} trailing bytes; export it again, and do not save a binary file with a text editor")]
    TrailingBytes { count: usize },
    /// One key twice in a map.
    #[error("a field of type 0x{kind:02x} appears twice")]
    Duplicate {
        /// The field's type.
        kind: u8,
    },
    /// A known field with a key or value of another form, or in the wrong version.
    #[error("the field of type 0x{kind:02x} does not conform to BIP-174, BIP-370 or BIP-371 for this PSBT version")]
    Field { kind: u8 },
    #[error("the field of type 0x{kind:02x} is missing")]
    Missing {
        /// The field's type.
        kind: u8,
    },
    /// Neither version 0 nor 2.
    #[error("version {version} is not supported; use version 0 or 2")]
    Version { version: u32 },
    /// Silent payments, MuSig2, or a signed message.
    #[error("it has fields for {what}, which are not supported")]
    Unsupported {
        /// The unsupported feature.
        what: Phrase,
    },
    /// No input, or no output.
    #[error("the transaction needs at least one input and one output")]
    Empty,
    /// More inputs than any standard transaction has.
    #[error(
        "it has {count} inputs, but a transaction that Bitcoin nodes relay has room for at most 1738 P2TR, 1469 \
         P2WPKH, 1098 P2SH-P2WPKH or 675 P2PKH inputs; split it into several transactions"
    )]
    TooManyInputs { count: usize },
    /// More inputs than edition 2 allows.
    #[error(
        "it has {count} inputs, but the maximum is {SIGNATURES_MAX}; split it into several transactions, or \
         use a policy bundle with `edition = 3`, which signs as many as Bitcoin nodes relay"
    )]
    TooManyInputsForEdition { count: usize },
    /// The transaction exceeds the weight that Bitcoin nodes relay even without signatures.
    #[error(
        "the transaction exceeds the {max} virtual bytes that Bitcoin nodes relay, which hold about 3200 P2WPKH \
         outputs or 1469 P2WPKH inputs; split it into several transactions",
        max = WEIGHT_MAX / 4
    )]
    TooHeavyUnsigned,
    /// The signed transaction would exceed the weight that Bitcoin nodes relay.
    #[error(
        "the signed transaction would have {virtual_bytes} virtual bytes, but Bitcoin nodes relay at most {max} for \
         {what}: the first {fit} of its {inputs} inputs fit with these outputs; split it into several transactions"
    )]
    TooHeavy {
        /// Its size with signatures of the maximum length.
        virtual_bytes: u64,
        /// The limit, in virtual bytes.
        max: u64,
        /// The kind of transaction that has this limit.
        what: Phrase,
        inputs: usize,
        /// How many of the first inputs fit.
        fit: usize,
    },
    /// The transaction is smaller than Bitcoin nodes relay.
    #[error(
        "the transaction has fewer than {BASE_BYTES_MIN} bytes without its witnesses, so Bitcoin nodes would not relay \
         it; add an output"
    )]
    TooSmall,
    /// Exactly one of the transaction and its unconfirmed parent has version 3.
    #[error(
        "it spends the anchor of a version {parent} transaction, and Bitcoin nodes relay the two only if both or \
         neither have version 3; use version {parent}"
    )]
    ParentVersion {
        /// The parent's version.
        parent: i32,
    },
    /// A transaction version that Bitcoin nodes do not relay.
    #[error("the transaction has version {version}; Bitcoin nodes relay only versions 1 to 3")]
    TransactionVersion { version: i32 },
    /// Inputs ask for lock times of both kinds.
    #[error("some inputs need a lock time by height, and others one by time (BIP-370)")]
    LockTimes,
    /// Two inputs spend the same coin.
    #[error("it spends a coin that an earlier input spends; remove the duplicate input")]
    DuplicateInput,
    /// An amount is out of range.
    #[error("an amount is above 21 million bitcoins, or an input has zero value and no ordinary previous transaction")]
    Amount,
    #[error("the outputs are worth more than the inputs")]
    Overspent,
    /// An input is final.
    #[error("it is already finalised; send the PSBT as it was before a wallet finalised it")]
    Final,
    /// Another party has added and signed an input.
    #[error("input {input} is somebody else's: PayJoin is not signed; send the original payment")]
    PayJoin {
        /// The index of that input.
        input: usize,
    },
    #[error("all inputs are anchors, which need no signature; add one of this key's coins to pay the fee")]
    OnlyAnchors,
    /// The input has neither the previous transaction nor its output.
    #[error("the amount of the coin is missing; let the wallet add the previous transaction (non_witness_utxo)")]
    MissingUtxo,
    /// The input has only the previous output, but the whole transaction is needed to prove the amount.
    #[error(
        "the previous transaction (non_witness_utxo) is missing, without which a false amount could burn the coin as \
         fee; let the wallet add it (Bitcoin Core: `utxoupdatepsbt`)"
    )]
    UnprovenAmount,
    /// The previous transaction has another id.
    #[error("the previous transaction is not the one that the input spends: its id differs")]
    TxidMismatch,
    /// The previous transaction has fewer outputs.
    #[error("it spends output {index} of a previous transaction that has {outputs} output(s)")]
    NoSuchOutput {
        index: u32,
        /// How many outputs there are.
        outputs: usize,
    },
    /// `witness_utxo` and `non_witness_utxo` disagree.
    #[error("witness_utxo does not match the amount or script in the previous transaction")]
    UtxoMismatch,
    /// A redeem or witness script is missing or does not match the output.
    #[error(
        "its redeem script or witness script is missing, or is not the one that locks the coin; let the wallet add \
         the coin's `redeemScript` (P2SH) and `witnessScript` (P2WSH)"
    )]
    ScriptMismatch,
    /// A script that is not understood.
    #[error(
        "its script is not P2WPKH, P2SH-P2WPKH, P2PKH, P2TR or plain multisig with compressed keys, and no other \
         script is signed; remove the input"
    )]
    UnknownScript,
    /// A signature hash type that leaves parts of the transaction open.
    #[error(
        "it asks for signature hash type 0x{kind:02x}, with which others could change the transaction afterwards; only \
         SIGHASH_ALL and SIGHASH_DEFAULT are signed"
    )]
    Sighash {
        /// The requested hash type.
        kind: u32,
    },
    /// A cosigner's signature is not valid.
    #[error(
        "a cosigner's signature does not verify with SIGHASH_ALL; it may be for an earlier form of the transaction"
    )]
    CosignerSignature,
    /// The coin does not belong to this key.
    #[error("{0}")]
    Foreign(ForeignCoin),
    /// An output is marked as this key's change but is not.
    #[error("it is marked as this key's change, but pays a script that the key does not have; {advice}")]
    FalseChange {
        /// What an honest wallet would have to correct.
        advice: Phrase,
    },
    /// Before edition 3: an output pays this key at a path that no wallet scans.
    #[error(
        "the output pays this key at derivation path {path}, where no wallet of account {account} would find it: \
         change goes to {account}/1/i with i up to {INDEX_MAX}. If the coins belong to another account, use that \
         account as the request's path. To pay this path, use a policy bundle with `edition = 3`, and declare the \
         path or raise `max_index` in its wallets.toml"
    )]
    LostChange {
        /// The output's path.
        path: DerivationPath,
        /// The request's path.
        account: DerivationPath,
    },
    /// An output is below the dust threshold of Bitcoin nodes.
    #[error(
        "{amount} satoshis are dust, which Bitcoin nodes relay only as the one dust output of a transaction that pays \
         no fee; pay at least {min}"
    )]
    Dust {
        /// The amount, in satoshis.
        amount: u64,
        /// The dust threshold for its script.
        min: u64,
    },
    /// Value in an output that nobody can spend.
    #[error("it burns {amount} satoshis in an OP_RETURN output")]
    Burn {
        /// The amount, in satoshis.
        amount: u64,
    },
    /// The PSBT is marked as replacing an earlier transaction, but does not spend the outpoint that the marker names.
    #[error(
        "it does not spend the coin {coin} of the transaction that it replaces, so both could be mined; keep all \
         inputs of the original transaction"
    )]
    NoReplacement {
        /// The outpoint.
        coin: String,
    },
}

impl PsbtFault {
    /// An anchor among the inputs before edition 3.
    pub(super) fn anchor_input() -> Self {
        Self::NeedsEditionThree { what: phrase!("psbt.anchor_input", "spending an anchor"), reason: Reason::TxType }
    }

    pub(super) fn at(self, part: PsbtPart) -> BadPsbt {
        BadPsbt { part, fault: self }
    }
}

impl From<PsbtFault> for BadPsbt {
    fn from(fault: PsbtFault) -> Self {
        fault.at(PsbtPart::Global)
    }
}

impl BadPsbt {
    pub(crate) fn reason(&self) -> Reason {
        use PsbtFault as F;
        match self.fault {
            F::Magic | F::Truncated | F::TrailingBytes { .. } | F::Duplicate { .. } | F::Field { .. } => {
                Reason::TxUnparseable
            }
            F::Missing { .. } | F::Empty | F::LockTimes | F::DuplicateInput | F::Amount | F::Overspent => {
                Reason::TxUnparseable
            }
            F::CosignerSignature => Reason::TxUnparseable,
            F::NeedsEditionThree { reason, .. } => reason,
            F::TooLarge | F::TooLargeForEdition | F::TooManyRecords | F::TooManyInputs { .. } => Reason::Oversized,
            F::TooManyInputsForEdition { .. } | F::TooHeavyUnsigned | F::TooHeavy { .. } => Reason::Oversized,
            F::Version { .. } | F::Unsupported { .. } | F::TransactionVersion { .. } => Reason::TxType,
            F::Final | F::PayJoin { .. } | F::UnknownScript | F::ParentVersion { .. } | F::TooSmall => Reason::TxType,
            F::MissingUtxo | F::UnprovenAmount | F::TxidMismatch | F::NoSuchOutput { .. } => Reason::TxUnproven,
            F::UtxoMismatch | F::ScriptMismatch => Reason::TxUnproven,
            F::Foreign(_) | F::OnlyAnchors => Reason::TxNotOurs,
            F::Sighash { .. } | F::FalseChange { .. } | F::LostChange { .. } => Reason::TxUnsafe,
            F::Dust { .. } | F::Burn { .. } | F::NoReplacement { .. } => Reason::TxUnsafe,
        }
    }
}
