//! Three independent memcached servers.

use anyhow::Result;
use redlock::testing::servers::memcached_program;

use super::Store;
use crate::network::machine::Machine;

pub(super) struct Memcached;

impl Store for Memcached {
    fn port(&self) -> u16 {
        11211
    }

    fn launch(&self, machine: &mut Machine) -> Result<()> {
        // memcached does not run as root, which is the only user of the sandbox. So it gets a user
        // of its own.
        let program = memcached_program()?.display().to_string();
        machine.launch("unshare", &["--map-user=1", &program, "-M", "--threads=1"])
    }

    fn is_ready(&self, machine: &Machine) -> bool {
        machine.ask(self.port(), "version\r\nquit\r\n").starts_with("VERSION")
    }
}
