//! The rules of the Lua scripts, on a real Redis whose clock stands still, and the mutants that
//! measure them.
//!
//! This is a binary of its own, so that `.ci/mutation/lua` builds little.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod fixture;
mod mutation;
mod rules;
mod source;

use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;

redlock_testkit::prepare_environment!();

on_every_redis!(scripts_follow_every_rule);

/// The rules share one server, because its start takes far longer than a rule.
fn scripts_follow_every_rule(kind: RedisKind) {
    rules::assert_all_hold(&mut fixture::Redis::start(kind));
}
