//! FROST round 2 for Ed25519, and aggregation by a signer (RFC 9591, sections 5.2 and 5.3), under the child key.
//!
//! A signer knows R from its own partial, so it only adds up the shares. Whenever that gives no valid signature, the
//! library combines the same partials in [`super::frost`], and finds the fault.

use super::{Cached as AnyCached, SignTask};
use crate::ed25519::{Signed, read_scalar};
use crate::fault::{Disagreement, Fault};
use crate::frost::Ed25519;
use crate::offline::ed25519::Material;
use crate::share::FrostShare;
use crate::signature::Signature;
use curve25519_dalek_4::Scalar;
use std::collections::BTreeMap;
use tally_domain::PartyIndex;
use zeroize::Zeroizing;

/// What this signer's partial has in common with every honest one.
pub(crate) struct Cached {
    /// All bytes before the signature share: header, context and commitment list.
    prefix: Vec<u8>,
    big_r: [u8; 32],
}

/// Computes `z_i`, and encodes the partial signature (section 9.3 of the specification).
pub(super) fn partial(
    material: &Material,
    secret: &FrostShare<Ed25519>,
    task: &SignTask,
) -> Result<(Vec<u8>, AnyCached), Fault> {
    // Without valid public shares, nobody could be blamed for an invalid partial. They are checked once for each share.
    secret.public(&task.key)?;

    let root_share = Zeroizing::new(secret.package().signing_share().to_scalar());
    let signed = material.nonces.sign(&root_share, &task.derived, &material.list, &task.input.message);
    let Signed { big_r, share } = signed.ok_or(task.mismatch(Disagreement::Input))?;

    let count = u8::try_from(material.list.len()).map_err(|_| Fault::Bug { what: "number of signers" })?;
    let prefix = task.add_header(&[task.context.0.as_slice(), &[count], &material.encoded_list()].concat())?;
    Ok(([prefix.as_slice(), &share].concat(), AnyCached::Ed25519(Cached { prefix, big_r })))
}

impl Cached {
    /// The signature share of a partial, if the rest of it equals this signer's own.
    pub(super) fn share(&self, partial: &[u8]) -> Option<[u8; 32]> {
        partial.strip_prefix(self.prefix.as_slice())?.try_into().ok()
    }

    /// Adds up the shares. The caller must verify the result.
    pub(super) fn aggregate(&self, partials: &BTreeMap<PartyIndex, Vec<u8>>) -> Option<Signature> {
        let z = partials.values().map(|partial| read_scalar(self.share(partial)?)).sum::<Option<Scalar>>()?;
        [self.big_r, z.to_bytes()].as_flattened().try_into().ok().map(Signature::Ed25519)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No test of the public interface sees a fault here, because the library would combine the partials instead.
    #[test]
    fn shares_after_the_expected_prefix_are_added_up() {
        let cached = Cached { prefix: vec![7, 8], big_r: [9; 32] };
        let aggregate = |prefix: &[u8], share: [u8; 32]| {
            let partials =
                [(1, [&[7, 8], (-Scalar::ONE).as_bytes().as_slice()].concat()), (2, [prefix, &share].concat())];
            cached.aggregate(&partials.map(|(index, bytes)| (PartyIndex::new(index).unwrap(), bytes)).into())
        };
        let [four, five] = [4_u8, 5].map(|n| Scalar::from(n).to_bytes());
        assert_eq!(aggregate(&[7, 8], five).unwrap().to_bytes(), [[9; 32], four].as_flattened());
        for (prefix, share) in [([7, 9].as_slice(), five), (&[7, 8, 0], five), (&[7, 8], [0xff; 32])] {
            assert_eq!(aggregate(prefix, share), None);
        }
    }
}
