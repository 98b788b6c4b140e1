//! Markers, rosters, period records and signatures change only as their writers expect.

use crate::fixture::*;

rules!(
    marker_changes_by_compare_and_set,
    quarantine_starts_at_the_servers_time,
    quarantine_does_not_end_early,
    roster_changes_by_compare_and_set,
    full_server_accepts_markers_and_rosters,
    only_a_greater_version_replaces_a_period_record,
    any_version_replaces_a_period_record_without_the_safeguard,
    record_that_is_not_written_is_not_confirmed,
    signature_stays_only_in_the_aof,
);

const ROSTER: &str = "roster";
const PERIOD: &str = "period";

/// `times` has the start, the end and the length of the quarantine.
fn mark(redis: &mut Redis, expected: &str, times: [&str; 3], not_before: Option<i64>) -> Outcome {
    let [born, till, lasts] = times;
    let not_before = not_before.map(|time| time.to_string()).unwrap_or_default();

    let texts = [expected, "head", born, till, lasts, "floor", "tail", &not_before];
    let reply = redis.call_numbered("mark.lua", &[MARKER, "unused"], &texts);
    redis.outcome_of(&reply)
}

fn marker_changes_by_compare_and_set(redis: &mut Redis) {
    redis.set(MARKER, "old", FOREVER);
    for expected in ["", "another"] {
        assert_eq!(mark(redis, expected, ["1", "2", "0"], None), Unmarked);
        redis.assert_key(MARKER, "old", FOREVER);
    }

    assert_eq!(mark(redis, "old", ["1", "2", "0"], None), Done);
    redis.assert_key(MARKER, "head 1 2 floor tail", FOREVER);

    redis.delete(MARKER);
    assert_eq!(mark(redis, "old", ["1", "2", "0"], None), Unmarked);
}

fn quarantine_starts_at_the_servers_time(redis: &mut Redis) {
    redis.delete(MARKER);
    assert_eq!(mark(redis, "", ["", "", "500"], None), Done);
    redis.assert_key(MARKER, format!("head {NOW} {} floor tail", NOW + 500), FOREVER);
}

fn quarantine_does_not_end_early(redis: &mut Redis) {
    redis.set(MARKER, "old", FOREVER);
    assert_eq!(mark(redis, "old", ["1", "2", "0"], Some(NOW + 1)), TooEarly);
    assert_eq!(mark(redis, "old", ["1", "2", "0"], Some(NOW)), Done);
}

/// Returns the roster in the reply.
fn swap_roster(redis: &mut Redis, expected: &str, new: &str) -> String {
    redis.call("roster.lua", &[ROSTER, "unused"], &[expected, new]).text().unwrap().to_owned()
}

fn roster_changes_by_compare_and_set(redis: &mut Redis) {
    for (expected, new, stored) in [("", "one", "one"), ("", "two", "one"), ("one", "two", "two")] {
        assert_eq!(swap_roster(redis, expected, new), stored);
        redis.assert_key(ROSTER, stored, FOREVER);
    }

    redis.set_wrong_type(ROSTER);
    assert_eq!(swap_roster(redis, "two", "three"), "");
    assert_eq!(swap_roster(redis, "", "three"), "three");
}

fn full_server_accepts_markers_and_rosters(redis: &mut Redis) {
    redis.delete(MARKER);
    redis.conditions.is_out_of_memory = true;

    assert_eq!(mark(redis, "", ["1", "2", "0"], None), Done);
    assert_eq!(swap_roster(redis, "", "one"), "one");
}

/// Returns the record in the reply. `texts` has the new record, its retention and the length of its
/// version.
fn period(redis: &mut Redis, texts: &[&str]) -> Option<String> {
    let reply = redis.call_numbered("period.lua", &[PERIOD], texts);
    assert!(matches!(reply, Reply::Array(_)), "{reply:?}");
    reply.texts().pop()
}

fn only_a_greater_version_replaces_a_period_record(redis: &mut Redis) {
    assert_eq!(period(redis, &[]), None);

    for (record, stored) in [("v2 a", "v2 a"), ("v1 b", "v2 a"), ("v2 c", "v2 a"), ("v3 a", "v3 a")] {
        assert_eq!(period(redis, &[record, "500", "2"]).unwrap(), stored);
        assert_eq!(period(redis, &[]).unwrap(), stored);
        redis.assert_key(PERIOD, stored, 500);
    }
}

fn any_version_replaces_a_period_record_without_the_safeguard(redis: &mut Redis) {
    redis.set(PERIOD, "v2", 500);
    assert_eq!(period(redis, &["v1", "500"]).unwrap(), "v1");
}

fn record_that_is_not_written_is_not_confirmed(redis: &mut Redis) {
    redis.delete(MARKER);
    for write in ["SET #redlock:marker", "SET roster", "SET period"] {
        redis.conditions.substitutes.insert(write, FAILING_COMMAND);
    }

    assert_eq!(mark(redis, "", ["1", "2", "0"], None), Failed);
    assert!(matches!(redis.call("roster.lua", &[ROSTER, "unused"], &["", "one"]), Reply::Error(_)));
    assert!(matches!(redis.call_numbered("period.lua", &[PERIOD], &["v1", "500", "2"]), Reply::Error(_)));
}

fn signature_stays_only_in_the_aof(redis: &mut Redis) {
    // A full server must sign too.
    redis.conditions.is_out_of_memory = true;
    assert_eq!(redis.call("sign.lua", &["companion", "signature"], &["process"]), Reply::Nil);

    let only_in_aof: Vec<_> =
        redis.commands.iter().filter_map(|command| command.strip_prefix("aof: ")).collect();
    assert_eq!(only_in_aof, ["SET companion process", &format!("SET signature process {NOW}")]);
    assert_eq!(redis.count("memory: DEL"), 1);
    assert_eq!([redis.get("companion"), redis.get("signature")], [None, None]);
}
