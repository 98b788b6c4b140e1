//! A single server cannot keep a period across a restart.

use redlock::{AcquireError, LockGroups};
use redlock_testkit::support::{LONG, patient};

use super::*;

#[test]
fn job_can_move_away_from_one_memcached() {
    let server = MemcachedServer::start().unwrap();
    let old = LockGroups::new([(
        "old",
        block_on(patient().restart_guard(false).nodes([server.url()]).build()).unwrap(),
    )])
    .unwrap();
    let new = LockGroups::new([("new", block_on(patient().memory().build()).unwrap())]).unwrap();
    let start = |groups: &LockGroups| block_on(groups.lock("job").once_per(LONG).acquire()).map(drop);

    assert!(matches!(start(&old), Err(AcquireError::PeriodNotKept { .. })));
    start(&LockGroups::changing(&old, &new).unwrap()).unwrap();
    assert!(matches!(start(&new), Err(AcquireError::NotDue(_))));
}
