//! Clocks that jump, stand still, or run at different rates.

use std::time::Duration;

use super::{Dice, Plan, quiet, troubles};
use crate::simulation::faults::Trouble;
use crate::simulation::setting::{Network, Profile, Setting};

/// Node clocks are stepped and slewed, and client machines are suspended. Sometimes a node loses
/// its data.
pub(super) const JUMPS: Plan = Plan { name: "clocks", setting: clocks, course: troubles };

fn clocks(dice: &Dice<'_>) -> Setting {
    // All clients are alike. One with a larger drift allowance would trust clocks for too long to
    // protect the others' locks.
    let clients = dice.alike(4, &Profile::new(500..1_000));
    let mut setting = quiet(dice, 5, Duration::from_secs(1), clients);
    setting.init = dice.below(3) > 0;
    setting.troubles = vec![
        (1, Trouble::Crash),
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
    setting.troubles.retain(|(_, trouble)| *trouble == Trouble::Mend || dice.below(4) > 0);
    setting
}

/// Clock rates differ as much as allowed, and TTLs far exceed all delays. So waiters acquire right
/// at the expiry.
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
    // Waits are long, and polling through them costs time.
    setting.tells = dice.below(8) > 0;
    setting.names = 1;
    setting.network = Network::Forgetful;
    setting.steps = 10;
    setting.recovery = Duration::from_secs(60);
    setting
}
