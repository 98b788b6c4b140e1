//! The calls and subcommands that scan all keys, among many keys and many locks.

use redlock::testing::servers::RedisServer;

use super::{Bench, FEW, FLOOR_LEAD, PERIOD, subcommands};
use crate::Result;

const INIT: [&str; 2] = ["init", "--yes"];
const DOCTOR: [&str; 3] = ["doctor", "--fail-on", "error"];
const WAIT: [&str; 1] = ["wait"];
const SCANNING: [&[&str]; 4] = [&["list"], &DOCTOR, &WAIT, &INIT];
const KEYS_PER_SCRIPT: usize = 5_000;

/// Makes a held lock look as if its holder had been silent for a long time.
const BACKDATE: &str = "local counter = '#redlock:aux:{' .. key .. '}' \
    local text = redis.call('GET', counter) \
    if text then redis.call('SET', counter, (text:gsub(':%d+ ', ':0 ', 1)), 'KEEPTTL') end \
    redis.call('PEXPIRE', key, 1800000)";

/// Counts `init`, which needs a fleet without locks. Leaves the record of a period.
pub(super) async fn count_init(bench: &Bench<'_>) -> Result<()> {
    let among_keys = among_keys(bench);
    subcommands::count_row(bench, "init", "--yes").await?;
    with_other_keys(bench, count_command(bench, &INIT, &format!("no period, {among_keys}"))).await?;

    let locks = bench.builder().build().await?;
    locks.lock("nightly").once_per(PERIOD).acquire().await?.release().await?;
    drop(locks);

    let case = "a restarted node and a period";
    count_readmission(bench, case).await?;
    with_other_keys(bench, count_readmission(bench, &format!("{case}, {among_keys}"))).await?;
    tokio::time::sleep(FLOOR_LEAD).await;
    Ok(())
}

async fn count_readmission(bench: &Bench<'_>, case: &str) -> Result<()> {
    if !wants_command(bench, &INIT, case) {
        return Ok(());
    }

    bench.reset_when_quiet().await;
    let record = "#redlock:aux:period:{redlock:nightly}";
    bench.servers.server(0).command(&["DEL", "#redlock:marker", record])?;
    count_command(bench, &INIT, case).await
}

pub(super) async fn count(bench: &Bench<'_>) -> Result<()> {
    with_other_keys(bench, count_scans(bench, &among_keys(bench))).await?;

    let locks = bench.effort.locks;
    let many_locks = format!("{locks} locks");
    let strays = locks / 10;
    let with_strays = format!("{many_locks}, {strays} stray keys");
    let wants_strays =
        wants_command(bench, &DOCTOR, &with_strays) || wants_command(bench, &WAIT, &with_strays);
    if !wants_strays && !wants_scans(bench, &many_locks) {
        return Ok(());
    }

    bench.hold(FEW..locks).await?;
    count_scans(bench, &many_locks).await?;

    // All nodes but the first have seen the releases.
    for (node, server) in bench.servers.iter().enumerate() {
        let statement = if node == 0 { BACKDATE } else { "redis.call('DEL', key)" };
        for_keys(server, "redlock:held-", strays, statement)?;
    }
    count_command(bench, &DOCTOR, &with_strays).await?;
    count_command(bench, &WAIT, &with_strays).await
}

async fn count_scans(bench: &Bench<'_>, case: &str) -> Result<()> {
    let label = list_label(case);
    if bench.wants(&label) {
        let locks = bench.builder().build().await?;
        bench.add(&label, bench.count(locks.list()).await?);
    }

    for arguments in SCANNING {
        count_command(bench, arguments, case).await?;
    }
    Ok(())
}

fn wants_scans(bench: &Bench<'_>, case: &str) -> bool {
    bench.wants(&list_label(case)) || SCANNING.iter().any(|arguments| wants_command(bench, arguments, case))
}

/// One run is enough, because a stall hardly changes the count of a scan.
async fn count_command(bench: &Bench<'_>, arguments: &[&str], case: &str) -> Result<()> {
    if wants_command(bench, arguments, case) {
        bench.add(&command_label(arguments, case), subcommands::count_one(bench, arguments).await?);
    }
    Ok(())
}

fn wants_command(bench: &Bench<'_>, arguments: &[&str], case: &str) -> bool {
    bench.command.is_some() && bench.wants(&command_label(arguments, case))
}

fn command_label(arguments: &[&str], case: &str) -> String {
    format!("`redlock {}`, {case}", arguments[0])
}

fn list_label(case: &str) -> String {
    format!("`list`, {case}")
}

fn among_keys(bench: &Bench<'_>) -> String {
    format!("among {} other keys", bench.effort.keys)
}

/// Counts rows while every server has the keys of another program.
async fn with_other_keys(bench: &Bench<'_>, rows: impl Future<Output = Result<()>>) -> Result<()> {
    let on_all_servers = |statement| {
        bench.servers.iter().try_for_each(|server| for_keys(server, "other:", bench.effort.keys, statement))
    };

    on_all_servers("redis.call('SET', key, '')")?;
    rows.await?;
    on_all_servers("redis.call('DEL', key)")
}

/// Runs a Lua statement for each numbered `key`, in scripts that a busy machine finishes in time.
fn for_keys(server: &RedisServer, start: &str, count: usize, statement: &str) -> Result<()> {
    for first in (1..=count).step_by(KEYS_PER_SCRIPT) {
        let last = count.min(first + KEYS_PER_SCRIPT - 1);
        let script = format!("for n = {first}, {last} do local key = '{start}' .. n {statement} end");
        server.command(&["EVAL", &script, "0"])?;
    }
    Ok(())
}
