//! A Redis that cannot be trusted: a real one behind a proxy that falsifies chosen replies.
//!
//! All other replies are the real server's, so that a client gets as far as the reply under test.

use redlock::testing::servers::RedisServer;

use crate::armed::ArmedFault;
use crate::network::{Network, Proxy};
pub use crate::network::{Request, Treatment};

/// Dropping it ends every connection through it, and panics if a fault
/// [has never fired](crate::armed).
pub struct HostileServer {
    network: Network,
    url: String,
}

impl HostileServer {
    /// Listens on a port of its own in front of this server, and is honest at first.
    pub fn before(server: &RedisServer) -> Self {
        let network = Network::start(&[server.address()], 1).unwrap();
        let url = server.url().replace(&server.address(), &network.proxy(0, 0).reached_at());
        Self { network, url }
    }

    /// As [`RedisServer::url`], through the proxy.
    pub fn url(&self) -> String {
        self.url.clone()
    }

    /// Chooses the fate of the replies to all later requests.
    #[track_caller]
    pub fn behave(&self, behaviour: impl Fn(&Request) -> Treatment + Send + Sync + 'static) -> ArmedFault {
        self.proxy().falsify(behaviour)
    }

    /// Falsifies the replies to one command, as in `"EVALSHA"` or `"CLIENT TRACKING"`.
    #[track_caller]
    pub fn on(&self, command: &'static str, treatment: Treatment) -> ArmedFault {
        self.proxy().falsify_as(&format!("{treatment} on {command}"), move |request| {
            if is(request, command) { treatment.clone() } else { Treatment::Pass }
        })
    }

    pub fn be_honest(&self) {
        self.proxy().be_honest();
    }

    pub fn connections(&self) -> usize {
        self.proxy().connections()
    }

    /// The bytes of [`Treatment::Endless`] that were sent so far.
    pub fn sent(&self) -> usize {
        self.proxy().flooded()
    }

    /// The proxy in front of the server.
    pub fn proxy(&self) -> &Proxy {
        self.network.proxy(0, 0)
    }
}

/// Whether this is the command, which may be given with its subcommand.
pub fn is(request: &Request, command: &str) -> bool {
    let words = command.split(' ');
    words
        .zip(request.iter().map(Some).chain(std::iter::repeat(None)))
        .all(|(word, found)| found.is_some_and(|found| found == word))
}
