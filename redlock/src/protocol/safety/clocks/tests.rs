mod limits;

use super::*;

const WINDOW: Duration = Duration::from_secs(30);
const START: u64 = 1_000_000;

struct World {
    clocks: Clocks,
    offsets: [i64; 5],
    now: Instant,
}

impl World {
    fn new() -> Self {
        let quorum = Quorum::majority(5).unwrap();
        let clocks =
            Clocks::new(quorum, WINDOW, Ttl::from_const(Duration::from_secs(10)), DriftFactor::DEFAULT);
        Self { clocks, offsets: [7_000; 5], now: Instant::from_nanos(START * 1_000_000_000) }
    }

    fn read(&mut self, node: usize) {
        let offset = self.offsets[node];
        self.clocks.observe(node, offset - 200, offset + 200, self.now);
    }

    /// Reads all clocks every second.
    fn watch(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now = self.now.saturating_add(Duration::from_secs(1));
            (0..5).for_each(|node| self.read(node));
        }
    }

    fn trusted(&self) -> Vec<usize> {
        (0..5).filter(|&node| self.clocks.trust(node, self.now) == Trust::Trusted).collect()
    }
}

#[test]
fn only_a_known_clock_without_a_move_has_a_steady_offset() {
    let mut world = World::new();
    assert_eq!(world.clocks.steady_offset(0), None);

    world.watch(1);
    assert_eq!(world.clocks.steady_offset(0), Some(6_800));
    assert_eq!(world.clocks.recent_offsets(world.now).collect::<Vec<_>>(), [7_200; 5]);

    world.offsets[0] = 60_000_000;
    world.watch(1);
    assert_eq!(world.clocks.steady_offset(0), None);
}

#[test]
fn new_client_trusts_clocks_near_the_median() {
    let mut world = World::new();
    world.offsets[4] = 60_000_000;
    world.read(0);
    world.read(1);
    assert!(world.trusted().is_empty(), "two of five say nothing");
    (2..5).for_each(|node| world.read(node));
    assert_eq!(world.trusted(), [0, 1, 2, 3]);
    world.watch(29);
    assert_eq!(world.trusted(), [0, 1, 2, 3]);
    world.watch(2);
    assert_eq!(world.trusted(), [0, 1, 2, 3, 4], "watched for longer than anything is held, it counts");
}

#[test]
fn wrong_clock_is_not_its_own_median() {
    let mut world = World::new();
    (2..4).for_each(|node| world.offsets[node] += 60_000_000);
    (0..4).for_each(|node| world.read(node));
    let distance_if_above = |node| world.clocks.distance_if_above(node, world.now, WINDOW);
    assert_eq!(
        [0, 1, 2, 3].map(|node| distance_if_above(node).is_some()),
        [true; 4],
        "no half of them says which is right"
    );
}

#[test]
fn set_clock_is_noticed_then_blamed() {
    for by in [60_000_000, -60_000_000] {
        let mut world = World::new();
        world.watch(100);
        world.offsets[2] += by;
        world.read(2);
        assert_eq!(world.trusted(), [0, 1, 3, 4]);
        assert_eq!(world.clocks.culprit(world.now), ClockFault::Undecided);
        world.now = world.now.saturating_add(Duration::from_millis(1));
        [0, 1, 3].into_iter().for_each(|node| world.read(node));
        let ClockFault::Nodes(nodes) = world.clocks.culprit(world.now) else { panic!() };
        assert_eq!(nodes.len(), 1);
        assert!(nodes[0].0 == 2 && nodes[0].1.by.abs_diff(by) < 1_000, "{nodes:?}");
        world.clocks.forget(2, world.now);
        assert_eq!(world.trusted(), [0, 1, 3, 4], "far from the median until it has been watched again");
        world.watch(31);
        assert_eq!(world.trusted().len(), 5);
    }
}

#[test]
fn moved_quorum_blames_own_clock() {
    let mut world = World::new();
    world.watch(100);
    world.offsets.iter_mut().for_each(|offset| *offset += 5_000_000);
    (0..3).for_each(|node| world.read(node));
    assert_eq!(world.clocks.culprit(world.now), ClockFault::Own);
    world.clocks.forget_all(world.now);
    (0..5).for_each(|node| world.read(node));
    world.watch(29);
    assert!(world.trusted().is_empty());
    world.watch(2);
    assert_eq!(world.trusted().len(), 5);
}

/// Steps all clocks, and reads them.
fn step_all(world: &mut World, micros: i64) {
    world.offsets.iter_mut().for_each(|offset| *offset += micros);
    world.watch(1);
}

#[test]
fn gain_covers_a_step_forward_until_it_is_handled() {
    let mut world = World::new();
    world.watch(1);
    step_all(&mut world, -700_000);
    assert_eq!(world.clocks.gain(), Duration::ZERO);

    // The step counts with the error of two readings, and the allowance of 102 ms.
    step_all(&mut world, 200_000);
    assert_eq!(world.clocks.gain(), Duration::from_micros(200_000 + 102_400));
    assert_eq!(world.clocks.culprit(world.now), ClockFault::Own);

    world.clocks.forget_all(world.now);
    assert_eq!(world.clocks.gain(), Duration::ZERO);
}

#[test]
fn gain_has_no_bound_if_a_move_forward_is_repeated_soon() {
    for (pause, is_slew) in [(0, true), (59, true), (60, false)] {
        let mut world = World::new();
        world.watch(1);
        step_all(&mut world, 200_000);
        world.clocks.forget_all(world.now);

        world.watch(pause);
        step_all(&mut world, 200_000);
        assert_eq!(world.clocks.gain() == Duration::MAX, is_slew, "{pause}");
    }
}

#[test]
fn only_a_slight_setback_is_waited_out() {
    for (steps, wait) in
        [(&[-500_000][..], 1), (&[-1_800_000], 2), (&[-1_900_000], 31), (&[-1_800_000, -1_800_000], 31)]
    {
        let mut world = World::new();
        world.watch(2);
        steps.iter().for_each(|&micros| step_all(&mut world, micros));
        (0..5).for_each(|node| world.clocks.forget(node, world.now));

        world.watch(wait.max(2) - 2);
        assert!(world.trusted().is_empty(), "{steps:?}");
        world.watch(wait.min(2));
        assert_eq!(world.trusted().len(), 5, "{steps:?}");
    }
}

#[test]
fn slight_setback_blames_no_own_clock() {
    let mut world = World::new();
    world.watch(2);
    step_all(&mut world, -500_000);

    assert!(matches!(world.clocks.culprit(world.now), ClockFault::Nodes(moves) if moves.len() == 5));
}

#[test]
fn slight_setback_of_one_clock_does_not_hide_a_jump_of_the_others() {
    let mut world = World::new();
    world.watch(2);
    world.offsets = [-500_000, 60_000_000, 60_000_000, 60_000_000, 60_000_000];
    world.watch(1);

    assert_eq!(world.clocks.culprit(world.now), ClockFault::Own);
}

#[test]
fn setback_earns_no_trust_for_a_clock_that_was_ahead() {
    let mut world = World::new();
    world.offsets[0] += 500_000;
    world.watch(2);
    world.offsets[0] -= 500_000;
    world.watch(1);
    world.clocks.forget(0, world.now);

    world.watch(20);
    assert_eq!(world.trusted(), [1, 2, 3, 4]);
}

#[test]
fn slewing_clock_is_noticed_in_time() {
    let mut world = World::new();
    world.watch(100);
    for seconds in 1.. {
        world.offsets[0] += 80_000;
        world.watch(1);
        if world.trusted().len() < 5 {
            assert!(seconds <= 2);
            break;
        }
    }
}

#[test]
fn allowed_drift_is_trusted() {
    let mut world = World::new();
    for _ in 0..300 {
        world.offsets.iter_mut().for_each(|offset| *offset += 9_000);
        world.watch(1);
        assert_eq!(world.trusted().len(), 5);
    }
}

#[test]
fn honest_clock_is_trusted_after_a_long_pause() {
    let mut world = World::new();
    for day in 0..3 {
        for _ in 0..600 {
            world.offsets[1] += 200;
            world.watch(1);
            assert_eq!(world.trusted().len(), 5, "{day}");
        }
        world.now = world.now.saturating_add(Duration::from_secs(86_400));
        world.offsets[1] += 4_000_000;
        (0..5).for_each(|node| world.read(node));
        assert!(!world.clocks.any_moved());
        assert_eq!(world.trusted(), [0, 2, 3, 4], "far from the median and not watched");
        world.watch(31);
        assert_eq!(world.trusted().len(), 5);
    }
}

#[test]
fn single_node_is_its_own_median() {
    let ttl = Ttl::from_const(Duration::from_secs(10));
    let mut clocks = Clocks::new(Quorum::majority(1).unwrap(), WINDOW, ttl, DriftFactor::DEFAULT);
    let now = Instant::from_nanos(START);
    assert_eq!(clocks.trust(0, now), Trust::Unwatched(None));
    clocks.observe(0, 5, 10, now);
    assert_eq!(clocks.trust(0, now), Trust::Trusted);
}

/// Whether a prompt clock that is `ahead` is trusted, after readings of all others with these
/// bounds.
fn is_trusted_beside(ahead: i64, readings: &[(i64, i64)]) -> bool {
    let mut world = World::new();
    for &(least, most) in readings {
        (1..5).for_each(|node| world.clocks.observe(node, least, most, world.now));
    }
    world.offsets[0] = ahead;
    world.read(0);
    world.trusted().contains(&0)
}

#[test]
fn late_replies_do_not_blame_a_prompt_clock() {
    assert!(is_trusted_beside(0, &[(-200_000, 200)]));
    assert!(!is_trusted_beside(60_000, &[(-200_000, 200)]));
}

#[test]
fn one_slow_reading_hides_no_step() {
    assert!(!is_trusted_beside(300_000, &[(-200, 200), (-900_000, 900_000)]));
}

/// Our clock gains 0.45 % for 20 s. The latest replies of the other nodes are late.
#[test]
fn own_drift_and_late_replies_do_not_blame_a_prompt_clock() {
    for (error, is_trusted) in [(0, true), (-60_000, false)] {
        let mut world = World::new();
        for second in 0..20 {
            world.offsets = [-4_500 * second; 5];
            world.offsets[0] += error;
            world.watch(1);
        }
        for node in 1..5 {
            world.clocks.observe(node, world.offsets[node] - 200, world.offsets[node] + 200_000, world.now);
        }
        assert_eq!(world.trusted().contains(&0), is_trusted, "{error}");
    }
}

#[test]
fn old_readings_of_others_excuse_no_step_of_a_new_clock() {
    let mut world = World::new();
    (1..5).for_each(|node| world.read(node));
    world.now = world.now.saturating_add(Duration::from_secs(25));
    world.offsets[0] += 110_000;
    world.read(0);
    assert_eq!(world.trusted(), [1, 2, 3, 4]);
}
