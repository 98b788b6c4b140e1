//! The additions of the fifth release, 9aafe2b, behind the feature `testing`.

use redlock::Protections;
use redlock::backend::memory::MemoryNode;

functions! {
    MemoryNode { fn restart_from_aof(&self, signed_at: Option<u64>, dropped_commands: u64); }
}

shapes! {
    #[non_exhaustive] struct Protections {
        aof_replay: bool, judged_votes: bool, mixed_list: bool, stray_member: bool, fleet_wait: bool,
        fleet_floor: bool, lease_fleet: bool, prompt_restore: bool, process_check: bool
    }
}
