//! etcd ensembles, started for a test.

mod member;
mod operator;
mod options;

use std::fmt;

pub use member::EtcdMember;
pub use options::EtcdOptions;

use super::{ServerError, error::eventually, home::failed, lock_user, port};

/// An etcd ensemble for a test. Dropping it kills its members and removes their directories.
///
/// Heartbeats take 50 ms and elections 500 ms, so that a failover is fast. The shortest lease is
/// therefore one second.
///
/// It grants locks at once, as after `LocksBuilder::init`. To test a quarantine,
/// delete the key `#redlock:id`.
pub struct EtcdEnsemble {
    members: Vec<EtcdMember>,
    options: EtcdOptions,
    /// The password of the users `locker` and `root`. Only used with [`EtcdOptions::auth`].
    password: String,
}

impl EtcdEnsemble {
    /// The user in [`url`](Self::url), with [`EtcdOptions::auth`].
    pub const USER: &'static str = "locker";

    /// Starts an ensemble with this many members on free ports of 127.0.0.1, and waits until it
    /// accepts requests.
    ///
    /// # Errors
    /// As [`EtcdOptions::start`].
    pub fn start(members: usize) -> Result<Self, ServerError> {
        Self::options().start(members)
    }

    /// Options to start an ensemble differently.
    pub fn options() -> EtcdOptions {
        EtcdOptions::default()
    }

    fn start_once(count: usize, options: &EtcdOptions) -> Result<Self, ServerError> {
        let mut peers = Vec::new();
        let mut peer_urls = Vec::new();
        for index in 0..count {
            let port = free_port()?;
            peers.push(port);
            peer_urls.push(format!("m{index}=http://127.0.0.1:{port}"));
        }
        let cluster = peer_urls.join(",");

        let password = lock_user::new_password().map_err(|error| failed("etcd", "draw a password", error))?;
        let mut members = Vec::new();
        for (index, peer) in peers.into_iter().enumerate() {
            let ports = [free_port()?, free_port()?, peer];
            members.push(EtcdMember::new(index, ports, &cluster, options)?);
        }

        // Start all members before waiting, because none is ready without a majority.
        members.iter().try_for_each(EtcdMember::launch)?;
        members.iter().try_for_each(EtcdMember::wait_until_ready)?;

        let ensemble = Self { members, options: options.clone(), password };

        // An id without a quarantine is what `init` leaves.
        let id = lock_user::new_password().map_err(|error| failed("etcd", "draw an id", error))?;
        ensemble.admit(&id)?;

        if options.auth {
            ensemble.enable_auth()?;
        }
        Ok(ensemble)
    }

    /// The number of members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether it has no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The member at `index`, counted from 0.
    ///
    /// # Panics
    /// If the index is out of range.
    pub fn member(&self, index: usize) -> &EtcdMember {
        &self.members[index]
    }

    /// All members, in order.
    pub fn iter(&self) -> std::slice::Iter<'_, EtcdMember> {
        self.members.iter()
    }

    /// The client address of every member, `127.0.0.1:PORT`, in order.
    pub fn addresses(&self) -> Vec<String> {
        self.iter().map(EtcdMember::address).collect()
    }

    /// The client URL of every member, `http://127.0.0.1:PORT` or `https://`, in order.
    pub fn endpoints(&self) -> Vec<String> {
        let scheme = if self.options.tls.is_some() { "https" } else { "http" };
        self.iter().map(|member| format!("{scheme}://{}", member.address())).collect()
    }

    /// `etcd://[locker:PASSWORD@]127.0.0.1:PORT,...`, or `etcds://` with TLS. With
    /// [`EtcdOptions::auth`], the user has exactly the permissions that the library documents.
    pub fn url(&self) -> String {
        let scheme = if self.options.tls.is_some() { "etcds" } else { "etcd" };
        let user =
            if self.options.auth { format!("{}:{}@", Self::USER, self.password) } else { String::new() };
        format!("{scheme}://{user}{}", self.addresses().join(","))
    }

    /// The password of [`USER`](Self::USER), with [`EtcdOptions::auth`].
    pub fn password(&self) -> &str {
        &self.password
    }

    /// The index of the leader, according to the running members. Waits up to 30 s for one.
    ///
    /// # Errors
    /// [`ServerError::Io`] if there is no leader in time.
    pub fn leader(&self) -> Result<usize, ServerError> {
        let mut leader = None;
        eventually("there is a leader", "etcd", || {
            // Current versions report their status only after a login, which fails without a
            // leader.
            let Ok(token) = self.log_in() else { return Ok(false) };

            leader =
                self.iter().position(|member| member.home.is_responsive() && member.leads(token.as_deref()));
            Ok(leader.is_some())
        })?;
        Ok(leader.unwrap_or_default())
    }
}

fn free_port() -> Result<u16, ServerError> {
    port::free_for("etcd", "127.0.0.1")
}

impl fmt::Debug for EtcdEnsemble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdEnsemble").field("members", &self.members).finish_non_exhaustive()
    }
}
