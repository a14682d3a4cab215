//! CIDR blocks as ACL hosts (KIP-1276).

use std::net::IpAddr;

/// An IPv4 or IPv6 address range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    address: IpAddr,
    prefix_bits: u32,
}

impl Network {
    /// Parses `ADDRESS/BITS`. As in Apache Kafka, bits after the prefix are ignored, and an IPv4
    /// range cannot be written as IPv4-mapped IPv6.
    pub fn parse(text: &str) -> Option<Network> {
        let (address, bits) = text.split_once('/')?;
        let (address, prefix_bits): (IpAddr, u32) = (address.parse().ok()?, bits.parse().ok()?);
        let is_valid = !bits.starts_with('+')
            && prefix_bits <= if address.is_ipv4() { 32 } else { 128 }
            && address == address.to_canonical();
        is_valid.then_some(Network { address, prefix_bits })
    }

    /// Returns whether a canonical address is in the range. Address families never mix.
    pub fn contains(self, host: IpAddr) -> bool {
        let common_bits = match (self.address, host) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= self.prefix_bits
    }
}
