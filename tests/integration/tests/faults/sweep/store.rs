//! The servers of a sweep, and the clients without faults that all cells share.

use super::*;

pub(super) struct Store {
    /// Tries to take each lock that somebody relies on.
    pub(super) rival: Locks,
    /// Holds locks where a script needs another holder, and reads the truth.
    pub(super) other: Locks,
    pub(super) layout: Layout,
    /// The addresses for the client under test, which is called the subject.
    pub(super) addresses: Vec<String>,
    tls: Option<Certificates>,
    _resources: (Servers, TcpSocket),
}

impl Store {
    pub(super) async fn start(layout: Layout, ensemble_size: usize) -> Self {
        let servers = Options { ensemble_size, ..Options::default() }.start(layout).unwrap();
        Self::connect(layout, servers, None).await
    }

    pub(super) async fn start_etcd_with_tls() -> Self {
        let files = Certificates::new();
        let options = redlock::testing::servers::EtcdEnsemble::options().args(["--unsafe-no-fsync"]);
        let ensemble = options.tls(files.server(false)).start(1).unwrap();
        Self::connect(Layout::Etcd, Servers::Etcd(Box::new(ensemble)), Some(files)).await
    }

    async fn connect(layout: Layout, servers: Servers, tls: Option<Certificates>) -> Self {
        let other = builder(layout, tls.as_ref(), &servers.addresses()).init().await.unwrap();
        other.lock("warm-up").acquire().await.unwrap().finish().await;

        // In a quorum, the rival and the subject each lack another node. So only the first node,
        // which gets the faults, keeps them apart.
        let refusing = TcpSocket::new_v4().unwrap();
        refusing.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let [for_rival, addresses] = [1, 2].map(|missing| {
            let mut addresses = servers.addresses();
            if layout.is_fleet() {
                addresses[missing] = refusing.local_addr().unwrap().to_string();
            }
            addresses
        });
        let rival = builder(layout, tls.as_ref(), &for_rival).build().await.unwrap();
        Self { rival, other, layout, addresses, tls, _resources: (servers, refusing) }
    }

    pub(super) fn builder(&self, addresses: &[String]) -> LocksBuilder {
        builder(self.layout, self.tls.as_ref(), addresses)
    }

    pub(super) fn is_redis(&self) -> bool {
        matches!(self.layout, Layout::OneRedis | Layout::ThreeRedis)
    }

    pub(super) fn supports(&self, script: &str) -> bool {
        match script {
            "shared" => self.is_redis(),
            "at_least" | "revoke" => self.layout != Layout::ZooKeeper,
            "once_per" | "give_back" | "next_period" => self.layout != Layout::OneMemcached,
            _ => true,
        }
    }

    /// The time for which the store may keep a lock beyond its TTL.
    pub(super) fn rounding(&self) -> Duration {
        Duration::from_secs(match self.layout {
            Layout::OneMemcached => 8,
            Layout::Etcd => 4,
            Layout::ZooKeeper => 46,
            _ => 0,
        })
    }

    /// Whether a write is too small for a request, and so is a ping or flow control.
    pub(super) fn is_ping(&self, bytes: &[u8]) -> bool {
        match self.layout {
            Layout::Etcd => bytes.len() < if self.tls.is_some() { 79 } else { 57 },
            Layout::ZooKeeper => bytes.len() < 13,
            _ => false,
        }
    }
}

/// A client with the default settings.
fn builder(layout: Layout, tls: Option<&Certificates>, addresses: &[String]) -> LocksBuilder {
    let (builder, scheme) = (Locks::builder(), layout.table());
    match (layout, tls) {
        (_, Some(files)) => {
            builder.etcd(redlock::backend::etcd::EtcdConfig::new(addresses).unwrap().tls(files.trusting()))
        }
        (Layout::Etcd | Layout::ZooKeeper, _) => {
            builder.nodes([format!("{scheme}://{}", addresses.join(","))])
        }
        (Layout::OneMemcached, _) => builder.nodes([format!("memcached://{}", addresses[0])]),
        _ => builder.nodes(addresses.iter().map(|address| format!("redis://{address}"))),
    }
}
