//! The manual describes every key of the JSON that the command prints, and no other.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::support::{Finished, client, finish, fleet, on, redlock};

fn described(subcommand: &str) -> BTreeSet<String> {
    let page = finish(redlock(["man", subcommand])).stdout;
    let (_, section) = page.split_once(".SH JSON\n").unwrap();
    let section = section.split("\n.SH ").next().unwrap();
    let keys = section.lines().filter_map(|line| line.strip_prefix("\\fB")?.strip_suffix("\\fR"));
    keys.map(str::to_owned).collect()
}

fn collect(value: &Value, path: &str, keys: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            let dot = if path.is_empty() { "" } else { "." };
            fields.iter().for_each(|(name, value)| collect(value, &format!("{path}{dot}{name}"), keys));
        }
        Value::Array(values) if values.iter().any(Value::is_object) => {
            values.iter().for_each(|value| collect(value, &format!("{path}[]"), keys));
        }
        _ => drop(keys.insert(path.to_owned())),
    }
}

fn printed(ran: &Finished) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    collect(&ran.json(), "", &mut keys);
    // A key may be null or empty in one object and have keys of its own in another.
    let has_more = |key: &String| {
        keys.iter().any(|other| other.strip_prefix(key).is_some_and(|rest| rest.starts_with(['.', '['])))
    };
    keys.iter().filter(|key| !has_more(key)).cloned().collect()
}

#[test]
fn every_key_is_in_the_manual() {
    let fleet = fleet(3);
    let locks = client(&fleet.urls()).build_blocking().unwrap();
    let _guard = locks.election("a").campaign().unwrap();
    let _reader = locks.lock("c").shared().acquire().unwrap();
    let _job = locks.lock("d").once_per(std::time::Duration::from_secs(3_600)).acquire().unwrap();
    let long = |name| locks.lock(name).takeover_delay(std::time::Duration::from_secs(3_600));
    for (name, lock) in [("e", long("e")), ("f", long("f").shared())] {
        lock.acquire().unwrap().let_expire();
        finish(on(&fleet, &["revoke", name])).exits(75);
    }

    for command in [
        &["status", "--json", "a", "b", "c", "d", "e", "f"][..],
        &["list", "--json"],
        &["doctor", "--json", "--try"],
        &["wait", "--json"],
        &["demo", "--json", "--in-process", "--contenders", "4"],
    ] {
        assert_eq!(described(command[0]), printed(&finish(on(&fleet, command))), "{command:?}");
    }
}
