//! Probes which signing keys an HSM can generate, using session key pairs that are destroyed afterwards.

use crate::fault::{Fault, confirm_refusal, unless_refused};
use crate::keys::{identity, signing_keys};
use crate::module::Pkcs11Token;
use crate::templates::Templates;
use cryptoki::context::Pkcs11;
use cryptoki::mechanism::MechanismType;
use cryptoki::session::Session;
use cryptoki::slot::Slot;
use tally_domain::ExactHsmScheme;
use tally_domain::algorithm::{Algorithm, Padding, RsaSize};

/// Probes the schemes that the HSM supports.
pub fn probe(token: &Pkcs11Token, session: &Session, templates: Templates) -> Result<Vec<ExactHsmScheme>, Fault> {
    // Use the mechanism list, because SoftHSM also returns information about mechanisms that it does not allow.
    let mechanisms = token.module.context.get_mechanism_list(token.slot())?;
    let ecdsa = mechanisms.contains(&MechanismType::ECDSA);
    let supports = |scheme| {
        // An HSM may report an unknown curve with any code (Kryoptic: `CKR_GENERAL_ERROR`).
        let another_curve = || identity::choose_scheme(session, templates).map(drop);
        let outcome = confirm_refusal(|| signing_keys::try_signing(session, scheme, templates), another_curve);
        unless_refused(outcome).map(|signed| signed.is_some())
    };
    let mut schemes = Vec::new();
    for &scheme in ExactHsmScheme::ALL {
        let is_offered = match scheme.algorithm() {
            Algorithm::Ecdsa(_) => ecdsa && supports(scheme)?,
            Algorithm::Ed25519 => supports(scheme)?,
            Algorithm::Rsa(size, padding) => supports_rsa(&token.module.context, token.slot(), size, padding)?,
        };
        if is_offered {
            schemes.push(scheme);
        }
    }
    Ok(schemes)
}

/// Whether the HSM supports RSA keys with this size and padding, according to its mechanism information. Generating a
/// trial pair would take a second.
pub fn supports_rsa(context: &Pkcs11, slot: Slot, size: RsaSize, padding: Padding) -> Result<bool, Fault> {
    let mechanisms = context.get_mechanism_list(slot)?;
    let padding = match padding {
        Padding::Pss => MechanismType::RSA_PKCS_PSS,
        Padding::Pkcs1 => MechanismType::RSA_PKCS,
    };
    for mechanism in [MechanismType::RSA_PKCS_KEY_PAIR_GEN, padding] {
        if !mechanisms.contains(&mechanism) {
            return Ok(false);
        }
        let info = context.get_mechanism_info(slot, mechanism)?;
        if !(info.min_key_size()..=info.max_key_size()).contains(&(8 * size.bytes())) {
            return Ok(false);
        }
    }
    Ok(true)
}
