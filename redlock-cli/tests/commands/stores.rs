//! The commands on every store.
//!
//! Each behaviour is a function that [`check`] calls. Servers are costly, so all behaviours share
//! them, and each uses lock names of its own.

use std::process::Command;
use std::time::Duration;

use redlock_testkit::servers::{Layout, Options, Servers};

use crate::long_keys::{assert_kept_for, kill_holder};
use crate::support::{Finished, Process, at, file_url, finish, on, with_table};

const DAY: u64 = 86_400;

fn check(layout: Layout) {
    let store = Store::start(layout);

    holder_is_shown(&store);
    period_lasts_until_a_reset(&store);
    dead_holder_keeps_its_takeover_delay(&store);
}

#[test]
fn three_redis() {
    check(Layout::ThreeRedis);
}

#[test]
fn sentinel() {
    check(Layout::Sentinel);
}

#[test]
#[cfg(feature = "memcached")]
fn one_memcached() {
    check(Layout::OneMemcached);
}

#[test]
#[cfg(feature = "memcached")]
fn three_memcached() {
    check(Layout::ThreeMemcached);
}

#[test]
#[cfg(feature = "etcd")]
fn etcd() {
    check(Layout::Etcd);
}

#[test]
#[cfg(feature = "zookeeper")]
fn zookeeper() {
    check(Layout::ZooKeeper);
}

#[test]
fn directory() {
    check(Layout::Directory);
}

struct Store {
    layout: Layout,
    servers: Servers,
}

impl Store {
    /// Starts a store that grants locks.
    fn start(layout: Layout) -> Self {
        // Such a session allows a takeover delay of ten minutes.
        let options =
            Options { ensemble_size: 1, longest_session: Duration::from_secs(628), ..Options::default() };
        let store = Self { layout, servers: options.start(layout).unwrap() };

        match layout {
            Layout::Directory => store.run(&["init", "--yes"]).exits(78).reports("a directory needs no init"),
            _ => store.run(&["init", "--yes"]).exits(0),
        };
        store
    }

    fn command(&self, arguments: &[&str]) -> Command {
        match &self.servers {
            // This user has only the documented permissions.
            Servers::Redis(fleet) => on(fleet, arguments),
            Servers::Directory(parent) => at(&[file_url(parent.path())], arguments),
            servers => with_table(self.layout, &servers.addresses(), "expiration = '10s'", arguments),
        }
    }

    fn run(&self, arguments: &[&str]) -> Finished {
        finish(self.command(arguments))
    }

    fn is_memcached(&self) -> bool {
        matches!(self.servers, Servers::Memcached(_))
    }
}

fn holder_is_shown(store: &Store) {
    const NAME: &str = "a b/\u{e9}";
    let mut holder = Process::start(store.command(&["run", "-w", "30", NAME, "sh", "-c", "echo; cat"]));
    holder.line();

    let status = store.run(&["status", NAME]).exits(0).prints(" (sh)\n  for ");
    assert_eq!(status.stdout.contains(" on the only node"), !store.layout.is_fleet(), "{status}");
    if store.is_memcached() {
        store.run(&["list"]).exits(78).reports("cannot list its locks");
    } else {
        store.run(&["list"]).exits(0).prints(&format!("  {NAME}  "));
    }

    holder.close_stdin();
    holder.finish().exits(0);
}

fn period_lasts_until_a_reset(store: &Store) {
    const NAME: &str = "a/b {c}";
    let job = |words: &[&str]| store.run(&[&["run", "--once-per", "40d", "-w", "30"], words].concat());
    let reset = || store.run(&["reset", "-w", "30", NAME]).exits(0);
    if store.is_memcached() {
        assert_eq!(job(&[NAME, "echo", "ran"]).exits(78).reports("move the job to another store").stdout, "");
        assert!(!store.run(&["wait"]).exits(0).stderr.contains("--once-per"));
        reset();
        return;
    }

    job(&[NAME, "sh", "-c", "exit 7"]).exits(7);
    job(&["-v", "-E", "9", NAME, "true"]).exits(9).reports(" is not due: started ").reports("(sh), due in ");
    store.run(&["run", "-w", "30", NAME, "true"]).exits(0);
    store.run(&["status", NAME]).exits(0).prints("its job is due in ").prints("DUE IN");
    store.run(&["list"]).exits(0).prints("39 d 23 h");

    reset().prints("is due now");
    reset().prints("was already due");
    job(&["--retry-failed", NAME, "sh", "-c", "exit 7"]).exits(7);
    job(&["--retry-failed", NAME, "true"]).exits(0);
    job(&["--retry-failed", NAME, "true"]).exits(1);
}

fn dead_holder_keeps_its_takeover_delay(store: &Store) {
    // The longest time that the store keeps a lock, of which 10 s are the TTL.
    let (seconds, advice) = match store.servers {
        Servers::Memcached(_) => (30 * DAY, "shorten them by 10s"),
        Servers::ZooKeeper(_) => (610, "raise maxSessionTimeout"),
        _ => (365 * DAY, "shorten them by 10s"),
    };
    for subcommand in ["run", "elect"] {
        let delay = seconds.to_string();
        store.run(&[subcommand, "--takeover-delay", &delay, "a", "true"]).exits(78).reports(advice);
    }

    kill_holder(|arguments| store.command(arguments), &(seconds - 10).to_string());
    assert_kept_for(|arguments| store.command(arguments), Duration::from_secs(seconds));
}
