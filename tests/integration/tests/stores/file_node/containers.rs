//! Containers that share a directory of their machine: systemd-nspawn and LXC give each a boot id
//! of its own.

use std::process::Command;

use redlock::node::NodeErrorKind;
use redlock_testkit::moved_env::MovedEnv;

use super::*;

/// The `holder` program where the kernel's boot id is another one, as in such a container.
fn holder_in_container(directory: &Directory) -> Command {
    let boot_id = directory.parent.path().join("boot_id");
    fs::write(&boot_id, "0c0ffee0-0000-4000-8000-000000000001\n").unwrap();
    let script = "mount --bind \"$0\" /proc/sys/kernel/random/boot_id && exec \"$@\"";
    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "--mount", "--", "sh", "-c", script]);
    command.arg(boot_id).arg(env!("CARGO_BIN_EXE_holder"));
    command
}

#[test]
fn container_with_its_own_boot_id_shares_locks() {
    let directory = Directory::new();
    let machine = directory.node();
    token(&machine, "redlock:machines", 1, 60_000);
    let mut container = Process::start(
        holder_in_container(&directory).args(["hold", "containers", "30000"]).arg(directory.url()),
    );
    assert_eq!(container.line(), "held", "this test needs user and mount namespaces (unshare of util-linux)");
    refusal(acquire(&machine, "redlock:containers", 1, 60_000), RefusalReason::Held);
    let locks = ["redlock:containers", "redlock:machines"];
    let files: Vec<_> = directory.files().iter().map(|file| file.file_name().unwrap().to_owned()).collect();
    assert_eq!(files, locks, "all in one folder");
}

#[test]
fn first_opener_chooses_the_folder_for_its_clock() {
    let directory = Directory::new();
    let env = MovedEnv::new();
    let start = |boot: &str, namespace| {
        let config = directory.config().machine(boot, namespace);
        let node = begin(config, Arc::clone(&env) as _);
        block_on(Arc::clone(&node).probe()).map(|_| node)
    };

    let container = start("container", 1).unwrap();
    let first = token(&container, "a", 1, 60_000);
    let machine = start("machine", 1).unwrap();
    refusal(acquire(&machine, "a", 2, 60_000), RefusalReason::Held);

    drop(container);
    // The host keeps its folder, and another container joins it there.
    refusal(acquire(&start("another", 1).unwrap(), "a", 3, 60_000), RefusalReason::Held);
    assert_eq!(start("machine", 2).unwrap_err().kind, NodeErrorKind::Foreign, "that is another clock");

    drop(machine);
    directory.wait_until_unused();
    // No user is left, so the next one may be from another boot.
    assert!(token(&start("machine", 1).unwrap(), "a", 2, 60_000) > first);
}
