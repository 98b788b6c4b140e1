//! The addresses and names of the machines. They are reserved for documentation and tests, and each
//! network reuses them.

use std::net::Ipv4Addr;

pub(super) const DOMAIN: &str = "drills.test";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Host(u8);

impl Host {
    pub(super) const SERVERS: [Self; 4] = [Self(1), Self(2), Self(3), Self(4)];
    pub(super) const SERVICE: Self = Self(11);
    pub(super) const STANDBY: Self = Self(12);
    /// `sandbox.sh` puts this address into `/etc/resolv.conf`.
    pub(super) const NAME_SERVER: Self = Self(53);
    pub(super) const ALL: [Self; 7] = {
        let [first, second, third, fourth] = Self::SERVERS;
        [first, second, third, fourth, Self::SERVICE, Self::STANDBY, Self::NAME_SERVER]
    };

    pub(super) fn number(self) -> u8 {
        self.0
    }

    pub(super) fn ip(self) -> Ipv4Addr {
        Ipv4Addr::new(192, 0, 2, self.0)
    }

    /// A second address of the same machine, which is unused until its name moves there.
    pub(super) fn spare_ip(self) -> Ipv4Addr {
        Ipv4Addr::new(192, 0, 2, 100 + self.0)
    }

    pub(super) fn mac(self) -> String {
        format!("02:00:00:00:00:{:02x}", self.0)
    }

    pub(super) fn name(self) -> String {
        format!("host{}.{DOMAIN}", self.0)
    }
}
