//! Directories of locks that root shares with a service user, and the places that `--local` uses.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;

use crate::support::{Finished, Sandbox, file_url, finish};

/// A folder `home` of a service user, and a folder `private` of root with the file `secret`.
struct Machine(Sandbox);

impl Machine {
    fn new() -> Self {
        let machine = Self(Sandbox::new());
        finish(Command::new("cp").arg(env!("CARGO_BIN_EXE_redlock")).arg(machine.0.path("redlock"))).exits(0);
        machine.root("chmod 755 .; install -d -o 65534 -g 65534 home").exits(0);
        machine.root("mkdir -m 700 private; echo text >private/secret; chmod 400 private/secret").exits(0);
        machine
    }

    fn script(&self, shell: &[&str], script: &str) -> Finished {
        let mut command = Command::new(shell[0]);
        command.args(&shell[1..]).args(["-ec", script]).current_dir(self.0.path(""));
        finish(command.env("REDLOCK_NODES", file_url(&self.0.path("home/state/locks"))))
    }

    fn root(&self, script: &str) -> Finished {
        self.script(&["sh"], script)
    }

    fn user(&self, script: &str) -> Finished {
        self.script(&["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "sh"], script)
    }
}

const JOBS: &str = "./redlock run -w 20 a true; ./redlock run -w 20 --once-per 1h b true; ./redlock reset b";

#[test]
fn run_as_root_locks_no_user_out() {
    // Root may be the first to use the directory, or even create it.
    for before in ["true", "mkdir -p home/state/locks", "./redlock run other true"] {
        let machine = Machine::new();
        machine.user(before).exits(0);
        machine.root(&format!("{JOBS}; ./redlock doctor --try")).exits(0);
        assert_eq!(machine.root("find home ! -user 65534 -o ! -group 65534").exits(0).stdout, "");
        machine.user(&format!("{JOBS}; ./redlock doctor")).exits(0);
    }
}

#[test]
fn links_of_a_user_are_not_followed_as_root() {
    let machine = Machine::new();
    let state =
        || machine.root("find private -printf '%p %U %m %s %T@\\n'; cat private/secret").exits(0).stdout;
    let before = state();
    for (place, target) in [
        ("home/state", "private"),
        ("home/state/locks", "private"),
        ("home/state/locks/lock", "private/secret"),
        ("home/state/locks/mark", "private/secret"),
        ("home/state/locks/periods", "private"),
        ("home/state/locks/periods/lock", "private/new"),
        ("home/state/locks/periods/*.period", "private/secret"),
        ("home/state/locks/clock-*[0-9]", "private"),
        ("home/state/locks/clock-*/alive", "private/secret"),
        ("home/state/locks/clock-*/new", "private"),
        ("home/state/locks/clock-*/locks", "private"),
        ("home/state/locks/clock-*/locks/*", "private/secret"),
    ] {
        let link = format!("set -- {place}; rm -r $1; ln -s \"$PWD/{target}\" $1");
        machine.user(&format!("rm -rf home/*; ./redlock run --once-per 10ms b true; {link}")).exits(0);
        machine.root("./redlock run --once-per 10ms b true").exits(78).reports("symbolic link");
        assert_eq!(state(), before, "{place}");
    }

    // Left-overs are removed, and never opened. A user can make a hard link unless the kernel's
    // setting forbids it.
    machine
        .user("rm -rf home/*; ./redlock run a true; cd home/state/locks; rm mark; mkdir clock-old")
        .exits(0);
    machine.user("ln -s $PWD/private home/state/locks/clock-old/locks").exits(0);
    machine.root("ln private/secret home/state/locks/mark.new; ./redlock run a true").exits(0);
    assert_eq!(state(), before);

    // A link of root does not hide one of the user.
    machine.root("ln -s home/link outer").exits(0);
    machine.user("ln -s ../private home/link").exits(0);
    machine.root("./redlock run --nodes file://$PWD/outer a true").exits(78).reports("link of user 65534");
    machine.user("ln -sfn state/locks home/link").exits(0);
    machine.root("./redlock run --nodes file://$PWD/outer a true").exits(0);
}

#[test]
fn doctor_names_files_that_were_left_as_root() {
    let machine = Machine::new();
    machine.user(JOBS).exits(0);
    // A restore from a backup can leave such files.
    machine.root("chown 0:0 home/state/locks/clock-*/locks/*a home/state/locks/periods").exits(0);
    machine.user("./redlock run a true").exits(78).reports("`redlock doctor` names");
    machine.root("./redlock doctor").exits(1).prints("user 65534 cannot use").prints(" ACL");
    let report = machine.user("./redlock doctor --json --fail-on error").exits(1).json();
    let error =
        report["findings"].as_array().unwrap().iter().find(|finding| finding["severity"] == "error").unwrap();
    let [found, advice] = ["found", "advice"].map(|key| error[key].as_str().unwrap());
    assert!(found.contains("/locks/redlock:a, ") && found.contains("/periods"), "{found}");
    machine.user("COLUMNS=40 ./redlock doctor").exits(1).prints(advice);
    machine.root(advice.strip_prefix("run as root: ").unwrap()).exits(0);
    machine.user(&format!("{JOBS}; ./redlock doctor")).exits(0);
    assert_eq!(fs::metadata(machine.0.path("home/state/locks")).unwrap().mode() & 0o777, 0o700);
}

#[test]
fn offsets_that_were_left_as_root_refuse_a_user_and_keep_the_locks() {
    let machine = Machine::new();
    machine.user("./redlock run --at-least 30s a true").exits(0);

    // The folder now looks like that of a container with this machine's clock.
    let in_folder = "cd home/state/locks/clock-*-7";
    machine.root("cd home/state/locks; folder=$(echo clock-*); mv $folder ${folder%-*}-7").exits(0);
    machine.root(&format!("{in_folder}; printf '0 0 0 0' >offsets; chmod 600 offsets")).exits(0);
    machine.user("./redlock run -n a true").exits(78).reports("/offsets");

    machine.root(&format!("{in_folder}; chmod 644 offsets")).exits(0);
    machine.user("./redlock run -n a true").exits(1);
}

#[cfg(feature = "metrics")]
#[test]
fn user_writes_relative_files_below_a_folder_that_was_made_as_root() {
    let machine = Machine::new();
    machine.root("install -d -o 65534 private/work; cp redlock private/work").exits(0);

    let as_user = "setpriv --reuid 65534 --regid 65534 --clear-groups";
    let elect = "./redlock elect --health-file health --metrics-file metrics.prom a true";
    machine.root(&format!("cd private/work; {as_user} {elect}; test -s metrics.prom")).exits(0);
}

/// Runs a script as root of a mount namespace and these others. `/proc/self/fd/3` is the binary,
/// which stays open because a mount may hide its path.
fn unshared(options: &[&str], script: &str) -> Command {
    // bash would replace itself with its last command, which would then be the first process.
    let script = format!("exec 3<\"$0\"; {script}\nexit");

    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "--mount"]).args(options).current_dir("/");
    command.args(["sh", "-ec", &script, env!("CARGO_BIN_EXE_redlock")]);
    command
}

const PID_NAMESPACE: &[&str] = &["--pid", "--fork", "--mount-proc"];

#[test]
fn private_var_tmp_gets_a_warning_in_pid_namespace() {
    // The inner namespace makes the user an ordinary one.
    let script = r#"mount -t tmpfs -o mode=755 none /run/lock; mount -t tmpfs none /var/tmp
        mkdir -p /var/tmp/unit/tmp; run='unshare --user --map-user=1000 /proc/self/fd/3 run --local a true'
        $run 2>&1; unshare --mount sh -ec "mount --bind /var/tmp/unit/tmp /var/tmp; $run""#;
    let ran = finish(unshared(PID_NAMESPACE, script)).exits(0);
    assert_eq!(ran.reports("has a private /var/tmp").reports("--nodes file:///").stdout, "");
}

/// Runs a script with an empty `/run/lock` of this mode, and an empty `/var/tmp` on a disk. `job`
/// runs a daily job as an ordinary user, and `reboot` empties `/run/lock`.
fn with_run_lock(mode: &str, script: &str) -> Finished {
    let disk = Sandbox::new();

    let script = format!(
        r#"mount --bind "$DISK" /var/tmp
        reboot() {{ mount -t tmpfs -o mode={mode} none /run/lock; }}
        redlock() {{ unshare --user --map-user=1000 /proc/self/fd/3 "$@"; }}
        job() {{ redlock run "$@" --once-per 20h -E 0 nightly echo ran; }}
        reboot; {script}"#
    );
    finish(unshared(&[], &script).env("DISK", disk.path("")))
}

#[test]
fn local_period_below_run_lock_is_refused() {
    let ran = with_run_lock("1777", "redlock run --local nightly echo plain; job --local").exits(78);
    let ran = ran.reports("/run/lock/redlock-1000").reports("--nodes file:///").reports("stop every client");
    assert_eq!(ran.stdout, "plain\n");
}

#[test]
fn period_in_memory_is_refused_under_any_path() {
    for url in ["file:///run/lock/orders", "file:///var/tmp/link", "file:///run/lock/a,file:///run/lock/b"] {
        let script = format!("mkdir /run/lock/old; ln -s /run/lock/old /var/tmp/link; job --nodes {url}");
        let ran = with_run_lock("1777", &script).exits(78);
        assert_eq!(ran.reports("which a reboot empties").stdout, "");
    }
}

#[test]
fn forcing_a_local_lock_does_not_wait_for_its_takeover_delay() {
    let script = "redlock run --local --ttl 4 --takeover-delay 1h a sh -c 'exit 143' || echo stopped
        redlock revoke --local --force a
        redlock run --local -n a true";
    with_run_lock("1777", script).exits(0).prints("stopped").reports("the lock is left to expire");
}

#[test]
fn local_period_below_var_tmp_survives_a_reboot() {
    assert_eq!(with_run_lock("755", "job --local; reboot; job --local").exits(0).stdout, "ran\n");
}

#[test]
fn copied_periods_keep_running_in_a_directory_on_a_disk() {
    let script = "job --nodes file:///var/tmp/earlier
        mkdir /var/tmp/locks; cp -a /var/tmp/earlier/periods /var/tmp/locks
        job --nodes file:///var/tmp/locks; reboot; job --nodes file:///var/tmp/locks";
    assert_eq!(with_run_lock("1777", script).exits(0).stdout, "ran\n");
}

/// Runs a script with an empty `/run`, `/dev/shm` and `/var/tmp`. `redlock` runs as an ordinary
/// user, and `as_admin` as root. `job` takes a lock in a directory, and `unguarded` does so without
/// the restart guard. After `private_tmp`, the script sees `/var/tmp` as a service of systemd does.
fn in_empty_machine(script: &str) -> Finished {
    let script = format!(
        r#"for folder in /run /dev/shm /var/tmp; do mount -t tmpfs none $folder; done
        mkdir -p /run/user/1000 /run/lock
        as_admin() {{ /proc/self/fd/3 "$@"; }}
        redlock() {{ unshare --user --map-user=1000 /proc/self/fd/3 "$@"; }}
        job() {{ redlock run -w 20 --nodes file://$1 a echo ran; }}
        unguarded() {{
            printf '[lock.redlock]\nnodes = ["file://%s"]\nrestartGuard = false' $1 >/run/lock.toml
            redlock run -w 20 --config /run/lock.toml a echo ran
        }}
        private_tmp() {{
            mkdir -p /var/tmp/systemd-private-0f3a-orders.service-AbCdEf/tmp
            mount --bind /var/tmp/systemd-private-*/tmp /var/tmp
        }}
        {script}"#
    );
    finish(unshared(&[], &script))
}

/// Checks that a directory is refused after this set-up, and works without the restart guard.
#[track_caller]
fn assert_needs_the_guard_off(set_up: &str, directory: &str, cause: &str) {
    for command in ["run a true", "elect a true", "status", "doctor"] {
        let script = format!("{set_up}; export REDLOCK_NODES=file://{directory}; redlock {command}");
        let ran = in_empty_machine(&script).exits(78).reports(cause).reports("stop every client");
        ran.reports("set restartGuard = false").reports("give --config FILE instead of the list of nodes");
    }

    let ran = in_empty_machine(&format!("{set_up}; job {directory} || test ! -e {directory}/lock")).exits(0);
    assert_eq!(ran.stdout, "");

    let ran = in_empty_machine(&format!("{set_up}; unguarded {directory}; job /run/lock/orders")).exits(0);
    assert_eq!((&*ran.stdout, &*ran.stderr), ("ran\nran\n", ""));
}

#[test]
fn directory_that_a_logout_clears_needs_the_guard_off() {
    for (set_up, directory) in [
        ("true", "/run/user/1000/app/locks"),
        ("ln -s /run/user/1000 /run/link", "/run/link/locks"),
        ("mkdir -p /run/systemd/system", "/dev/shm/locks"),
    ] {
        assert_needs_the_guard_off(set_up, directory, "logs out");
    }
}

#[test]
fn directory_in_private_tmp_needs_the_guard_off() {
    assert_needs_the_guard_off("private_tmp", "/var/tmp/app/locks", "PrivateTmp");

    // The private folder hides this mount.
    let hidden = "mkdir /var/tmp/locks; mount -t tmpfs none /var/tmp/locks; private_tmp";
    assert_needs_the_guard_off(hidden, "/var/tmp/locks", "PrivateTmp");
}

#[test]
fn local_in_private_tmp_is_refused() {
    let ran = in_empty_machine("private_tmp; redlock run --local a true").exits(78);
    ran.reports("/var/tmp/redlock-1000: this directory is private").reports("instead of --local");
}

#[test]
fn shared_and_lasting_directories_keep_the_guard() {
    for script in [
        "job /dev/shm/locks",
        "mkdir -p /run/systemd/system; as_admin run --nodes file:///dev/shm/locks a echo ran",
        "private_tmp; job /run/lock/orders",
        "private_tmp; mkdir /var/tmp/locks; mount --bind /run/lock /var/tmp/locks; job /var/tmp/locks",
        "mkdir /run/volume; mount --bind /run/volume /var/tmp; job /var/tmp/locks",
        "private_tmp; export SUDO_UID=1000 SUDO_USER=ann; as_admin run --local a echo ran",
    ] {
        let ran = in_empty_machine(script).exits(0);
        assert_eq!((&*ran.stdout, &*ran.stderr), ("ran\n", ""), "{script}");
    }
}

/// Runs a script as the first process of a machine with an empty `/run`. `job` takes a lock in a
/// directory, and `service` does so after these mounts, which only it sees.
fn in_machine_with_services(script: &str) -> Finished {
    let script = format!(
        r#"mount -t tmpfs none /run
        job() {{ /proc/self/fd/3 run -w 20 --nodes file://$1 a echo ran; }}
        service() {{ unshare --mount sh -ec "$1; exec /proc/self/fd/3 run -w 20 --nodes file://$2 a echo ran"; }}
        {script}"#
    );
    finish(unshared(PID_NAMESPACE, &script))
}

#[test]
fn disconnected_tmp_is_refused_in_pid_namespace() {
    let folders = "mkdir /run/own; mount -t tmpfs none /run/own; mkdir /run/own/tmp /run/own/var-tmp
        mount --bind /run/own/tmp /tmp; mount --bind /run/own/var-tmp /var/tmp; umount /run/own";

    for script in [
        "service 'mount -t tmpfs none /var/tmp' /var/tmp/locks",
        "mount -t tmpfs none /tmp; service 'mount -t tmpfs none /tmp' /tmp/locks",
        // With `PrivatePIDs`, the service is the first process itself.
        &format!("{folders}; job /var/tmp/locks"),
        &format!("{folders}; job /tmp/locks"),
    ] {
        in_machine_with_services(script).exits(78).reports("PrivateTmp").reports("stop every client");
    }
}

#[test]
fn shared_tmpfs_is_accepted_in_pid_namespace() {
    for script in [
        "mount -t tmpfs none /tmp; job /tmp/locks",
        "mount -t tmpfs none /var/tmp; service true /var/tmp/locks",
        "service 'mount --bind /run /var/tmp' /var/tmp/locks",
        "service 'mount -t tmpfs none /var/tmp' /run/locks",
    ] {
        let ran = in_machine_with_services(script).exits(0);
        assert_eq!((&*ran.stdout, &*ran.stderr), ("ran\n", ""), "{script}");
    }
}
