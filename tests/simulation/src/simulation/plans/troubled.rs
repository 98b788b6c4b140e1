//! Worlds in which troubles come at random.

use std::time::Duration;

use super::{Dice, Plan, quiet, troubles};
use crate::simulation::setting::{Network, Profile, Setting};
use crate::simulation::troubles::Trouble;

/// Locks of a minute, so that what is left behind shows.
pub(super) const LEFTOVERS: Plan = Plan { name: "leftovers", setting: leftovers, course: troubles };

fn leftovers(dice: &Dice<'_>) -> Setting {
    let base = Profile { wait: 10..1_500, hold: (300, 1_500), ..Profile::new(60_000..60_001) };
    let clients = dice.differing(4, &base);
    let mut setting = quiet(dice, dice.one_of(&[1, 3, 4, 5, 5]), Duration::from_secs(60), clients);
    setting.nodes_keep = true;
    // Backoffs, timeouts and requests that hung: until all of it is settled.
    setting.recovery = Duration::from_secs(20);
    setting.troubles = vec![
        (1, Trouble::Pause),
        (1, Trouble::Hang),
        (3, Trouble::Break),
        (1, Trouble::Partition),
        (1, Trouble::Outage),
        (2, Trouble::Mend),
    ];
    setting
}

/// Nodes lose their memory, any number of them.
pub(super) const MEMORIES: Plan = Plan { name: "memories", setting: memories, course: troubles };

fn memories(dice: &Dice<'_>) -> Setting {
    // Shorter than many pauses.
    let clients = dice.differing(4, &Profile::new(100..800));
    let mut setting = quiet(dice, dice.one_of(&[1, 3, 5, 5]), Duration::from_secs(1), clients);
    setting.init = dice.below(3) > 0;
    setting.may_crash = true;
    setting.troubles = vec![
        (1, Trouble::Pause),
        (1, Trouble::Hang),
        (1, Trouble::Break),
        (1, Trouble::Partition),
        (2, Trouble::Mend),
        (3, Trouble::Forget),
    ];
    setting
}

/// Clocks of nodes are set and slew, machines of clients stand still; now and then a node loses its memory.
pub(super) const CLOCKS: Plan = Plan { name: "clocks", setting: clocks, course: troubles };

fn clocks(dice: &Dice<'_>) -> Setting {
    // All alike: a client that sets more aside for drift than another would trust clocks too long for that one's locks.
    let clients = dice.alike(4, &Profile::new(500..1_000));
    let mut setting = quiet(dice, 5, Duration::from_secs(1), clients);
    setting.init = dice.below(3) > 0;
    setting.may_crash = true;
    setting.troubles = vec![
        (3, Trouble::Pause),
        (3, Trouble::Hang),
        (5, Trouble::Mend),
        (4, Trouble::Break),
        (3, Trouble::ForgetOne),
        (3, Trouble::StandStill),
        (2, Trouble::SetAhead),
        (1, Trouble::SetBack),
        (1, Trouble::Slew),
        (1, Trouble::SetMost),
    ];
    setting
}

/// Short locks on nodes that keep what they have, over a network that fails in every way; clients stop and die.
pub(super) const NETWORK: Plan = Plan { name: "network", setting: network, course: troubles };

fn network(dice: &Dice<'_>) -> Setting {
    let clients = dice.differing(4, &Profile::new(60..1_000));
    let mut setting = quiet(dice, dice.one_of(&[1, 2, 3, 4, 5]), Duration::from_secs(2), clients);
    setting.nodes_keep = true;
    setting.may_crash = true;
    setting.troubles = vec![
        (3, Trouble::Pause),
        (3, Trouble::PauseRenewing),
        (1, Trouble::Hang),
        (3, Trouble::Break),
        (2, Trouble::Partition),
        (1, Trouble::Outage),
        (3, Trouble::Mend),
    ];
    setting
}

/// Clocks of clients and nodes that run as differently as is allowed, and locks that are long beside every delay: whoever waits
/// acquires at the very end.
pub(super) const RATES: Plan = Plan { name: "rates", setting: rates, course: troubles };

/// Two such clocks differ by a little less than the drift factor.
const LIMIT: i32 = 4_900;

fn rates(dice: &Dice<'_>) -> Setting {
    let base = Profile {
        usual_ttl: Duration::from_secs(5),
        // Nobody renews, so that locks run out.
        renew_limit: Some(Duration::from_millis(1)),
        wait: 20_000..60_000,
        hold: (14_000, 14_000),
        rounds: 2,
        ..Profile::new(4_000..12_000)
    };
    let mut clients = dice.alike(3, &base);
    clients.iter_mut().for_each(|client| client.rate_ppm = dice.one_of(&[-LIMIT, -LIMIT, LIMIT, 0]));
    let nodes = dice.one_of(&[1, 3, 5]);
    let mut setting = quiet(dice, nodes, Duration::from_secs(12), clients);
    setting.node_rates = (0..nodes).map(|_| dice.one_of(&[LIMIT, LIMIT, -LIMIT, 0])).collect();
    setting.nodes_keep = true;
    setting.late = 0;
    setting.names = 1;
    setting.network = Network::Forgetful;
    setting.steps = 10;
    setting.recovery = Duration::from_secs(60);
    setting
}

/// Several tasks of each client want the same few names, so that leases go from hand to hand; nodes keep what they have.
pub(super) const LINES: Plan = Plan { name: "lines", setting: lines, course: troubles };

fn lines(dice: &Dice<'_>) -> Setting {
    // Short locks that end between two holders, or long ones, so that what is left behind shows.
    let (ttl, longest) = dice.one_of(&[(60, 1_000), (60, 1_000), (60_000, 60_001)]);
    let base = Profile { wait: 100..4_000, hold: (10, 300), rounds: 10, ..Profile::new(ttl..longest) };
    let mut clients = dice.differing(3, &base);
    for (client, tasks) in clients.iter_mut().zip([5, 3, 1]) {
        client.tasks = tasks;
        client.retries = None;
        client.handoff = dice.one_of(&[0, 1, 3, 64, 256]);
    }
    let mut setting =
        quiet(dice, dice.one_of(&[1, 3, 3, 5]), Duration::from_millis(longest.max(2_000)), clients);
    setting.network = dice.one_of(&[Network::Slow, Network::Forgetful, Network::Bad]);
    setting.nodes_keep = true;
    setting.recovery = Duration::from_secs(20);
    setting.troubles = vec![
        (3, Trouble::Pause),
        (3, Trouble::PauseRenewing),
        (1, Trouble::Hang),
        (2, Trouble::Break),
        (1, Trouble::Partition),
        (1, Trouble::Outage),
        (4, Trouble::Mend),
        (1, Trouble::ShutDown),
    ];
    setting
}

/// Several tasks of each client want permits of one semaphore: each slot is a lock of its own.
pub(super) const PERMITS: Plan = Plan { name: "permits", setting: permits, course: troubles };

fn permits(dice: &Dice<'_>) -> Setting {
    let base = Profile { wait: 100..4_000, hold: (50, 600), rounds: 8, ..Profile::new(60..1_000) };
    let mut clients = dice.differing(3, &base);
    for (client, tasks) in clients.iter_mut().zip([4, 2, 1]) {
        client.tasks = tasks;
        client.handoff = dice.one_of(&[0, 3, 64]);
    }
    let mut setting = quiet(dice, dice.one_of(&[1, 3, 5]), Duration::from_secs(1), clients);
    setting.has_permits = true;
    setting.names = dice.one_of(&[1, 2, 3]);
    setting.network = dice.one_of(&[Network::Slow, Network::Forgetful, Network::Bad]);
    setting.may_crash = true;
    setting.recovery = Duration::from_secs(20);
    setting.troubles = vec![
        (2, Trouble::Pause),
        (1, Trouble::Hang),
        (2, Trouble::Break),
        (1, Trouble::Partition),
        (3, Trouble::Mend),
        (1, Trouble::ForgetOne),
    ];
    setting
}

/// Locks that nobody else may get for a while, however early they are let go. Nodes lose their memory one by one.
pub(super) const PERIODS: Plan = Plan { name: "periods", setting: periods, course: troubles };

fn periods(dice: &Dice<'_>) -> Setting {
    let base = Profile { wait: 100..3_000, hold: (50, 1_500), rounds: 5, ..Profile::new(100..800) };
    let clients = dice.differing(3, &base);
    let mut setting = quiet(dice, dice.one_of(&[1, 3, 5]), Duration::from_secs(1), clients);
    setting.least = Duration::from_millis(dice.one_of(&[500, 1_000]));
    setting.may_crash = true;
    setting.recovery = Duration::from_secs(30);
    setting.troubles = vec![
        (2, Trouble::Pause),
        (1, Trouble::Hang),
        (2, Trouble::Break),
        (1, Trouble::Partition),
        (3, Trouble::Mend),
        (2, Trouble::ForgetOne),
    ];
    setting
}
