//! The reasons why a key cannot be imported.

use crate::{ACCOUNTS_SEARCHED, INDICES_SEARCHED, KEY_FILE_MAX_BYTES};
use tally_chains::BadAddress;

const EXPORT_ADVICE: &str = "From Bitcoin Core, save the output of `listdescriptors true`; from Electrum, that of \
                             `getmasterprivate`; from Sparrow and most other wallets, the words";

/// Why a key file, a passphrase, a path or an address is rejected. It contains positions and counts, but no input.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyFileError {
    #[error("the file is larger than {} KiB, so it is not a key file. {EXPORT_ADVICE}", KEY_FILE_MAX_BYTES / 1024)]
    TooLarge,
    /// The file is binary, or has an encoding that cannot be detected.
    #[error("the file is not text in UTF-8, or in UTF-16 with a byte-order mark. {EXPORT_ADVICE}")]
    NotText,
    /// The file has only comments and white space.
    #[error("the key is empty")]
    Empty,
    /// No supported format matches.
    #[error(
        "the key's format is not recognised: use BIP-39 words, hex, WIF, an xprv, a descriptor, a JSON keystore, a \
         Solana key pair or a file of `tally-recover export`. {EXPORT_ADVICE}"
    )]
    Unrecognised,
    /// There is more than one key, or other text beside the key.
    #[error("expected one key without spaces, but found {0} pieces of text: remove all other text. {EXPORT_ADVICE}")]
    Several(usize),
    #[error("BIP-38 keys and PEM files are not supported: export the plain private key from the wallet")]
    Container,
    /// The file begins like JSON, but is malformed.
    #[error("the file is not one valid JSON document: it is cut off, edited or amid other text. {EXPORT_ADVICE}")]
    Json,
    /// This member of a keystore cannot be used.
    #[error("the keystore's `{0}` is missing, damaged, too large or unsupported: use version 3 with default settings")]
    Keystore(&'static str),
    /// A keystore's MAC does not match.
    #[error("the password is wrong, or the keystore is damaged. Spaces at the ends of a password are part of it")]
    WrongPassword,
    /// A character does not belong to the key's alphabet.
    #[error("character {position} of the key is not valid in {alphabet}")]
    Character {
        /// The character's position, from 1.
        position: usize,
        /// `hex` or `Base58`.
        alphabet: &'static str,
    },
    #[error("the key has {0} hex digits, but a private key has 64, and a seed has 128")]
    HexLength(usize),
    #[error("the key's checksum does not match: a character is mistyped, missing or extra")]
    Checksum,
    /// The number is not a valid private key.
    #[error("the key is zero or too large, so it is not a valid private key")]
    OutOfRange,
    /// The key's addresses are made from its uncompressed public key.
    #[error(
        "the key is an uncompressed Bitcoin key. Nodes use only compressed public keys, which have different \
         addresses: create a new key and send the funds to it"
    )]
    Uncompressed,
    /// The file has a public key or an address.
    #[error("this is {0}, which cannot sign: export the private key from the wallet. {EXPORT_ADVICE}")]
    Public(&'static str),
    /// A descriptor or an extended key belongs to a wallet with several keys or with scripts.
    #[error("multisig wallets and script paths cannot be imported: only pkh, wpkh, sh(wpkh) and tr with one key can")]
    Script,
    #[error("a Solana key file is a JSON array of 64 numbers from 0 to 255")]
    SolanaArray,
    /// The public key in the file is not that of the private key.
    #[error("the two halves of the Solana key pair do not belong together: the key is damaged or mistyped")]
    HalvesDisagree,
    /// An exported file lacks a line, or the line is wrong.
    #[error("the file of `tally-recover export` is damaged: its first `{0}` line is missing or wrong")]
    Export(&'static str),
    /// The number of words is not valid in BIP-39.
    #[error("there are {0} words, but BIP-39 has 12, 15, 18, 21 or 24 (SLIP-39 shares are not supported)")]
    WordCount(usize),
    /// Numbered words are in columns, or one is missing.
    #[error("the words are numbered, but number {0} is missing or out of order: list them in order")]
    WordOrder(usize),
    /// The words at these positions, from 1, are not in the word list.
    #[error("{} not in the English BIP-39 word list", name_words(.0))]
    UnknownWords(Vec<usize>),
    /// The word at this position, from 1, is in the word list, but is not the wallet's word.
    #[error("word {0} is mistyped: the checksum does not match, and a similar word in its place gives the address")]
    MistypedWord(usize),
    /// All words are in the list, but the checksum is wrong.
    #[error(
        "the checksum of the words does not match: a word is wrong, or the words are in the wrong order (Electrum \
         seeds are not BIP-39: use the output of `electrum getmasterprivate` instead)"
    )]
    WordsChecksum,
    #[error("the passphrase must be on a single line")]
    PassphraseLines,
    /// A passphrase was given with a format that has none.
    #[error("only BIP-39 words and JSON keystores have a passphrase: omit it for this key")]
    UnusedPassphrase,
    /// A path is malformed or does not fit the key.
    #[error("{0}")]
    Path(&'static str),
    #[error("the expected address is not valid: {0}")]
    EvmAddress(BadAddress),
    /// The address is mistyped or belongs to another chain.
    #[error(
        "the expected address is mistyped, or its type is not supported: use an EVM, Solana or Tron address, or a \
         Bitcoin address of type p2wpkh, p2sh-p2wpkh, p2pkh or p2tr"
    )]
    UnknownAddress,
    /// No single key can spend from the address.
    #[error("the expected address cannot be imported: {0}")]
    UnsupportedAddress(&'static str),
    /// The key is on another curve than the address.
    #[error("this is a key for {0}, but the expected address belongs to another chain")]
    OtherCurve(&'static str),
    /// None of the keys that were tried has the address.
    #[error("the key does not have the expected address{}: {advice}", name_paths(*.searched))]
    NotFound {
        /// Whether the standard paths were searched.
        searched: bool,
        /// The most likely cause.
        advice: &'static str,
    },
}

impl KeyFileError {
    /// The error's code, for scripts.
    pub fn code(&self) -> &'static str {
        match self {
            Self::EvmAddress(_) | Self::UnknownAddress | Self::UnsupportedAddress(_) => "BAD_ADDRESS",
            Self::OtherCurve(_) | Self::NotFound { .. } => "ADDRESS_NOT_FOUND",
            Self::Path(_) => "BAD_PATH",
            Self::WrongPassword => "WRONG_PASSWORD",
            _ => "BAD_KEY",
        }
    }
}

fn name_words(positions: &[usize]) -> String {
    let list = positions.iter().map(usize::to_string).collect::<Vec<_>>().join(", ");
    if positions.len() == 1 { format!("word {list} is") } else { format!("words {list} are") }
}

fn name_paths(searched: bool) -> String {
    if !searched {
        return String::new();
    }
    format!(" at a standard path (up to {ACCOUNTS_SEARCHED} accounts of {INDICES_SEARCHED} addresses; see --path)")
}
