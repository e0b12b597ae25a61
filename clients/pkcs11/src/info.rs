//! The fixed descriptions of the module, its slot, its token and its mechanisms.

use crate::failure::Result;
use crate::key::Scheme;
use crate::mechanism::MECHANISMS;
use crate::token::SESSIONS_MAX;
use cryptoki_sys::*;

pub const STANDARD: CK_VERSION = CK_VERSION { major: 2, minor: 40 };
pub const SLOT: CK_SLOT_ID = 0;
const MANUFACTURER: &str = "Tigertally";

pub fn check_slot(slot: CK_SLOT_ID) -> Result<()> {
    if slot == SLOT { Ok(()) } else { Err(CKR_SLOT_ID_INVALID.into()) }
}

/// PKCS#11 pads text with spaces.
fn padded<const N: usize>(text: &str) -> [u8; N] {
    std::array::from_fn(|index| text.as_bytes().get(index).copied().unwrap_or(b' '))
}

fn version() -> CK_VERSION {
    let major = env!("CARGO_PKG_VERSION_MAJOR");
    let minor = env!("CARGO_PKG_VERSION_MINOR");
    CK_VERSION { major: major.parse().unwrap_or_default(), minor: minor.parse().unwrap_or_default() }
}

pub fn module() -> CK_INFO {
    CK_INFO {
        cryptokiVersion: STANDARD,
        manufacturerID: padded(MANUFACTURER),
        flags: 0,
        libraryDescription: padded("Signs through tally agent"),
        libraryVersion: version(),
    }
}

pub fn slot() -> CK_SLOT_INFO {
    CK_SLOT_INFO {
        slotDescription: padded("tally agent"),
        manufacturerID: padded(MANUFACTURER),
        flags: CKF_TOKEN_PRESENT,
        hardwareVersion: version(),
        firmwareVersion: version(),
    }
}

pub fn token() -> CK_TOKEN_INFO {
    CK_TOKEN_INFO {
        label: padded("tally"),
        manufacturerID: padded(MANUFACTURER),
        model: padded("agent"),
        serialNumber: padded("1"),
        // Without CKF_LOGIN_REQUIRED, tools do not ask for a PIN.
        flags: CKF_TOKEN_INITIALIZED | CKF_USER_PIN_INITIALIZED,
        ulMaxSessionCount: SESSIONS_MAX as CK_ULONG,
        ulSessionCount: CK_UNAVAILABLE_INFORMATION,
        ulMaxRwSessionCount: SESSIONS_MAX as CK_ULONG,
        ulRwSessionCount: CK_UNAVAILABLE_INFORMATION,
        ulMaxPinLen: 255,
        ulMinPinLen: 0,
        ulTotalPublicMemory: CK_UNAVAILABLE_INFORMATION,
        ulFreePublicMemory: CK_UNAVAILABLE_INFORMATION,
        ulTotalPrivateMemory: CK_UNAVAILABLE_INFORMATION,
        ulFreePrivateMemory: CK_UNAVAILABLE_INFORMATION,
        hardwareVersion: version(),
        firmwareVersion: version(),
        utcTime: padded(""),
    }
}

pub fn mechanism(kind: CK_MECHANISM_TYPE) -> Result<CK_MECHANISM_INFO> {
    let (_, scheme, _) = MECHANISMS.into_iter().find(|(known, ..)| *known == kind).ok_or(CKR_MECHANISM_INVALID)?;
    let curves = if scheme == Scheme::Ecdsa { CKF_EC_F_P | CKF_EC_NAMEDCURVE | CKF_EC_UNCOMPRESS } else { 0 };
    let bits = scheme.bits();
    Ok(CK_MECHANISM_INFO {
        ulMinKeySize: *bits.start() as CK_ULONG,
        ulMaxKeySize: *bits.end() as CK_ULONG,
        flags: CKF_HW | CKF_SIGN | curves,
    })
}
