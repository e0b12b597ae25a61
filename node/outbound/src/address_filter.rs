//! Restricts the addresses of sinks and processors, to prevent server-side request forgery. The operator chooses the
//! host, but others control what its name resolves to. Outsiders must not reach the node's internal network that way.

use anyhow::{Context as _, ensure};
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const fn v4(a: u8, b: u8, c: u8, bits: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(a, b, c, 0)), bits)
}

const fn v6(a: u16, b: u16, bits: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(a, b, 0, 0, 0, 0, 0, 0)), bits)
}

/// Non-public ranges: IANA's special-purpose address registries, and multicast.
const SPECIAL: [IpNet; 19] = [
    v4(0, 0, 0, 8),
    v4(10, 0, 0, 8),
    v4(100, 64, 0, 10),
    v4(127, 0, 0, 8),
    v4(169, 254, 0, 16),
    v4(172, 16, 0, 12),
    v4(192, 0, 0, 24),
    v4(192, 0, 2, 24),
    v4(192, 88, 99, 24),
    v4(192, 168, 0, 16),
    v4(198, 18, 0, 15),
    v4(198, 51, 100, 24),
    v4(203, 0, 113, 24),
    v4(224, 0, 0, 4),
    v4(240, 0, 0, 4),
    v6(0x2001, 0, 23),
    v6(0x2001, 0xdb8, 32),
    v6(0x2002, 0, 16),
    v6(0x3fff, 0, 20),
];

/// The range that contains all public IPv6 addresses.
const GLOBAL: IpNet = v6(0x2000, 0, 3);

/// IPv4 addresses behind a NAT64 translator (RFC 6052).
const NAT64: IpNet = v6(0x64, 0xff9b, 96);

/// The addresses that one sink or processor may have.
pub struct AddressFilter {
    allowed: Vec<IpNet>,
    /// Without TLS, only the networks that the operator has named are safe.
    has_tls: bool,
}

impl AddressFilter {
    /// Permits the networks in `allow`, and with TLS also all public addresses.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn new(allow: &[String], has_tls: bool) -> anyhow::Result<Self> {
        let network = |text: &String| {
            let read = text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
            read.with_context(|| format!("`allow`: `{text}` is not a valid IP address or network, such as 10.1.2.0/24"))
        };
        ensure!(
            has_tls || !allow.is_empty(),
            "use https://; http:// is permitted only for the networks named in `allow`"
        );
        Ok(Self { allowed: allow.iter().map(network).collect::<Result<_, _>>()?, has_tls })
    }

    /// Rejects a forbidden address, naming the setting that would allow it.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn check(&self, address: IpAddr) -> anyhow::Result<()> {
        let address = canonical(address);
        if self.allowed.iter().any(|network| network.contains(&address)) {
            return Ok(());
        }
        let is_public =
            (address.is_ipv4() || GLOBAL.contains(&address)) && !SPECIAL.iter().any(|net| net.contains(&address));
        let setting = IpNet::from(address);
        ensure!(
            is_public,
            "{address} is a private address; if the server is meant to be there, add \"{setting}\" to `allow`"
        );
        ensure!(self.has_tls, "{address} is not in `allow`, and http:// is only for those networks: use https://");
        Ok(())
    }
}

/// Extracts the IPv4 address from a NAT64 or IPv4-mapped IPv6 address.
fn canonical(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(ipv6) if NAT64.contains(&address) => {
            let [.., a, b, c, d] = ipv6.octets();
            IpAddr::from([a, b, c, d])
        }
        other => other.to_canonical(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_public_and_allowed_addresses_pass_however_they_are_written() {
        let passes = |filter: &AddressFilter, address: &str| filter.check(address.parse().unwrap()).is_ok();
        let public_only = AddressFilter::new(&[], true).unwrap();
        let private = "0.0.0.0 10.0.0.1 100.127.255.255 127.0.0.2 169.254.1.1 172.31.0.1 192.168.1.1 198.19.0.1 \
             224.0.0.1 255.255.255.255 :: ::1 fe80::1 fd00::1 ff02::1 ::ffff:10.0.0.1 ::10.0.0.1 64:ff9b::7f00:1 \
             64:ff9b:1::1 2002:a00:1:: 2001::1 2001:db8::1";
        private.split(' ').for_each(|address| assert!(!passes(&public_only, address), "{address}"));
        let public = "9.255.255.255 100.128.0.0 172.32.0.0 2001:200::1 2a00::1 ::ffff:11.0.0.1 64:ff9b::b00:1";
        public.split(' ').for_each(|address| assert!(passes(&public_only, address), "{address}"));
        let plain = AddressFilter::new(&["10.1.2.0/24".into(), "::1".into()], false).unwrap();
        assert!(passes(&plain, "10.1.2.9") && passes(&plain, "::ffff:10.1.2.9") && passes(&plain, "::1"));
        assert!(!passes(&plain, "10.1.3.9") && !passes(&plain, "11.0.0.1"));
        assert!(AddressFilter::new(&[], false).is_err() && AddressFilter::new(&["intranet".into()], true).is_err());
    }
}
