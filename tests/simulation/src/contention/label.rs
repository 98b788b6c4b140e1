//! Names the rows of a table.

use super::{Group, Kind, Store, Wait, Workload};

impl Workload {
    /// Describes the calls of one group. The first group also names the nodes, and its rivals begin
    /// with "+".
    pub fn label(&self, group: usize) -> String {
        let calls = describe_calls(&self.groups[group]);
        if group > 0 {
            return format!("+ {calls}");
        }

        let store = match self.store {
            Store::Redis => "",
            Store::NoQueue => " no queue,",
            Store::NoNotifications => " no notifications,",
            Store::Memcached => " memcached,",
        };
        format!("{} ms,{store} {calls}", self.round_trip.as_millis())
    }
}

fn describe_calls(group: &Group) -> String {
    let mut parts = vec![match group.kind {
        Kind::Lock => "lock".to_owned(),
        Kind::Reader => "readers".to_owned(),
        Kind::Permits(1) => "1 permit".to_owned(),
        Kind::Permits(permits) => format!("{permits} permits"),
        Kind::Names(count) => format!("`acquire_all` of {count} names"),
    }];

    if !group.period.is_zero() {
        let rate = f64::from(group.clients * group.tasks) / group.period.as_secs_f64();
        parts.push(format!("{rate:.0}/s"));
    }
    match group.wait {
        Wait::Unlimited => {}
        Wait::AtMost(limit) if limit.is_zero() => parts.push("never waits".to_owned()),
        Wait::AtMost(limit) => parts.push(format!("waits {limit:?}")),
        Wait::Retries(retries) => parts.push(format!("`retries({retries})`")),
        Wait::Polls(pause) => parts.push(format!("foreign, polls within {pause:?}")),
    }
    if group.calls < u32::MAX {
        parts.push(format!("stops after call {}", group.calls));
    }
    if !group.awaits_release {
        parts.push("drops its guard".to_owned());
    }
    if group.has_new_clients {
        parts.push("new clients".to_owned());
    }
    if !group.lag.is_zero() {
        parts.push(format!("wakes {:?} late", group.lag));
    }
    parts.join(", ")
}
