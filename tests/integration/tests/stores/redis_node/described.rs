//! The holder's description, which is stored with the counter.

use redlock::FencingToken;
use redlock::node::{Description, Fence, Raise};
use redlock_testkit::asking::{RETENTION, acquisition, counter, extension, raise};

use super::*;

const COUNTER: &str = "#redlock:aux:{redlock:a}";

fn said(text: &str) -> Option<Description> {
    Some(Description::new(text))
}

fn acquire(node: &Arc<RedisNode>, number: u8, hint: u64, description: Option<Description>) -> u64 {
    let mut request = acquisition("a", number, 60_000);
    (request.fence, request.description) = (Some(Fence::new(hint, 1, RETENTION)), description);
    counter(block_on(Arc::clone(node).acquire(request)))
}

fn extend(node: &Arc<RedisNode>, number: u8, to: u64, description: Option<Description>) -> u64 {
    let mut request = extension("a", number, 60_000);
    (request.fence, request.description) = (Some(Raise::new(to, RETENTION)), description);
    counter(block_on(Arc::clone(node).extend(request)))
}

fn shown(node: &Arc<RedisNode>) -> Option<String> {
    look(node, "a").description.map(|description| description.as_str().to_owned())
}

#[test]
fn description_does_not_affect_the_counter() {
    let (server, node) = server();
    let stored = || say(&server, &["GET", COUNTER]);
    let store = |text: &str| drop(server.command(&["SET", COUNTER, text]).unwrap());
    // A stored counter that is ahead of every hint, with or without a description.
    let ahead = acquire(&node, 9, u64::MAX, None) + 3_600_000_000;
    release(&node, "a", 9).unwrap();

    for earlier in
        [ahead.to_string(), format!("{ahead} 01010101 somebody who was there"), format!("{ahead} ")]
    {
        store(&earlier);
        assert_eq!(acquire(&node, 1, 0, said("one")), ahead + 1, "{earlier:?}");
        assert_eq!(stored(), format!("{} 01010101 one", ahead + 1));
        assert_eq!(counter(raise(&node, "a", 1, ahead + 5)), ahead + 5);
        assert_eq!(stored(), format!("{} 01010101 one", ahead + 5));
        release(&node, "a", 1).unwrap();
        assert_eq!(acquire(&node, 2, 0, None), ahead + 6, "nothing is said, and a number is stored");
        assert_eq!(stored(), (ahead + 6).to_string());
        release(&node, "a", 2).unwrap();
    }

    // Counters with fewer digits than any timestamp, followed by other text.
    for odd in ["7 01010101 short", "12345678901234 5 x", "9007199254740 "] {
        store(odd);
        assert!(acquire(&node, 1, 0, said("one")) > ahead - 4_000_000_000, "{odd:?}");
        release(&node, "a", 1).unwrap();
    }

    store(&format!("{} x", FencingToken::MAX - 1));
    assert_eq!(acquire(&node, 1, 0, said("the last")), FencingToken::MAX);
    assert_eq!(stored(), format!("{} 01010101 the last", FencingToken::MAX));
    assert_eq!(say(&server, &["GET", "redlock:a"]), "01".repeat(20), "for other clients nothing is new");
    assert_eq!(server.keys().unwrap(), [COUNTER, "redlock:a"]);
}

#[test]
fn foreign_description_is_ignored_or_sanitised() {
    let (server, node) = server();
    acquire(&node, 1, u64::MAX, said("the first"));
    release(&node, "a", 1).unwrap();
    // A foreign client writes the main key alone: a token, more than that, or nothing at all.
    for odd in ["0b7dc2ff", "", "x", &"y".repeat(100_000)] {
        server.command(&["SET", "redlock:a", odd]).unwrap();
        assert!(look(&node, "a").held && shown(&node).is_none());
    }
    server.command(&["DEL", "redlock:a"]).unwrap();
    let counter = acquire(&node, 1, u64::MAX, None);
    let long = format!("{counter} 01010101 \u{1b}[2J\u{202e}{}", "z".repeat(100_000));
    server.command(&["SET", COUNTER, &long]).unwrap();
    let description = look(&node, "a").description.unwrap();
    assert!(description.as_bytes().len() <= Description::MAX_BYTES);
    assert!(description.to_string().starts_with("\\u{1b}[2J\\u{202e}zzz"), "{description}");
    assert!(extend(&node, 1, counter + 1, said("mine")) > counter);
    assert_eq!(shown(&node).as_deref(), Some("mine"));
}

#[test]
fn description_costs_no_extra_command() {
    let (server, node) = server();
    let commands = |description: Option<&str>| {
        server.command(&["CONFIG", "RESETSTAT"]).unwrap();
        for number in 1..=3 {
            acquire(&node, number, 1, description.map(Description::new));
            extend(&node, number, 1, description.map(Description::new));
            release(&node, "a", number).unwrap();
        }

        let stats = say(&server, &["INFO", "commandstats"]);
        let [scripts, time, others @ ..] = ["evalsha", "time", "get", "set", "del", "pttl"].map(|command| {
            let of = format!("cmdstat_{command}:calls=");
            let calls = stats.lines().find_map(|line| line.strip_prefix(&of)?.split(',').next());
            calls.map_or(0, |calls| calls.parse::<i32>().unwrap())
        });
        // The client also sends TIME and its echo to test the connection.
        (scripts - time, others)
    };

    // The first acquisition creates the counter.
    commands(None);
    assert_eq!(commands(Some("web-3 812 1700000000000 nightly run")), commands(None));
}
