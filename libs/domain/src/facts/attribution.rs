//! Attribution of transactions (ERC-8021): programs append codes to the call data, and contracts do not read them.

use std::fmt::Write as _;

/// The marker that ends every attribution, `ercMarker`.
const MARKER: [u8; 16] =
    [0x80, 0x21, 0x80, 0x21, 0x80, 0x21, 0x80, 0x21, 0x80, 0x21, 0x80, 0x21, 0x80, 0x21, 0x80, 0x21];

/// Schema IDs: the codes belong either to the chain's canonical registry, or to a custom registry that is encoded
/// before them.
const CANONICAL_REGISTRY_SCHEMA: u8 = 0;
const CUSTOM_REGISTRY_SCHEMA: u8 = 1;

/// Splits call data from its attribution: the codes and, for a custom registry, its address and chain. Returns `None`
/// unless the whole attribution is well-formed, because other trailing bytes may be input that the contract reads.
pub fn split_attribution(input: &[u8]) -> Option<(&[u8], String)> {
    let (schema, rest) = input.strip_suffix(&MARKER)?.split_last()?;
    let (codes, rest) = split_trailing_field(rest)?;
    let codes = std::str::from_utf8(codes).ok()?;
    let is_code = |code: &str| !code.is_empty() && code.bytes().all(|b| b.is_ascii_graphic());
    if !codes.split(',').all(is_code) {
        return None;
    }
    match *schema {
        CANONICAL_REGISTRY_SCHEMA => Some((rest, codes.into())),
        CUSTOM_REGISTRY_SCHEMA => {
            let (chain, rest) = split_trailing_field(rest)?;
            let chain = chain.iter().try_fold(0_u64, |id, byte| id.checked_mul(256)?.checked_add((*byte).into()))?;
            let (call, registry) = rest.split_last_chunk::<20>()?;
            let mut text = format!("{codes} of registry 0x");
            for byte in registry {
                // Writing to a string does not fail.
                let _ = write!(text, "{byte:02x}");
            }
            let _ = write!(text, " on eip155:{chain}");
            Some((call, text))
        }
        _ => None,
    }
}

/// Splits off the field at the end. Its last byte is its length.
fn split_trailing_field(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_last()?;
    let (rest, part) = rest.split_at_checked(rest.len().checked_sub(usize::from(*length))?)?;
    Some((part, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let byte = |digits: &[u8]| u8::from_str_radix(std::str::from_utf8(digits).unwrap(), 16).unwrap();
        hex.as_bytes().chunks(2).map(byte).collect()
    }

    /// The test cases of the ERC.
    #[test]
    fn erc_examples_are_split_as_specified() {
        let marker = "80218021802180218021802180218021";
        let one = bytes(&format!("dddddddd626173656170700700{marker}"));
        assert_eq!(split_attribution(&one), Some((&[0xdd; 4][..], "baseapp".into())));
        let registry = "cc".repeat(20);
        let two = bytes(&format!("dddddddd{registry}210502626173656170702C6D6F7270686F0E01{marker}"));
        let expected = format!("baseapp,morpho of registry 0x{registry} on eip155:8453");
        assert_eq!(split_attribution(&two), Some((&[0xdd; 4][..], expected)));
        for none in [
            format!("ddddddddff{marker}"),
            // No codes, an empty one, an unreadable one, a length beyond the data, and a marker that is cut off.
            format!("dddddddd0000{marker}"),
            format!("dddddddd612c0200{marker}"),
            format!("dddddddd0a0100{marker}"),
            format!("dd610900{marker}"),
            format!("dddddddd610100{}", marker.strip_prefix("80").unwrap()),
        ] {
            assert_eq!(split_attribution(&bytes(&none)), None, "{none}");
        }
    }
}
