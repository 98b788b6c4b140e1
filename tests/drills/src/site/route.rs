//! The way to a list of servers. It has proxies only if the event needs them, because a proxy hides
//! a refused connection and costs CPU time.

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use redlock_testkit::network::{Network, Protocol, Proxy};

use crate::cell::Event;

/// The round trip to another data centre nearby.
pub(super) const NEAR: Duration = Duration::from_millis(16);
/// The round trip to another region.
pub(super) const FAR: Duration = Duration::from_millis(60);
/// Longer than a client waits before it tries a new connection, and short enough for a leader to
/// stay.
const GATEWAY_RESTART_TIME: Duration = Duration::from_millis(1_800);

pub(super) struct Route {
    pub(super) addresses: Vec<String>,
    gateway: Option<Network>,
    _link: Option<DistantLink>,
}

impl Route {
    pub(super) fn new(addresses: Vec<String>, event: Event) -> Result<Self> {
        if !event.needs_gateway() {
            return Ok(Self { addresses, gateway: None, _link: None });
        }
        Ok(Self::through(Network::start_for(Protocol::Bytes, &addresses, 1)?, event))
    }

    pub(super) fn through(gateway: Network, event: Event) -> Self {
        if event == Event::Distant {
            add_distance(&gateway, NEAR);
        }
        Self { addresses: gateway.reached_at(0), gateway: Some(gateway), _link: None }
    }

    /// Keeps a link open for as long as this route.
    pub(super) fn with_link(self, link: Option<DistantLink>) -> Self {
        Self { _link: link, ..self }
    }

    pub(super) fn proxies(&self) -> impl Iterator<Item = &Proxy> {
        self.gateway.iter().flat_map(Network::proxies)
    }

    /// Leads new connections to this server. The old ones stay silent.
    pub(super) fn divert_to(&self, address: &str) {
        for proxy in self.proxies() {
            proxy.crash();
            proxy.lead_to(address);
            proxy.recover();
        }
    }

    /// Causes an outage, or restarts the gateway.
    pub(super) fn interrupt(&self, event: Event) {
        self.proxies().for_each(Proxy::crash);
        if event.outage().is_some() {
            self.proxies().for_each(Proxy::reset);
        }

        sleep(event.outage().unwrap_or(GATEWAY_RESTART_TIME));
        self.proxies().for_each(Proxy::recover);
    }
}

/// A proxy that adds a round trip on the way to one server.
pub(super) struct DistantLink(Network);

impl DistantLink {
    pub(super) fn to(address: String, round_trip: Duration) -> Result<Self> {
        let network = Network::start_for(Protocol::Bytes, &[address], 1)?;
        add_distance(&network, round_trip);
        Ok(Self(network))
    }

    pub(super) fn address(&self) -> String {
        self.0.proxy(0, 0).reached_at()
    }
}

pub(super) fn port_of(address: &str) -> &str {
    address.rsplit(':').next().unwrap_or_default()
}

fn add_distance(network: &Network, round_trip: Duration) {
    let one_way = round_trip / 2;
    for proxy in network.proxies() {
        proxy.delay(Some(one_way..one_way), 0);
    }
}
