//! The real environment with a fake resolver, which gives every name the addresses that the test
//! has set.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use redlock::Instant;
use redlock::env::{Env, RandomError};
use redlock::testing::real_env;

use crate::support::eventually;

/// A way in which lookups get no answer.
#[derive(Debug, Clone, Copy)]
pub enum Outage {
    Hangs,
    Fails,
    /// Fails as the standard library does, with this text from the C library.
    Reports(&'static str),
}

#[derive(Debug)]
pub struct Resolver {
    real: Arc<dyn Env>,
    delay: Duration,
    addresses: Mutex<Vec<SocketAddr>>,
    /// The hosts that have an address of their own.
    hosts: Mutex<HashMap<String, SocketAddr>>,
    lookups: AtomicUsize,
    outage: Mutex<Option<Outage>>,
}

impl Resolver {
    pub fn new(addresses: &[&str]) -> Arc<Self> {
        Self::slow(Duration::ZERO, addresses)
    }

    pub fn slow(delay: Duration, addresses: &[&str]) -> Arc<Self> {
        let resolver = Self {
            real: real_env().unwrap(),
            delay,
            addresses: Mutex::default(),
            hosts: Mutex::default(),
            lookups: 0.into(),
            outage: Mutex::default(),
        };
        resolver.set(addresses);
        Arc::new(resolver)
    }

    /// Without addresses the lookups fail.
    pub fn set(&self, addresses: &[&str]) {
        *self.addresses.lock().unwrap() = addresses.iter().map(|address| address.parse().unwrap()).collect();
    }

    pub fn begin_outage(&self, outage: Outage) {
        *self.outage.lock().unwrap() = Some(outage);
    }

    pub fn end_outage(&self) {
        *self.outage.lock().unwrap() = None;
    }

    pub fn set_host(&self, host: &str, address: &str) {
        self.hosts.lock().unwrap().insert(host.to_owned(), address.parse().unwrap());
    }

    /// Sets the addresses, and waits until the client has acted on them.
    pub fn set_and_wait(&self, addresses: &[&str]) {
        self.set(addresses);
        let before = self.lookups.load(Ordering::SeqCst);
        eventually("the name is resolved again", || self.lookups.load(Ordering::SeqCst) >= before + 4);
    }
}

impl Env for Resolver {
    fn now(&self) -> Instant {
        self.real.now()
    }

    fn wall_micros(&self) -> u64 {
        self.real.wall_micros()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        self.real.sleep_until(at)
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), RandomError> {
        self.real.fill_random(bytes)
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.real.spawn(task);
    }

    fn resolve(&self, host: &str, _: u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        self.lookups.fetch_add(1, Ordering::SeqCst);
        match *self.outage.lock().unwrap() {
            Some(Outage::Hangs) => return Box::pin(std::future::pending()),
            Some(Outage::Fails) => return Box::pin(async { Err(io::ErrorKind::TimedOut.into()) }),
            Some(Outage::Reports(text)) => {
                let error = io::Error::other(format!("failed to lookup address information: {text}"));
                return Box::pin(async { Err(error) });
            }
            None => {}
        }

        let own = self.hosts.lock().unwrap().get(host).copied();
        let addresses = own.map_or_else(|| self.addresses.lock().unwrap().clone(), |own| vec![own]);
        let delay = self.sleep_until(self.now().saturating_add(self.delay));
        Box::pin(async move {
            delay.await;
            if addresses.is_empty() { Err(io::Error::other("no such name")) } else { Ok(addresses) }
        })
    }
}
