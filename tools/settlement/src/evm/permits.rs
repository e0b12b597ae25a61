//! Finds the owner's signature behind a token's log: a permit (ERC-2612 or DAI) or an EIP-3009 authorization.
//!
//! The log says what has taken effect, and the transaction's data has the remaining fields and the signature. They may
//! be anywhere in it, because relayers wrap the call. A guess counts only if the owner's signature verifies over it.

use super::signature::signer;
use super::tokens::{TokenEvent, UNLIMITED_MIN};
use alloy_primitives::{Address, B256, Bytes, Signature, U256, keccak256};
use alloy_sol_types::SolCall as _;

const PERMIT: &str = "Permit(address owner,address spender,uint256 value,uint256 nonce,uint256 deadline)";
const DAI_PERMIT: &str = "Permit(address holder,address spender,uint256 nonce,uint256 expiry,bool allowed)";
const AUTHORIZATIONS: [&str; 2] = [
    "TransferWithAuthorization(address from,address to,uint256 value,uint256 validAfter,uint256 validBefore,bytes32 nonce)",
    "ReceiveWithAuthorization(address from,address to,uint256 value,uint256 validAfter,uint256 validBefore,bytes32 nonce)",
];

const WORD: usize = 32;

/// A call does not state the nonce of an ERC-2612 permit, so this many of the owner's latest nonces are tried.
const NONCES_TRIED: u64 = 32;

/// The most signatures that are verified for one log, in about 0.1 seconds. Anybody can fill a call with decoys.
const GUESSES_MAX: usize = 1_024;

alloy_sol_types::sol! {
    function DOMAIN_SEPARATOR() returns (bytes32);
    function nonces(address owner) returns (uint256);
}

/// What the token's contract contributes to a digest.
#[derive(Debug, Clone, Copy)]
pub struct TokenState {
    /// The EIP-712 domain separator, which binds a signature to the token and its chain.
    pub domain: B256,
    /// The number of permits of the owner that have been used.
    pub permits_used: u64,
}

impl TokenState {
    /// The data of the call that returns `domain`.
    pub fn domain_call() -> Vec<u8> {
        DOMAIN_SEPARATORCall {}.abi_encode()
    }

    /// The data of the call that returns `permits_used`.
    pub fn permits_call(owner: Address) -> Vec<u8> {
        noncesCall { owner }.abi_encode()
    }
}

#[derive(Debug, Clone, Default)]
pub struct CallData(pub Bytes);

/// Something in call data that has the form of a signature.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    /// The data up to the signature's argument.
    before: &'a [u8],
    signature: Signature,
}

impl CallData {
    /// Whether anything in it has the form of a signature.
    pub fn may_have_signature(&self) -> bool {
        self.candidates().next().is_some()
    }

    /// Whether a watched address is among its arguments.
    pub fn names(&self, is_watched: impl Fn(&Address) -> bool) -> bool {
        let addresses = self.0.windows(WORD).filter_map(|word| word.strip_prefix(&[0; 12]));
        addresses.map(Address::from_slice).any(|address| is_watched(&address))
    }

    /// The digests that `owner` has verifiably signed, and that would cause `event`.
    pub fn signed_digests(&self, owner: Address, event: TokenEvent, token: TokenState) -> Vec<B256> {
        let candidates: Vec<_> = self.candidates().take(GUESSES_MAX).collect();
        let nonces = (token.permits_used.saturating_sub(NONCES_TRIED)..token.permits_used).rev();
        let guesses = std::iter::once(None).chain(nonces.map(Some)).flat_map(|nonce| {
            candidates.iter().flat_map(move |candidate| {
                let messages = candidate.messages(owner.into_word(), event, nonce).unwrap_or_default();
                messages.into_iter().map(move |message| (message, candidate.signature))
            })
        });
        let verify = |(message, signature): (B256, Signature)| {
            let digest = keccak256([b"\x19\x01".as_slice(), token.domain.as_slice(), message.as_slice()].concat());
            (signer(digest, &signature.normalized_s()) == Some(owner)).then_some(digest)
        };
        guesses.take(GUESSES_MAX).filter_map(verify).collect()
    }

    fn candidates(&self) -> impl Iterator<Item = Candidate<'_>> {
        (0..self.0.len()).filter_map(|position| Candidate::at(&self.0, position))
    }
}

impl<'a> Candidate<'a> {
    /// Reads the three arguments `v`, `r` and `s`, or a last argument with the 65 bytes `r`, `s` and `v`.
    fn at(data: &'a [u8], position: usize) -> Option<Self> {
        let (before, rest) = data.split_at_checked(position)?;
        let (first, rest) = rest.strip_prefix(&[0; WORD - 1])?.split_first()?;
        let (r, rest) = rest.split_first_chunk::<WORD>()?;
        let (s, rest) = rest.split_first_chunk::<WORD>()?;
        let (before, v) = match first {
            // The length of the bytes follows their offset.
            65 => (before.split_last_chunk::<WORD>()?.0, rest.first()?),
            v => (before, v),
        };
        let signature = Signature::new(U256::from_be_bytes(*r), U256::from_be_bytes(*s), *v == 28);
        matches!(v, 27 | 28).then_some(Self { before, signature })
    }

    /// The hashes of the messages that it may sign. Only an ERC-2612 permit needs a guessed nonce.
    fn messages(&self, owner: B256, event: TokenEvent, guessed_nonce: Option<u64>) -> Option<Vec<B256>> {
        match (event, guessed_nonce) {
            (TokenEvent::Approval { spender, amount }, Some(nonce)) => {
                let [deadline] = self.last_arguments()?;
                let unlimited = (amount == UNLIMITED_MIN).then_some(U256::MAX);
                let permit = |value: U256| {
                    message(PERMIT, &[owner, spender.into_word(), value.into(), U256::from(nonce).into(), deadline])
                };
                Some(std::iter::once(amount).chain(unlimited).map(permit).collect())
            }
            (TokenEvent::Approval { spender, amount }, None) if amount == U256::MAX => {
                let allowed = B256::with_last_byte(1);
                // A router omits the last argument, because it always passes `true`.
                let (nonce, expiry) = match self.last_arguments()? {
                    [nonce, expiry, last] if last == allowed => (nonce, expiry),
                    [_, nonce, expiry] => (nonce, expiry),
                };
                Some(vec![message(DAI_PERMIT, &[owner, spender.into_word(), nonce, expiry, allowed])])
            }
            (TokenEvent::AuthorizationUsed { nonce }, None) => {
                let [to, value, after, before, stated_nonce] = self.last_arguments()?;
                let fields = [owner, to, value, after, before, nonce];
                (stated_nonce == nonce).then(|| AUTHORIZATIONS.map(|kind| message(kind, &fields)).into())
            }
            _ => None,
        }
    }

    fn last_arguments<const N: usize>(&self) -> Option<[B256; N]> {
        let (_, words) = self.before.as_rchunks::<WORD>();
        Some(words.last_chunk::<N>()?.map(B256::new))
    }
}

/// The EIP-712 hash of a struct whose fields each have one word.
fn message(kind: &str, fields: &[B256]) -> B256 {
    keccak256([keccak256(kind)].iter().chain(fields).flat_map(|word| word.0).collect::<Vec<u8>>())
}
