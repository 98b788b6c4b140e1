//! Servers fail, restart, or lose their data.

use std::thread;
use std::time::Duration;

use redlock::blocking::{Lock, LockGuard};
use redlock::{ExtendError, Instant, LostReason, NodeVote, ReleaseError};
use redlock_testkit::servers::Servers;
use redlock_testkit::support::eventually;

use super::fixture::{Fixture, Tier, assert_not_before, finish, hold, next_token};
use crate::every_store::stores::Survival;

/// The longest pause between two attempts to connect.
const RECONNECT_TIME: Duration = Duration::from_secs(2);

type Fault = fn(&Servers) -> anyhow::Result<()>;

pub(super) fn tokens_rise_after_a_restart(fixture: &Fixture, name: &str) {
    if let Some(survival) = fixture.store.restart {
        assert_tokens_rise(fixture, name, Servers::restart, survival);
    }
}

pub(super) fn tokens_rise_after_a_flush(fixture: &Fixture, name: &str) {
    if let Some(survival) = fixture.store.flush {
        assert_tokens_rise(fixture, name, Servers::flush, survival);
    }
}

fn assert_tokens_rise(fixture: &Fixture, name: &str, fault: Fault, survival: Survival) {
    // A counter that starts again from a coarse clock falls only now and then.
    let starts_from_clock = matches!(survival, Survival::Restored | Survival::Lost);
    let rounds = if starts_from_clock && fixture.tier == Tier::Second { 12 } else { 1 };

    for _ in 0..rounds {
        let old_client = fixture.client();
        // The two clients read the store's clock at different parts of a second.
        thread::sleep(Duration::from_millis(300));
        let before = next_token(&old_client, name);

        let began = Instant::now();
        fault(&fixture.servers).unwrap();
        if survival == Survival::Ended {
            // An `init` does not end the wait of a client that notices the loss only afterwards.
            eventually("the old client is in quarantine", || {
                old_client
                    .lock(name)
                    .try_acquire()
                    .is_err_and(|error| error.to_string().contains("quarantine"))
            });
        }
        if matches!(survival, Survival::Guarded | Survival::Ended) {
            pass_quarantine(fixture, began);
        }

        let after = next_token(&fixture.client(), name);
        assert!(before < after, "token {after} follows {before}");

        // The restart guard of a directory stops only the clients that had the old one open.
        if fixture.store.is_guarded && survival == Survival::Lost {
            let error = old_client.lock(name).try_acquire().unwrap_err();
            assert!(error.to_string().contains("quarantine"), "{error}");
        } else {
            assert!(after < next_token(&old_client, name));
        }
    }
}

/// Waits for the end of a quarantine. The first tier has no time for that, and ends it as an
/// operator would.
fn pass_quarantine(fixture: &Fixture, began: Instant) {
    if fixture.tier == Tier::First {
        // The manual requires this time between two admissions, because each takes its floor from
        // the clock.
        thread::sleep(2 * fixture.store.clock_error);
        return fixture.init();
    }

    let locks = fixture.client();
    let quarantine = locks.as_async().max_ttl();
    let latest = Instant::now() + quarantine + RECONNECT_TIME + fixture.store.rounding;
    fixture.assert_free_between(&locks, "quarantine", began + quarantine, latest);
}

pub(super) fn no_rival_goes_unnoticed_after_a_restart(fixture: &Fixture, name: &str) {
    if let Some(survival) = fixture.store.restart {
        assert_survival(fixture, name, Servers::restart, survival);
    }
}

pub(super) fn no_rival_goes_unnoticed_after_a_flush(fixture: &Fixture, name: &str) {
    if let Some(survival) = fixture.store.flush {
        assert_survival(fixture, name, Servers::flush, survival);
    }
}

/// A rival tries some held locks between the fault and their next renewal, and leaves the others
/// alone.
fn assert_survival(fixture: &Fixture, name: &str, fault: Fault, survival: Survival) {
    let locks = fixture.client();
    let lock = |part: &str| locks.lock(format!("{name}-{part}")).ttl(locks.as_async().max_ttl());
    let mut contested = vec![hold_without_renewal(lock("contested"))];
    let mut uncontested = vec![hold_without_renewal(lock("uncontested"))];
    if fixture.store.features.shares {
        for _ in 0..2 {
            contested.push(hold_without_renewal(lock("contested-readers").shared()));
            uncontested.push(hold_without_renewal(lock("uncontested-readers").shared()));
        }
    }

    fault(&fixture.servers).unwrap();

    let rival = fixture.client();
    let lets_rival_in = matches!(survival, Survival::Restored | Survival::Lost);
    for guard in &contested {
        let lock = rival.lock(guard.name().as_bytes());
        if lets_rival_in {
            assert!(
                Some(finish(lock.acquire().unwrap())) > guard.fencing_token(),
                "the rival's token is stale"
            );
        } else {
            assert!(!matches!(lock.try_acquire(), Ok(Some(_))), "{} has two holders", guard.name());
        }
    }

    // The later reader renews first, so the earlier one meets a greater token that is no rival's.
    for guard in uncontested.iter().rev() {
        assert_eq!(renew(guard).is_err(), matches!(survival, Survival::Lost | Survival::Ended), "{guard:?}");
    }
    let is_lost = lets_rival_in || survival == Survival::Ended;
    for guard in contested {
        assert_eq!(renew(&guard).is_err(), is_lost, "{guard:?}");
        assert_eq!(matches!(guard.release(), Err(ReleaseError::NotHeld { .. })), is_lost);
    }
    uncontested.into_iter().for_each(LockGuard::finish);
}

/// Leaves the moment of the next renewal to the test.
fn hold_without_renewal(lock: Lock) -> LockGuard {
    lock.renew_at_most(Duration::from_millis(1)).acquire().unwrap()
}

/// The result of the first renewal that the store decides.
fn renew(guard: &LockGuard) -> Result<(), LostReason> {
    eventually("the store replies", || !matches!(guard.extend(), Err(ExtendError::Failed { .. })));
    if guard.is_valid() {
        return Ok(());
    }

    let reason = guard.wait_lost().unwrap();
    assert!(matches!(reason, LostReason::Superseded | LostReason::Missing), "{reason}");

    // A rival's token is no failure of the nodes.
    if let Some(ExtendError::Failed { nodes, .. }) = guard.renewal_error() {
        assert!(nodes.iter().any(|node| node.vote != NodeVote::Granted), "{nodes:?}");
    }
    Err(reason)
}

pub(super) fn outage_is_reported_and_ends(fixture: &Fixture, name: &str) {
    let Some(survival) = fixture.store.restart else { return };
    let locks = fixture.client();
    let guard = locks.lock(name).acquire().unwrap();

    fixture.servers.kill_all();
    assert_eq!(guard.wait_lost(), Some(LostReason::Expired));
    assert_not_before(guard.valid_until().saturating_sub(Duration::from_millis(1)));
    fixture.assert_not_after(guard.valid_until());

    // Missing replies mean neither "free" nor "held".
    let other = locks.lock(format!("{name}-other"));
    assert!(other.try_acquire().is_err());

    let began = Instant::now();
    fixture.servers.restart().unwrap();
    if survival == Survival::Guarded {
        pass_quarantine(fixture, began);
    }

    let serves_since = Instant::now();
    let next = other.acquire().unwrap();
    fixture.assert_not_after(serves_since + RECONNECT_TIME);
    assert!(!guard.is_valid());
    next.finish();
}

/// Leaves a server down, so it comes last.
pub(super) fn minority_fails_unnoticed(fixture: &Fixture, name: &str) {
    if !fixture.servers.is_quorum() {
        return;
    }
    let guard = fixture.client().lock(name).acquire().unwrap();

    let follower = fixture.servers.follower().unwrap();
    fixture.servers.members()[follower].kill();
    let rival = fixture.client();
    assert!(rival.lock(name).wait_at_most(2 * guard.ttl().get()).acquire().is_err());
    assert!(guard.is_valid(), "{guard:?}");

    let token = finish(guard);
    assert!(finish(hold(&rival, name)) > token);
}
