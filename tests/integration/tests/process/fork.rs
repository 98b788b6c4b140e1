//! A process that forks: parent and child never draw the same owner token, and the parent's locks
//! stay the parent's.
//!
//! A generator in the process's memory would go on from the same state in both; threads and
//! connections stay with the parent.

#![allow(unsafe_code)] // fork(2) has no safe form.

use std::collections::HashSet;
use std::io::{Read as _, Write as _, pipe};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::env::Env;
use redlock::testing::real_env;
use redlock::testing::servers::RedisFleet;
use redlock::{Election, Health, Observation, OwnerToken, ShutdownReport, Term};
use redlock_testkit::isolated;
use redlock_testkit::support::{LIMIT, connect};

const TOKENS: usize = 8;
const FORKS: usize = 50;

type Drawn = [u8; TOKENS * OwnerToken::BYTES];

/// Draws owner tokens as an acquisition does. Allocates nothing: a forked child of several threads
/// must not.
fn draw(env: &dyn Env) -> Drawn {
    let mut drawn = [0; TOKENS * OwnerToken::BYTES];
    for token in drawn.as_chunks_mut::<{ OwnerToken::BYTES }>().0 {
        env.fill_random(token).unwrap();
    }
    drawn
}

/// Forks; returns what the child drew, and what the parent drew at the same time.
fn draw_in_both(env: &dyn Env) -> (Drawn, Drawn) {
    let (mut reader, mut writer) = pipe().unwrap();
    // SAFETY: the child calls only what is safe after a fork of a process with threads:
    // getrandom(2), write(2), _exit(2).
    let pid = unsafe { libc::fork() };
    if pid == 0 {
        let failed = i32::from(writer.write_all(&draw(env)).is_err());
        // SAFETY: ends the child without running the parent's exit handlers.
        unsafe { libc::_exit(failed) };
    }
    assert!(pid > 0, "fork failed");
    drop(writer);
    let own = draw(env);
    let mut childs = [0; TOKENS * OwnerToken::BYTES];
    reader.read_exact(&mut childs).unwrap();
    let mut status = 0;
    // SAFETY: `status` outlives the call.
    assert_eq!(unsafe { libc::waitpid(pid, &raw mut status, 0) }, pid);
    assert_eq!(status, 0);
    (childs, own)
}

#[test]
fn parent_and_child_never_draw_the_same_owner_token() {
    isolated(|| {
        let env = real_env().unwrap();
        // The first draw initialises any generator state before the first fork.
        let mut seen: HashSet<Vec<u8>> = draw(&*env).chunks(OwnerToken::BYTES).map(<[u8]>::to_vec).collect();
        for _ in 0..FORKS {
            let (childs, own) = draw_in_both(&*env);
            for token in childs.chunks(OwnerToken::BYTES).chain(own.chunks(OwnerToken::BYTES)) {
                assert!(seen.insert(token.to_vec()), "a token was drawn twice");
            }
        }
        assert_eq!(seen.len(), TOKENS * (1 + 2 * FORKS));
    });
}

/// Runs `work` in a forked child. Returns its result, or an empty text if it hangs.
fn in_child(work: impl FnOnce() -> String) -> String {
    let (mut reader, mut writer) = pipe().unwrap();
    // SAFETY: the child allocates, which glibc and macOS allow after a fork, and otherwise does
    // what the library promises.
    let pid = unsafe { libc::fork() };
    if pid == 0 {
        // SAFETY: the default action of the signal ends the child, and _exit(2) runs none of the
        // parent's exit handlers.
        unsafe {
            libc::alarm(u32::try_from(LIMIT.as_secs()).unwrap());
            let failed = i32::from(writer.write_all(work().as_bytes()).is_err());
            libc::_exit(failed)
        }
    }
    assert!(pid > 0, "fork failed");
    drop(writer);
    let mut said = String::new();
    reader.read_to_string(&mut said).unwrap();
    // SAFETY: a null pointer asks for no status.
    assert_eq!(unsafe { libc::waitpid(pid, std::ptr::null_mut(), 0) }, pid);
    said
}

#[test]
fn inherited_locks_fail_with_advice_after_a_fork() {
    isolated(|| {
        let fleet = RedisFleet::start(3).unwrap();
        let locks = connect(&fleet);
        let guard = block_on(locks.lock("held").acquire()).unwrap();

        let said = in_child(|| {
            let waits = block_on(locks.lock("held").acquire()).unwrap_err();
            let tries = block_on(locks.lock("free").try_acquire()).unwrap_err();
            let extends = block_on(guard.extend()).unwrap_err();
            let lost = block_on(guard.lost()).unwrap();
            let looks = block_on(locks.look("held")).unwrap().nodes.remove(0).answer.unwrap_err();
            let ready = block_on(locks.readiness());
            let releases = block_on(guard.release()).unwrap_err();
            let ShutdownReport { open_guards, .. } = block_on(locks.shutdown(LIMIT));
            format!("{waits}\n{tries}\n{extends}\n{lost}\n{looks}\n{ready}\n{releases}\n{open_guards}")
        });

        let lines: Vec<&str> = said.lines().collect();
        let [errors @ .., open_guards] = lines.as_slice() else { panic!("the child has hung") };
        assert_eq!((errors.len(), *open_guards), (7, "0"), "{said}");
        assert!(errors.iter().all(|error| error.contains("build Locks after the fork")), "{said}");
    });
}

/// Calls each accessor that takes a mutex in the parent.
fn read_state(election: &Election, term: &Term) {
    term.valid_until();
    term.at_risk(Duration::ZERO).now_or_never();
    term.stop_requested().now_or_never();
    term.is_stop_requested();
    term.stop_requested().now_or_never();
    term.is_stop_requested();
    term.renewal_error();
    term.heartbeat();
    election.set_eligible(election.is_eligible());
    election.health();
    election.why_cannot_win();
    drop(election.observe());
}

#[test]
fn child_waits_for_no_mutex_of_its_parent() {
    isolated(|| {
        let fleet = RedisFleet::start(3).unwrap();
        let locks = connect(&fleet);
        let election = locks.election("leader").heartbeat_timeout(LIMIT);
        let mut leadership = Some(block_on(election.campaign()).unwrap());
        let term = leadership.as_ref().unwrap().term();

        let is_done = Arc::new(AtomicBool::new(false));
        let reader = thread::spawn({
            let is_done = Arc::clone(&is_done);
            let election = election.clone();
            let term = term.clone();
            let standby = locks.election("leader");
            move || {
                while !is_done.load(Ordering::Relaxed) {
                    read_state(&election, &term);
                    // Only a standby reads the state of the nodes, as queries do.
                    standby.health();
                }
            }
        });

        for _ in 0..4 * FORKS {
            let said = in_child(|| {
                read_state(&election, &term);
                let results = [
                    term.valid_until() <= locks.env().now(),
                    election.health() == Health::CannotWin,
                    block_on(term.extend()).is_err(),
                    block_on(term.proclaim("child")).is_err(),
                    block_on(election.campaign()).is_err(),
                    block_on(election.leader()).is_err(),
                    matches!(block_on(election.observe().unwrap().next()), Observation::Disconnected(_)),
                    !block_on(locks.readiness()).is_ready(),
                    block_on(locks.list()).is_err(),
                    block_on(locks.period("job")).is_err(),
                    block_on(locks.periods()).is_err(),
                    block_on(locks.revoke("leader")).is_err(),
                    block_on(leadership.take().unwrap().resign()).is_err(),
                ];
                format!("{results:?}")
            });
            assert_eq!(said, format!("{:?}", [true; 13]), "an empty text means that the child has hung");
        }

        is_done.store(true, Ordering::Relaxed);
        reader.join().unwrap();
        block_on(term.extend()).unwrap();
    });
}

#[test]
fn drop_in_the_child_keeps_the_lock_of_the_parent() {
    isolated(|| {
        let fleet = RedisFleet::start(3).unwrap();
        let (locks, other) = (connect(&fleet), connect(&fleet));
        let mut mine = Some((block_on(locks.lock("a").acquire()).unwrap(), locks));

        let said = in_child(|| {
            let (guard, locks) = mine.take().unwrap();
            let was_valid = guard.is_valid();
            drop(guard);
            drop(locks);
            format!("{was_valid}")
        });

        assert_eq!(said, "false", "a child inherits no lock");
        assert!(block_on(other.lock("a").try_acquire()).unwrap().is_none());
        let (guard, locks) = mine.unwrap();
        block_on(guard.extend()).unwrap();
        block_on(guard.release()).unwrap();
        drop(block_on(locks.lock("a").acquire()).unwrap());
    });
}

#[test]
fn a_child_locks_with_locks_of_its_own() {
    isolated(|| {
        let fleet = RedisFleet::start(3).unwrap();
        let locks = connect(&fleet);
        let guard = block_on(locks.lock("a").acquire()).unwrap();
        let said = in_child(|| {
            let own = connect(&fleet);
            let is_free = block_on(own.lock("a").try_acquire()).unwrap().is_some();
            let other = block_on(own.lock("b").acquire()).unwrap();
            let is_valid = other.is_valid();
            block_on(other.release()).unwrap();
            format!("{is_free} {is_valid}")
        });
        assert_eq!(said, "false true");
        block_on(guard.release()).unwrap();
    });
}

#[test]
fn child_neither_cancels_a_round_of_its_parent_nor_uses_its_nodes() {
    isolated(|| {
        let fleet = RedisFleet::start(1).unwrap();
        let locks = connect(&fleet);
        let mut acquiring = Box::pin(futures::future::maybe_done(locks.lock("a").acquire()));
        acquiring.as_mut().now_or_never();

        // This reply follows the grant, which the caller has not read yet.
        let name = block_on(locks.look("a")).unwrap().name;

        let said = in_child(|| {
            acquiring.set(futures::future::MaybeDone::Gone);
            block_on(Arc::clone(&locks.nodes()[0]).inspect(name)).unwrap_err().to_string()
        });
        assert!(said.contains("build Locks after the fork"), "{said}");

        block_on(acquiring.as_mut());
        let guard = acquiring.as_mut().take_output().unwrap().unwrap();
        block_on(guard.extend()).unwrap();
    });
}
