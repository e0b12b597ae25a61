//! Parses the locking script (the *lock*) of a UTXO (a *coin*), and builds the `scriptSig` and witness that spend it.

use super::account::AddressType;
use super::fault::PsbtFault;
use bitcoin::opcodes::all::OP_CHECKMULTISIG;
use bitcoin::script::{Builder, Instruction, PushBytesBuf};
use bitcoin::{Script, ScriptBuf, TxIn, Witness};

/// Maximum number of keys in a multisig script: the largest count that a single opcode encodes.
pub(super) const COSIGNERS_MAX: usize = 16;

/// A supported locking script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Lock<'a> {
    /// One key spends it.
    Single(AddressType),
    /// A threshold of several keys spends it.
    Multisig(Multisig<'a>),
}

/// `m KEY... n OP_CHECKMULTISIG`
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Multisig<'a> {
    pub(super) wrap: ScriptWrapping,
    pub(super) script: &'a Script,
    pub(super) needed: usize,
    pub(super) keys: Vec<&'a [u8]>,
}

/// How an output commits to a multisig script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ScriptWrapping {
    P2sh,
    P2wsh,
    P2shP2wsh,
}

impl<'a> Lock<'a> {
    /// The lock of an output, with the scripts that the PSBT gives for it. Each is checked by its hash (BIP-174, "Data
    /// Signers Check For").
    pub(super) fn from_scripts(
        output: &Script,
        redeem: Option<&'a [u8]>,
        witness: Option<&'a [u8]>,
    ) -> Result<Self, PsbtFault> {
        let redeem = redeem.map(Script::from_bytes);
        let witness = witness.map(Script::from_bytes);
        let hashes_to = |script: Option<&'a Script>, hash: fn(&Script) -> ScriptBuf, outer: &Script| {
            script.filter(|script| *hash(script) == *outer).ok_or(PsbtFault::ScriptMismatch)
        };
        let witness_multisig =
            |program: &Script, wrap| Self::multisig(hashes_to(witness, Script::to_p2wsh, program)?, wrap);
        if output.is_p2sh() {
            let redeem = hashes_to(redeem, Script::to_p2sh, output)?;
            return match witness {
                _ if redeem.is_p2wsh() => witness_multisig(redeem, ScriptWrapping::P2shP2wsh),
                Some(_) => Err(PsbtFault::ScriptMismatch),
                None if redeem.is_p2wpkh() => Ok(Self::Single(AddressType::P2shP2wpkh)),
                None => Self::multisig(redeem, ScriptWrapping::P2sh),
            };
        }
        match (redeem, witness) {
            (None, _) if output.is_p2wsh() => witness_multisig(output, ScriptWrapping::P2wsh),
            (None, None) if output.is_p2wpkh() => Ok(Self::Single(AddressType::P2wpkh)),
            (None, None) if output.is_p2pkh() => Ok(Self::Single(AddressType::P2pkh)),
            (None, None) if output.is_p2tr() => Ok(Self::Single(AddressType::P2tr)),
            (None, None) => Err(PsbtFault::UnknownScript),
            _ => Err(PsbtFault::ScriptMismatch),
        }
    }

    fn multisig(script: &'a Script, wrap: ScriptWrapping) -> Result<Self, PsbtFault> {
        let read = || {
            let steps: Vec<_> = script.instructions_minimal().take(COSIGNERS_MAX + 4).collect::<Result<_, _>>().ok()?;
            let [needed, keys @ .., key_count, Instruction::Op(OP_CHECKMULTISIG)] = steps.as_slice() else {
                return None;
            };
            let count = |step: &Instruction<'_>| step.opcode().and(step.script_num()).and_then(|n| n.try_into().ok());
            let key = |step: &Instruction<'a>| match step {
                Instruction::PushBytes(key) if key.len() == 33 => Some(key.as_bytes()),
                _ => None,
            };
            let needed: usize = count(needed)?;
            let key_count: usize = count(key_count)?;
            let keys: Vec<_> = keys.iter().map(key).collect::<Option<_>>()?;
            (key_count == keys.len() && (1..=key_count).contains(&needed)).then_some(Multisig {
                wrap,
                script,
                needed,
                keys,
            })
        };
        read().map(Self::Multisig).ok_or(PsbtFault::UnknownScript)
    }

    /// Whether its signatures commit to the coin's amount (BIP-143, BIP-341).
    pub(super) fn is_segwit(&self) -> bool {
        !matches!(self, Self::Single(AddressType::P2pkh) | Self::Multisig(Multisig { wrap: ScriptWrapping::P2sh, .. }))
    }

    /// Makes the input final with these signatures, each with its key: one for a single key, and for multisig as many
    /// as it needs, in the order of the keys. `redeem` is the script that a P2SH output commits to.
    pub(super) fn unlock(&self, input: &mut TxIn, redeem: &[u8], signed: &[(&[u8], &[u8])]) {
        let signatures = signed.iter().map(|(_, signature)| *signature);
        let stack: Vec<&[u8]> = match self {
            Self::Single(AddressType::P2tr) => signatures.collect(),
            Self::Single(_) => signed.iter().flat_map(|(key, signature)| [*signature, *key]).collect(),
            // OP_CHECKMULTISIG pops an extra dummy element, which must be empty (BIP-147).
            Self::Multisig(multisig) => {
                [&[][..]].into_iter().chain(signatures).chain([multisig.script.as_bytes()]).collect()
            }
        };
        if self.is_segwit() {
            input.witness = Witness::from_slice(&stack);
            input.script_sig = pushes(if redeem.is_empty() { &[] } else { std::slice::from_ref(&redeem) });
        } else {
            input.script_sig = pushes(&stack);
        }
    }
}

fn pushes(stack: &[&[u8]]) -> ScriptBuf {
    // The conversion fails only for an element of 4 GiB or more, so nothing is dropped.
    let elements = stack.iter().filter_map(|element| PushBytesBuf::try_from(element.to_vec()).ok());
    elements.fold(Builder::new(), Builder::push_slice).into_script()
}
