//! A long run of a batch shares a few commands, and still does what the single scripts would.

use rand::prelude::*;

use super::batches::{assert_same_as_alone, row};
use crate::fixture::*;

rules!(
    free_rows_share_their_commands,
    used_names_are_granted_in_bulk,
    only_free_rows_are_granted_in_bulk,
    repeated_name_is_granted_once,
    row_respects_a_queue_that_an_earlier_row_joins,
    key_of_another_type_is_not_overwritten,
    short_run_uses_single_commands,
    bulk_write_needs_the_clients_consent,
    bulk_write_needs_the_guards,
    bulk_write_needs_each_permission,
    bulk_write_replaces_the_marker,
    failed_bulk_write_falls_back_to_single_commands,
    full_server_grants_nothing_in_bulk,
    releases_share_one_read_if_the_user_may,
    random_batches_equal_single_scripts,
);

/// The shortest run that shares its commands.
const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

fn rows() -> [Request; 8] {
    NAMES.map(row)
}

fn rows_with_tickets() -> [Request; 8] {
    rows().map(|row| row.ticket(&writer_ticket(5)))
}

/// The names that the last batch has granted in bulk.
fn granted_in_bulk(redis: &Redis) -> Vec<&str> {
    let is_grant =
        |command: &&String| command.starts_with("MSETEX") && command.ends_with(&format!("PX {TTL}"));

    let mut names = Vec::new();
    for command in redis.commands.iter().filter(is_grant) {
        let words: Vec<_> = command.split(' ').collect();
        names.extend(words[2..words.len() - 2].iter().step_by(2));
    }
    names
}

fn free_rows_share_their_commands(redis: &mut Redis) {
    for (rows, columns) in [(rows(), 2), (rows_with_tickets(), 3)] {
        // The keys of the neighbours exist, and must not be taken for those of the run.
        let requests = [&[extend(BOB)][..], &rows, &[extend(BOB)]].concat();
        assert_same_as_alone(redis, &requests, |redis| redis.set(LOCK, BOB, TTL));
        assert_eq!(granted_in_bulk(redis), NAMES);
        assert_eq!(["EXISTS", "MGET", "SET"].map(|command| redis.count(command)), [columns, 0, 0]);
    }
}

fn used_names_are_granted_in_bulk(redis: &mut Redis) {
    for rows in [rows(), rows_with_tickets()] {
        assert_same_as_alone(redis, &rows, |redis| {
            redis.set("a:counter", NOW - 1, 500);
            redis.set("h:counter", format!("{} earlier owner", NOW - 1), FOREVER);
        });
        assert_eq!(granted_in_bulk(redis), NAMES);
    }
}

fn only_free_rows_are_granted_in_bulk(redis: &mut Redis) {
    let obstacles = [
        ("", BOB.to_owned()),
        ("", ALICE.to_owned()),
        (":counter", NOW.to_string()),
        (":counter", "no number".to_owned()),
        (":counter", "1.5".to_owned()),
        (":queue", waiting(&writer_ticket(1), 500)),
    ];

    for (suffix, value) in obstacles {
        for name in ["a", "c", "h"] {
            let key = format!("{name}{suffix}");
            assert_same_as_alone(redis, &rows_with_tickets(), |redis| redis.set(&key, &value, 500));
            assert_eq!(
                granted_in_bulk(redis),
                Vec::from_iter(NAMES.into_iter().filter(|other| *other != name))
            );
        }
    }

    assert_same_as_alone(redis, &rows(), |redis| {
        ["b", "c"].into_iter().for_each(|name| redis.set(name, BOB, 500))
    });
    assert_eq!(granted_in_bulk(redis), ["a", "d", "e", "f", "g", "h"]);

    assert_same_as_alone(redis, &rows(), |redis| {
        NAMES.into_iter().for_each(|name| redis.set(name, BOB, 500))
    });
    assert_eq!(redis.count("MSETEX"), 0);
}

fn repeated_name_is_granted_once(redis: &mut Redis) {
    let mut requests = rows().to_vec();
    requests.insert(2, acquire(BOB).name("a").token(NOW + 1));

    assert_same_as_alone(redis, &requests, |_| ());
    assert_eq!(granted_in_bulk(redis), NAMES);
    redis.assert_key("a", ALICE, TTL);
}

/// The permits of a semaphore have their own keys, and one queue.
fn row_respects_a_queue_that_an_earlier_row_joins(redis: &mut Redis) {
    let permit = |rank: usize| row(NAMES[rank]).ticket(&writer_ticket(rank)).queue_of(LOCK);
    let requests: Vec<_> = (0..NAMES.len()).map(permit).collect();

    assert_same_as_alone(redis, &requests, |redis| redis.set("c", BOB, 500));
    assert_eq!(granted_in_bulk(redis), ["a", "b"]);
}

fn key_of_another_type_is_not_overwritten(redis: &mut Redis) {
    for key in ["a", "b:counter", "h:queue"] {
        assert_same_as_alone(redis, &rows_with_tickets(), |redis| redis.set_wrong_type(key));
    }
}

fn short_run_uses_single_commands(redis: &mut Redis) {
    let requests = [&rows()[1..], &releases()[1..]].concat();

    assert_eq!(redis.reply_to_batch(&requests), all_done(14));
    assert_eq!(["EXISTS", "MGET", "MSETEX"].map(|command| redis.count(command)), [0; 3]);
}

#[track_caller]
fn assert_granted_singly(redis: &mut Redis) {
    assert_eq!(redis.reply_to_batch(&rows()), all_done(8));
    assert_eq!(["EXISTS", "MSETEX", "SET"].map(|command| redis.count(command)), [0, 0, 16]);
}

fn bulk_write_needs_the_clients_consent(redis: &mut Redis) {
    redis.conditions.forbids_bulk_writes = true;
    assert_granted_singly(redis);
}

fn bulk_write_needs_the_guards(redis: &mut Redis) {
    assert_same_as_alone(redis, &rows(), |redis| redis.delete(MARKER));
    assert_same_as_alone(redis, &rows(), |redis| redis.reset_to(Guard::Quarantined));
    assert_same_as_alone(redis, &rows().map(|row| row.deadline(NOW - 1)), |_| ());
}

fn bulk_write_needs_each_permission(redis: &mut Redis) {
    for command in ["MSETEX", "EXISTS", "MGET", "SET", "DEL"] {
        redis.reset();
        redis.conditions.denied_command = command;
        assert_granted_singly(redis);

        redis.reset();
        redis.conditions.unknown_command = command;
        assert_granted_singly(redis);
    }
}

/// A replay that drops MSETEX is then left without a marker.
fn bulk_write_replaces_the_marker(redis: &mut Redis) {
    let marker = redis.get(MARKER).unwrap();
    assert_eq!(redis.reply_to_batch(&rows()), all_done(8));

    let replacement = [format!("DEL {MARKER}"), format!("MSETEX 1 {MARKER} {marker}")];
    assert!(redis.commands.windows(2).any(|pair| pair == replacement));
    redis.assert_key(MARKER, marker, FOREVER);
}

fn failed_bulk_write_falls_back_to_single_commands(redis: &mut Redis) {
    for command in ["EXISTS a", "MSETEX 8"] {
        assert_same_as_alone(redis, &rows(), |redis| {
            redis.conditions.substitutes.insert(command, FAILING_COMMAND);
        });
    }
}

fn full_server_grants_nothing_in_bulk(redis: &mut Redis) {
    assert_same_as_alone(redis, &rows(), |redis| redis.conditions.is_out_of_memory = true);
    assert_eq!(redis.get("a"), None);
}

fn releases() -> [Request; 8] {
    NAMES.map(|name| release(ALICE).name(name))
}

fn releases_share_one_read_if_the_user_may(redis: &mut Redis) {
    for (denied, reads) in [("", [1, 0, 0]), ("MGET", [0, 1, 1])] {
        assert_same_as_alone(redis, &releases(), |redis| {
            redis.conditions.denied_command = denied;
            redis.send_batch(&rows());
        });
        assert_eq!(["MGET", "GET a", "GET h"].map(|command| redis.count(command)), reads);
        assert_eq!(redis.count("DEL"), 1);
    }
}

fn random_batches_equal_single_scripts(redis: &mut Redis) {
    const SEEDS: u64 = 60;
    let mut bulk_grants = 0;
    let mut bulk_releases = 0;

    for seed in 0..SEEDS {
        let requests = Draw::new(seed).requests();
        assert_same_as_alone(redis, &requests, |redis| Draw::new(seed + SEEDS).store_keys(redis));

        bulk_grants += u64::from(!granted_in_bulk(redis).is_empty());
        bulk_releases += u64::from(redis.commands.iter().any(|command| is_release_of_many(command)));
    }

    assert!(bulk_grants > SEEDS / 2 && bulk_releases > SEEDS / 10, "{bulk_grants}, {bulk_releases}");
}

fn is_release_of_many(command: &str) -> bool {
    command.starts_with("DEL") && command.split(' ').count() > NAMES.len()
}

/// Draws values. Most are the usual ones, so that most batches reach the bulk commands.
struct Draw {
    random: StdRng,
    /// How rare an unusual owner, name or holder is.
    odds: u32,
}

impl Draw {
    const NAMES: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];

    fn new(seed: u64) -> Self {
        Self { random: StdRng::seed_from_u64(seed), odds: if seed.is_multiple_of(2) { 8 } else { 200 } }
    }

    /// Returns one of `others` once in `odds` calls.
    fn usually<T: Clone>(&mut self, odds: u32, usual: T, others: &[T]) -> T {
        if self.random.random_ratio(1, odds) {
            others.choose(&mut self.random).unwrap().clone()
        } else {
            usual
        }
    }

    fn store_keys(&mut self, redis: &mut Redis) {
        let counters = [
            format!("{} x", NOW - 1),
            NOW.to_string(),
            (NOW + 9).to_string(),
            "7".into(),
            self.usually(self.odds, "8".into(), &["x".into()]),
        ];
        let queues = [waiting(&writer_ticket(1), 500), waiting(&writer_ticket(1), -1), "x".into()];
        let holders = [ALICE.to_owned(), BOB.to_owned(), readers(&[(CAROL, 500)])];

        for name in Self::NAMES {
            for (suffix, odds, values) in
                [("", self.odds, &holders[..]), (":counter", 3, &counters), (":queue", self.odds, &queues)]
            {
                let key = format!("{name}{suffix}");
                if self.random.random_ratio(1, 200) {
                    redis.set_wrong_type(&key);
                } else if self.random.random_ratio(1, odds) {
                    redis.set(&key, values.choose(&mut self.random).unwrap(), 500);
                }
            }
        }
    }

    /// Acquires, releases, and acquires again.
    fn requests(&mut self) -> Vec<Request> {
        let has_tickets = self.random.random();

        // There are enough names for a bulk command, or just too few.
        let names = &Self::NAMES[..self.random.random_range(NAMES.len() - 1..=Self::NAMES.len())];
        [self.rows(names, has_tickets), self.releases(names), self.rows(names, has_tickets)].concat()
    }

    /// The client never repeats a release within a run.
    fn releases(&mut self, names: &[&'static str]) -> Vec<Request> {
        names.iter().map(|name| release(self.owner()).name(name)).collect()
    }

    fn owner(&mut self) -> &'static str {
        self.usually(self.odds, ALICE, &[BOB])
    }

    fn rows(&mut self, names: &[&'static str], has_tickets: bool) -> Vec<Request> {
        names.iter().map(|name| self.row(name, has_tickets)).collect()
    }

    fn row(&mut self, name: &'static str, has_ticket: bool) -> Request {
        let name = self.usually(self.odds, name, &Self::NAMES);
        let token = NOW + self.random.random_range(0..3);
        let row = acquire(self.owner()).name(name).token(token).deadline(self.usually(200, NOW, &[NOW - 1]));
        let row = self.usually(2, row.clone(), &[row.description("about")]);
        if !has_ticket {
            return row;
        }

        let row = row.ticket(&writer_ticket(self.random.random_range(0..9)));
        self.usually(self.odds, row.clone(), &[row.queue_of("a")])
    }
}
