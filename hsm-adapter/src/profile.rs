//! Differences between HSMs, described as data. Each known model has a profile, and the capabilities probed at
//! connection time override it.

use crate::fault::config_error;
use crate::raw_mechanism::CKM_AES_KEY_WRAP;
use crate::templates::Templates;
use cryptoki::object::Attribute;
use serde::{Deserialize, Serialize};
use tally_domain::ExactHsmScheme;
use tally_ports::hsm::HsmError;

/// One file per HSM model. The last is the fallback for all other models.
const PROFILES: [&str; 5] = [
    include_str!("../profiles/softhsm-2.6.toml"),
    include_str!("../profiles/kryoptic-1.5.toml"),
    include_str!("../profiles/luna-7.toml"),
    include_str!("../profiles/cloudhsm-5.toml"),
    include_str!("../profiles/other.toml"),
];

/// The side that generates the AES-GCM IV.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GcmIv {
    /// The adapter supplies the IV.
    Caller,
    /// The HSM writes its own IV into the caller's buffer.
    Token,
    /// The HSM generates a 16-byte IV, and appends it to the ciphertext and tag.
    Appended,
}

/// The encoding of `CKA_EC_POINT`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EcPoint {
    /// As an octet string in DER.
    Der,
    Raw,
}

/// Whether a template for unwrapping has `CKA_VALUE_LEN`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum UnwrapValueLen {
    /// The attribute is optional.
    Allowed,
    /// The attribute must be absent.
    Forbidden,
    /// The attribute must be present.
    Required,
    /// The HSM does not support RFC 3394 key wrapping.
    Unavailable,
}

impl UnwrapValueLen {
    /// The length attribute for the template, if it must have one.
    pub fn attribute(self, bytes: u64) -> Option<Attribute> {
        (self == Self::Required).then(|| Attribute::ValueLen(bytes.into()))
    }
}

/// The method used to test the HSM's mechanisms at connection time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SelfTest {
    /// Published test vectors.
    Vectors,
    /// A round trip, because the HSM does not import keys.
    RoundTrip,
}

/// The profile of an HSM model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    pub name: String,
    /// Whether the project's HSM test suite has been run against this model.
    pub run: bool,
    /// The prefix of `manufacturerID` to match.
    manufacturer: String,
    /// The prefix of `model` to match.
    model: String,
    pub gcm_iv: GcmIv,
    pub ec_point: EcPoint,
    pub unwrap_value_len: UnwrapValueLen,
    /// The vendor's number for RFC 3394, which is used if the HSM refuses `CKM_AES_KEY_WRAP`.
    pub kw_mechanism: Option<u64>,
    /// The number of the mechanism that implements RFC 5649, if known. `tally hsm doctor` determines it. A node makes
    /// no backup with a number that it has only probed.
    pub kwp_mechanism: Option<u64>,
    /// The mechanism that generates `CKK_SHA256_HMAC` keys, if the HSM computes no HMAC with generic secrets (nShield).
    pub hmac_key_gen_mechanism: Option<u64>,
    /// Whether finalizing and reinitializing the module recovers a lost HSM.
    pub restart: bool,
    /// The attributes that the HSM accepts in templates. The default is all of them.
    #[serde(default)]
    pub templates: Templates,
}

impl Profile {
    /// Parses a capability file, as written by `tally hsm doctor`. Unknown fields are rejected.
    ///
    /// # Errors
    /// [`HsmError::Configuration`] with the line.
    pub fn parse(text: &str) -> Result<Self, HsmError> {
        toml::from_str(text).map_err(|e| config_error(format!("cannot parse the HSM's capability file: {e}")))
    }

    /// The templates, with the changes that the vendor's mechanisms need.
    pub fn key_templates(&self, kw_in_use: u64) -> Templates {
        Templates {
            vendor_kw: kw_in_use != CKM_AES_KEY_WRAP,
            names_vendor_kw: self.kw_mechanism.is_some_and(|number| number != CKM_AES_KEY_WRAP),
            hmac_key_gen_mechanism: self.hmac_key_gen_mechanism,
            ..self.templates
        }
    }

    /// The built-in profile for a manufacturer and model.
    pub fn for_model(manufacturer: &str, model: &str) -> Result<Self, HsmError> {
        for text in PROFILES {
            let profile: Self =
                toml::from_str(text).map_err(|e| config_error(format!("cannot parse a built-in HSM profile: {e}")))?;
            if manufacturer.starts_with(&profile.manufacturer) && model.starts_with(&profile.model) {
                return Ok(profile);
            }
        }
        Err(config_error("no built-in profile matches this HSM".into()))
    }
}

/// The capabilities observed on the connected HSM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbedCapabilities {
    pub gcm_iv: GcmIv,
    pub ec_point: EcPoint,
    pub unwrap_value_len: UnwrapValueLen,
    /// The number to use for RFC 3394.
    pub kw_mechanism: u64,
    /// As `unwrap_value_len`, but for the profile's RFC 5649 if the HSM has no RFC 3394.
    pub secret_value_len: UnwrapValueLen,
    /// The maker's number for RFC 3394, if only that works and the profile does not name it.
    pub unused_kw: Option<u64>,
    /// A number with which it seems to offer RFC 5649, although the profile names none.
    pub unused_kwp: Option<u64>,
    /// The maximum number of read-write sessions, if the HSM reports one.
    pub sessions_max: Option<u64>,
    /// The signature schemes for which it can generate keys.
    pub schemes: Vec<ExactHsmScheme>,
    pub self_test: SelfTest,
}

/// An HSM's profile and its observed capabilities. Where they differ, the observed ones apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Capabilities {
    /// The profile of its model.
    pub profile: Profile,
    pub probed: ProbedCapabilities,
}

impl Capabilities {
    /// Combines the profile with the observed capabilities, and logs a warning if they differ.
    pub fn new(mut profile: Profile, probed: ProbedCapabilities) -> Self {
        // Capability files of earlier versions say `run = false` even for a model that the test suite covers.
        profile.run |= Profile::for_model(&profile.manufacturer, &profile.model).is_ok_and(|built_in| built_in.run);
        let declared = (profile.gcm_iv, profile.ec_point, profile.unwrap_value_len);
        let observed = (probed.gcm_iv, probed.ec_point, probed.unwrap_value_len);
        if declared != observed {
            tracing::warn!(profile = profile.name, said = ?declared, seen = ?observed, "the HSM does not match its profile");
        }
        if !profile.run {
            tracing::warn!(profile = profile.name, "our test suite has not been run against this kind of HSM");
        }
        Self { profile, probed }
    }

    /// What the operator should know, although the node works.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.profile.templates.modifiable_keys {
            warnings.push("`modifiable_keys` is set: whoever has the HSM's PIN can change what its keys may do".into());
        }
        if let Some(number) = self.probed.unused_kw {
            warnings
                .push(format!("strict token domains and a standby need `kw_mechanism = {number:#06x}` in the profile"));
        }
        if let Some(number) = self.probed.unused_kwp {
            warnings.push(format!(
                "new signing keys get no backup, because the profile has no `kwp_mechanism`, although the HSM offers \
                 one: add `kwp_mechanism = {number:#06x}` at its top, check it with `tally hsm doctor --hsm-profile \
                 FILE`, and restart the node"
            ));
        } else if self.probed.secret_value_len == UnwrapValueLen::Unavailable {
            warnings.push("the HSM wraps no keys, so new HSM keys, KEKs and token domains can have no backup".into());
        }
        warnings
    }

    /// A human-readable, one-line summary.
    pub fn summary(&self) -> String {
        let ProbedCapabilities { gcm_iv, ec_point, unwrap_value_len, sessions_max, schemes, self_test, .. } =
            &self.probed;
        let lowercase = |lowercase: String| lowercase.to_ascii_lowercase();
        format!(
            "profile {} ({}), GCM IV by {}, EC point {}, unwrap length {}, KWP {}, sessions {}, restart {}, \
             self-test by {}, keys {}",
            self.profile.name,
            if self.profile.run { "tested" } else { "not tested" },
            match gcm_iv {
                GcmIv::Caller => "caller",
                GcmIv::Token => "token",
                GcmIv::Appended => "token (appended)",
            },
            lowercase(format!("{ec_point:?}")),
            lowercase(format!("{unwrap_value_len:?}")),
            self.profile.kwp_mechanism.map_or_else(|| "unknown".into(), |n| format!("{n:#06x}")),
            sessions_max.map_or_else(|| "unlimited".into(), |n| n.to_string()),
            if self.profile.restart { "yes" } else { "no" },
            match self_test {
                SelfTest::Vectors => "vectors",
                SelfTest::RoundTrip => "round trip",
            },
            schemes.iter().map(|scheme| scheme.as_str()).collect::<Vec<_>>().join(" "),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_profile_parses_and_is_matched_by_its_hsm_info() {
        let all: Vec<Profile> = PROFILES.iter().map(|text| toml::from_str(text).unwrap()).collect();
        for profile in &all {
            assert_eq!(Profile::for_model(&profile.manufacturer, &profile.model).unwrap(), *profile);
        }
        let run: Vec<_> = all.iter().filter(|p| p.run).map(|p| p.name.as_str()).collect();
        assert_eq!(run, ["softhsm-2.6", "kryoptic-1.5"]);
        assert_eq!(Profile::for_model("ACME", "vault 1").unwrap().name, "other");
    }

    #[test]
    fn s_4_4_no_profile_makes_keys_modifiable() {
        let with = |setting| Profile::parse(&format!("{}templates = {{ {setting} = true }}", PROFILES[4]));
        assert!(with("sign_recover").is_ok());
        assert!(with("modifiable_keys").is_err());
    }
}
