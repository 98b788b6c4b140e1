//! Replies that reach another request than their own.

use futures::executor::block_on;
use redlock_testkit::network::Treatment;
use redlock_testkit::support::LIMIT;

use super::{Finding, Fixture, Result, Scenario, check_no_overlap, scenario};

pub(super) const SCENARIOS: &[Scenario] = &[scenario("repeated-reply", repeated_reply)
    .about("the grant of a free lock arrives twice, and its copy counts as the grant of a held one")
    .source("Redis issue 15640 (an omitted reply to AUTH shifts all later ones)")
    .nodes(1)
    .patient()
    .kills(&["reply_id"])
    .not_in_containers()];

fn repeated_reply(fixture: &Fixture) -> Result {
    let guard = fixture.acquire(&fixture.client(0)?)?;

    // A probe of the node may get the copy instead.
    for trial in 0..5 {
        let locks = fixture.client(1)?;
        let free = format!("free-{trial}");

        let name = free.clone();
        let repeat = fixture.proxy(1, 0).falsify(move |request| match request.get(3) {
            Some(key) if key.ends_with(&name) => Treatment::Repeat,
            _ => Treatment::Pass,
        });
        repeat.may_miss("the wait below reports a miss as an error, not as a panic");

        let _free = block_on(locks.lock(free).wait_at_most(LIMIT).acquire())?;
        if let Some(rival) = fixture.try_acquire(&locks) {
            return check_no_overlap(&guard, &rival);
        }
        fixture.eventually("the reply is repeated", || Ok(repeat.has_fired()))?;
    }
    Ok(Finding::Good)
}
