//! Tests of the resource without locks.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;

use redlock_chaos::history::RunEvent;
use redlock_chaos::resource::{Resource, ResourceClient, SetKind};
use redlock_testkit::support::LIMIT;

#[test]
fn clients_share_the_sets_until_shutdown() {
    let directory = tempfile::tempdir().unwrap();
    let resource = Resource::start(directory.path()).unwrap();
    let connect = || ResourceClient::connect(resource.path()).unwrap();
    let (mut one, mut other) = (connect(), connect());

    for set in [SetKind::Fenced, SetKind::Unfenced] {
        let version = one.read(set, "a", Some(1)).unwrap().unwrap();
        assert!(one.write(set, "a", Some(1), version, "one").unwrap());
        let version = other.read(set, "a", Some(2)).unwrap().unwrap();
        // The late write falls between the other client's read and write.
        assert_eq!(one.write(set, "a", Some(1), version, "late").unwrap(), set == SetKind::Unfenced);
        assert!(other.write(set, "a", Some(2), version, "two").unwrap());
    }

    assert_eq!(resource.reads(), 4);
    let elements = ["two", "one"].map(str::to_owned).to_vec();
    assert_eq!(resource.sets(), RunEvent::Sets { fenced: elements.clone(), unfenced: elements });

    // Dropping the resource joins its threads.
    drop(resource);
    assert!(one.read(SetKind::Fenced, "a", Some(3)).is_err());
    assert!(directory.path().read_dir().unwrap().next().is_none(), "no socket is left");
}

#[test]
fn malformed_request_closes_the_connection() {
    let directory = tempfile::tempdir().unwrap();
    let resource = Resource::start(directory.path()).unwrap();
    let mut stream = UnixStream::connect(resource.path()).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();

    stream.write_all(b"no request\n").unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
}
