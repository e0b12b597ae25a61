//! Lets a test move packets itself, one network hop at a time and without faults.

use crate::cluster::Cluster;
use crate::packet::Packet;

/// Packets that a test has taken out of the network. Dropping them loses them.
pub struct DelayedPackets(Vec<Packet>);

impl Cluster {
    /// Delivers all packets that are in flight. The packets that this causes stay in flight.
    pub fn hop(&mut self) {
        let packets = self.delay_packets();
        self.deliver_delayed(packets);
    }

    /// Takes all packets that are in flight out of the network.
    pub fn delay_packets(&mut self) -> DelayedPackets {
        DelayedPackets(std::mem::take(&mut self.net))
    }

    /// Delivers delayed packets in the order in which they were sent.
    pub fn deliver_delayed(&mut self, packets: DelayedPackets) {
        for packet in packets.0 {
            self.deliver(packet);
            self.run_tasks();
        }
    }
}
