//! Reads subject alternative names (RFC 5280, 4.2.1.6), written as for OpenSSL: `DNS:api.example.com`.

use std::net::IpAddr;
use x509_cert::der::asn1::Ia5String;
use x509_cert::ext::pkix::name::GeneralName;

const FORMS: &str = "write DNS:NAME, IP:ADDRESS, email:ADDRESS or URI:URI, and repeat --san for each name";

/// The longest DNS name and label (RFC 1035, 2.3.4).
const DNS_NAME_MAX_BYTES: usize = 253;
const DNS_LABEL_MAX_BYTES: usize = 63;

/// Parses one value of `--san`.
pub fn parse(text: &str) -> Result<GeneralName, String> {
    let (kind, value) = text.split_once(':').ok_or(FORMS)?;
    if !value.is_ascii() {
        return Err("a name must be ASCII: write an international domain name in Punycode (xn--...)".into());
    }
    // OpenSSL separates names with commas, but a URI may contain one.
    let is_kind = |text: &str| ["dns", "ip", "email", "uri"].iter().any(|kind| text.trim().eq_ignore_ascii_case(kind));
    if value.split(',').skip(1).any(|next| next.split_once(':').is_some_and(|(kind, _)| is_kind(kind))) {
        return Err(FORMS.into());
    }
    let checked = |is_valid: bool, form: &str| Ia5String::new(value).ok().filter(|_| is_valid).ok_or(form.to_owned());
    let is_printable = value.bytes().all(|b| b.is_ascii_graphic());
    match kind.to_ascii_lowercase().as_str() {
        "dns" if value.parse::<IpAddr>().is_ok() => Err(format!("this is an IP address: write IP:{value}")),
        "dns" => {
            let is_valid = is_dns_name(value.strip_prefix("*.").unwrap_or(value));
            checked(is_valid, "a DNS name looks like api.example.com or *.example.com").map(GeneralName::DnsName)
        }
        "ip" => {
            let address = value.parse::<IpAddr>().map_err(|_| "an IP address looks like 192.0.2.1 or 2001:db8::1")?;
            Ok(address.into())
        }
        "email" => {
            let has_parts = value.split_once('@').is_some_and(|(user, host)| !user.is_empty() && is_dns_name(host));
            checked(is_printable && has_parts, "an email address looks like ops@example.com")
                .map(GeneralName::Rfc822Name)
        }
        "uri" => {
            let has_parts = value.split_once(':').is_some_and(|(scheme, rest)| is_scheme(scheme) && !rest.is_empty());
            checked(is_printable && has_parts, "a URI has a scheme and no spaces, like spiffe://example.com/payments")
                .map(GeneralName::UniformResourceIdentifier)
        }
        _ => Err(FORMS.into()),
    }
}

fn is_dns_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=DNS_LABEL_MAX_BYTES).contains(&label.len())
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
            && label.trim_matches('-') == label
    };
    name.len() <= DNS_NAME_MAX_BYTES && name.split('.').all(is_label)
}

/// Whether the text is a URI scheme (RFC 3986, 3.1).
fn is_scheme(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'-' | b'.'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use x509_cert::der::Encode as _;

    #[test]
    fn each_kind_of_name_gets_its_tag() {
        for (text, der) in [
            ("DNS:*.a.example", &b"\x82\x0b*.a.example"[..]),
            ("ip:192.0.2.1", b"\x87\x04\xc0\x00\x02\x01"),
            ("IP:::1", b"\x87\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01"),
            ("email:a@b.example", b"\x81\x0ba@b.example"),
            ("URI:urn:a,b", b"\x86\x07urn:a,b"),
        ] {
            assert_eq!(parse(text).unwrap().to_der().unwrap(), der, "{text}");
        }
    }

    #[test]
    fn a_bad_name_is_refused_with_the_expected_form() {
        for (text, phrase) in [
            ("api.example.com", "write DNS:NAME"),
            ("https://example.com", "write DNS:NAME"),
            ("URI:urn:a, DNS:b.example", "repeat --san"),
            ("DNS:", "a DNS name"),
            ("DNS:a..example", "a DNS name"),
            ("DNS:-a.example", "a DNS name"),
            ("DNS:a.*.example", "a DNS name"),
            ("DNS:192.0.2.1", "write IP:192.0.2.1"),
            ("DNS:m\u{fc}nchen.example", "Punycode"),
            ("IP:192.0.2.0/24", "an IP address"),
            ("email:ops", "an email address"),
            ("email:a b@example.com", "an email address"),
            ("URI:example.com/a", "a URI has a scheme"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(phrase), "{text}: {error}");
        }
    }
}
