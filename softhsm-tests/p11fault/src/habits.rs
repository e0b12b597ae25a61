//! Single habits of real HSMs, each switched on by a line `habit NAME [NUMBER]`. None was observed on hardware. Where a
//! source names no return code, the closest standard code is used.
//!
//! | habit | effect | source |
//! |---|---|---|
//! | `only-modifiable` | refuses `CKA_MODIFIABLE = false` | AWS CloudHSM user guide, "Key attributes", annotation 1. The edition with ML-DSA no longer has this limit |
//! | `no-plain-keys [CODE]` | creates no secret or private key from its value | ThalesGroup/luna-samples, `CreateKnownKeys.c`. For a code such as `CKR_FUNCTION_FAILED`: Entrust nShield, "PKCS#11 Developer libraries" |
//! | `no-private-wrap` | wraps no private key | Thales Luna 7, "Configuring the Partition for Cloning or Export", policy 1 |
//! | `no-wrap` | wraps no key | Securosys, `primus_hsm_settings.md`, key extraction |
//! | `no-extraction` | also refuses `CKA_EXTRACTABLE = true` | a stricter reading of the same setting |
//! | `no-session-objects` | needs `CKA_TOKEN = true` | Securosys, `primus_hsm_settings.md`, session objects |
//! | `kw NUMBER`, `kwp NUMBER` | RFC 3394 or RFC 5649 has only this number | see the `device` module |
//! | `no-kw`, `no-kwp` | has no RFC 3394 or RFC 5649 | |
//! | `odd-clock` | gives its time as `12:34:56` | openCryptoki 3.8.1 |
//! | `sticky` | after a call that a rule has failed, fails until `C_Initialize` | clients of network HSMs that do not reconnect |
//! | `slow-signatures MS` | serves nothing else while it signs | smart cards and TPMs |
//!
//! The numbers of mechanisms assume that the real module is SoftHSM.

mod calls;

use crate::rules::parse_number;
use cryptoki_sys::*;
use std::time::Duration;

pub use calls::function_table;

/// SoftHSM's number for RFC 5649.
const REAL_KWP: CK_MECHANISM_TYPE = CKM_AES_KEY_WRAP_PAD;

/// The habits in force.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Habits {
    pub only_modifiable: bool,
    /// The code with which a key is refused that is given by its value.
    pub plain_key_refusal: Option<CK_RV>,
    pub export: Export,
    pub session_objects: bool,
    /// The number of RFC 3394, if it is offered.
    pub kw: Option<CK_MECHANISM_TYPE>,
    /// The number of RFC 5649, if it is offered.
    pub kwp: Option<CK_MECHANISM_TYPE>,
    pub odd_clock: bool,
    pub sticky: bool,
    pub signing_time: Duration,
}

/// Which keys may leave the HSM wrapped, from the most lenient policy to the strictest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Export {
    All,
    SecretKeys,
    Nothing,
    NothingExtractable,
}

impl Habits {
    /// The real module's own behaviour.
    pub const NONE: Self = Self {
        only_modifiable: false,
        plain_key_refusal: None,
        export: Export::All,
        session_objects: true,
        kw: Some(CKM_AES_KEY_WRAP),
        kwp: Some(REAL_KWP),
        odd_clock: false,
        sticky: false,
        signing_time: Duration::ZERO,
    };

    /// Adds the habit of a line of the rules file. `None` if the line names no known habit.
    pub fn with(mut self, line: &str) -> Option<Self> {
        let words: Vec<_> = line.strip_prefix("habit ")?.split('#').next()?.split_ascii_whitespace().collect();
        match words.as_slice() {
            ["only-modifiable"] => self.only_modifiable = true,
            ["no-plain-keys"] => self.plain_key_refusal = Some(CKR_TEMPLATE_INCONSISTENT),
            ["no-plain-keys", code] => self.plain_key_refusal = Some(parse_number(code)?),
            ["no-private-wrap"] => self.export = self.export.max(Export::SecretKeys),
            ["no-wrap"] => self.export = self.export.max(Export::Nothing),
            ["no-extraction"] => self.export = Export::NothingExtractable,
            ["no-session-objects"] => self.session_objects = false,
            ["no-kw"] => self.kw = None,
            ["no-kwp"] => self.kwp = None,
            ["kw", number] => self.kw = Some(parse_number(number)?),
            ["kwp", number] => self.kwp = Some(parse_number(number)?),
            ["odd-clock"] => self.odd_clock = true,
            ["sticky"] => self.sticky = true,
            ["slow-signatures", ms] => self.signing_time = Duration::from_millis(parse_number(ms)?),
            _ => return None,
        }
        Some(self)
    }

    /// Translates a mechanism's number in either direction, or returns `None` if it is not offered. The two numbers
    /// trade places, so the real module refuses the one that the device does not know.
    fn translate(self, number: CK_MECHANISM_TYPE) -> Option<CK_MECHANISM_TYPE> {
        match number {
            CKM_AES_KEY_WRAP => self.kw,
            REAL_KWP => self.kwp,
            _ if Some(number) == self.kw => Some(CKM_AES_KEY_WRAP),
            _ if Some(number) == self.kwp => Some(REAL_KWP),
            _ => Some(number),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_habits_are_rejected() {
        for bad in ["habit ", "habit no-warp", "habit kw", "habit kw 0xzz", "habit sticky 1", "sticky"] {
            assert_eq!(Habits::NONE.with(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_vendors_number_replaces_the_standard_one() {
        let habits = Habits::NONE.with("habit kw 0x80000170 # Luna").unwrap().with("habit no-kwp").unwrap();
        let translated = [0x8000_0170, CKM_AES_KEY_WRAP, REAL_KWP, CKM_AES_GCM].map(|number| habits.translate(number));
        assert_eq!(translated, [Some(CKM_AES_KEY_WRAP), Some(0x8000_0170), None, Some(CKM_AES_GCM)]);
    }
}
