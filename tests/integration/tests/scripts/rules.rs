//! Each rule is a function that panics if a script breaks it. It starts on an empty, admitted
//! server.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::fixture::Redis;

/// Lists the rules of a module. The compiler reports a forgotten one as dead code.
macro_rules! rules {
    ($($rule:ident),+ $(,)?) => {
        pub(super) const RULES: &[super::Rule] = &[$(super::Rule { name: stringify!($rule), check: $rule }),+];
    };
}

mod batches;
mod bulk;
mod counters;
mod guards;
mod queues;
mod readers;
mod records;
mod redis_6_0;
mod replies;
mod writers;

#[derive(Clone, Copy)]
pub(crate) struct Rule {
    name: &'static str,
    check: fn(&mut Redis),
}

impl Rule {
    pub(crate) fn holds(self, redis: &mut Redis) -> bool {
        redis.reset();
        catch_unwind(AssertUnwindSafe(|| (self.check)(redis))).is_ok()
    }
}

pub(crate) fn all() -> Vec<Rule> {
    let modules = [
        writers::RULES,
        guards::RULES,
        counters::RULES,
        readers::RULES,
        queues::RULES,
        records::RULES,
        replies::RULES,
        redis_6_0::RULES,
        batches::RULES,
        bulk::RULES,
    ];
    modules.concat()
}

pub(crate) fn assert_all_hold(redis: &mut Redis) {
    let mut broken = Vec::new();
    for rule in all() {
        if !rule.holds(redis) {
            broken.push(rule.name);
        }
    }

    assert!(broken.is_empty(), "the scripts break these rules: {broken:#?}");
}
