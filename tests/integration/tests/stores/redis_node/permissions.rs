//! The documented ACL permissions are sufficient, each has its purpose, and the manual lists them.

use std::path::Path;

use redlock::FencingToken;
use redlock::node::{MemoryStatus, NodeErrorKind};
use redlock_testkit::asking::{extension, fenced, raising};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;

use super::refusals::mark;
use super::*;

fn plain() -> RedisConfig {
    RedisConfig::new("127.0.0.1")
}

/// The settings that need different permissions.
fn settings() -> Vec<RedisConfig> {
    vec![
        plain(),
        plain().restart_guard(true),
        plain().restart_guard(true).trust_aof(true),
        plain().db(1),
        plain().prefix("bill [*] ing").restart_guard(true),
        plain().prefix("").restart_guard(true),
    ]
}

/// Lets the user do exactly this.
fn allow<'a>(server: &RedisServer, rights: impl IntoIterator<Item = &'a str>) {
    let user = ["ACL", "SETUSER", "lock-user", "reset", "on", ">pw"];
    let rule: Vec<&str> = user.into_iter().chain(rights).collect();
    server.command(&rule).unwrap();
}

fn as_user(config: &RedisConfig, server: &RedisServer) -> Arc<RedisNode> {
    let config = config.clone().port(server.port()).username("lock-user").password("pw");
    // Even a local server can be slow on a busy machine.
    start(config.connect_timeout(CONNECT_TIMEOUT))
}

/// Runs every lock operation of a node, up to the first error.
fn use_everything(node: &Arc<RedisNode>) -> Result<(), NodeError> {
    block_on(Arc::clone(node).probe())?;
    if node.memory_status() != MemoryStatus::Unguarded {
        mark(node)?;
        block_on(Arc::clone(node).probe())?;
    }
    fenced(node, "a", 1, 1, 1)?;
    block_on(Arc::clone(node).extend(extension("a", 1, 90_000)))?;
    // The token is so far ahead of the server's time that the server records it.
    block_on(Arc::clone(node).raise(raising("a", 1, FencingToken::MAX / 2)))?;
    block_on(Arc::clone(node).inspect(name("a")))?;
    drop(block_on(Arc::clone(node).watch(name("a")))?);
    assert!(release(node, "a", 1)?.was_held);
    Ok(())
}

/// The permissions that preflight reports as missing.
fn missing(node: &Arc<RedisNode>) -> Result<Vec<String>, NodeError> {
    block_on(Arc::clone(node).probe())?;
    let found = block_on(Arc::clone(node).examine())?.findings;
    let Some(finding) = found.iter().find(|finding| finding.code() == "not-permitted") else {
        return Ok(Vec::new());
    };

    let (_user, missing) = finding.text().split_once(": ").unwrap();
    Ok(missing.split(", ").map(str::to_owned).collect())
}

/// Preflight's name for a permission.
fn in_preflights_words(right: &str) -> String {
    match right.split_at(1) {
        ("~", pattern) => format!(" on keys {pattern}"),
        (_, command) => command.to_uppercase(),
    }
}

/// Locks work without this permission.
const FOR_THE_LOG: &str = "+client|id";
/// `hosting::redis_6_0` shows that it is needed.
const FOR_REDIS_6_0: &str = "+hello";
/// These only make batches cheaper, as `batches::bulk` shows.
const FOR_BATCHES: &str = " +mget +exists";

fn required_rule(config: &RedisConfig) -> String {
    config.acl_rule().replace(FOR_BATCHES, "")
}

on_every_redis!(
    documented_permissions_cover_every_request,
    each_missing_permission_is_named,
    preflight_names_only_the_missing_permission,
);

fn documented_permissions_cover_every_request(redis: RedisKind) {
    for config in settings() {
        let server = redis.options().start().unwrap();
        let rule = config.acl_rule();
        allow(&server, rule.split(' '));
        let node = as_user(&config, &server);
        use_everything(&node).unwrap_or_else(|error| panic!("{rule}: {error}"));
        assert_eq!(missing(&node).unwrap(), [""; 0], "{rule}");
        let log = server.command(&["ACL", "LOG"]).unwrap();
        assert!(matches!(&log, Reply::Array(entries) if entries.is_empty()), "{rule}: {log:?}");
    }
}

fn each_missing_permission_is_named(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    for config in settings() {
        let rule = required_rule(&config);
        for right in rule.split(' ').filter(|right| *right != FOR_REDIS_6_0) {
            allow(&server, rule.split(' ').filter(|other| *other != right));
            server.command(&["FLUSHALL"]).unwrap();
            let used = use_everything(&as_user(&config, &server));
            if right == FOR_THE_LOG {
                used.unwrap();
                continue;
            }
            let error = used.expect_err(&format!("it works without {right}: {rule}"));
            assert_eq!(error.kind, NodeErrorKind::Denied, "without {right}: {error}");
            let name = right.trim_start_matches(['~', '+']);
            assert!(error.to_string().contains(name), "without {right}: {error}");
        }
    }
}

fn preflight_names_only_the_missing_permission(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    for config in settings() {
        let rule = required_rule(&config);
        // Waiters poll without the last two.
        for right in
            rule.split(' ').filter(|right| ![FOR_THE_LOG, FOR_REDIS_6_0, "+client|tracking"].contains(right))
        {
            allow(&server, rule.split(' ').filter(|other| *other != right));
            match missing(&as_user(&config, &server)) {
                // Redis 6.2 cannot report missing permissions.
                Ok(missing) if redis == RedisKind::Redis6_2 && missing.is_empty() => {}
                Ok(missing) => {
                    let wanted = in_preflights_words(right);
                    assert!(!missing.is_empty(), "without {right}: {rule}");
                    assert!(
                        missing.iter().all(|found| found.contains(&wanted)),
                        "without {right}: {missing:?}"
                    );
                }
                // The node fails before preflight can check the permission.
                Err(error) => {
                    let name = right.trim_start_matches(['~', '+']);
                    assert_eq!(error.kind, NodeErrorKind::Denied, "without {right}: {error}");
                    assert!(error.to_string().contains(name), "without {right}: {error}");
                }
            }
        }
    }
}

/// The ACL permissions that a text names.
fn rights_in(text: &str) -> Vec<String> {
    let text = text.replace("\\|", "|");
    let words = text.split(|c: char| c.is_whitespace() || c == '`');
    words.filter(|word| word.starts_with(['~', '+'])).map(str::to_owned).collect()
}

/// The permissions that `with` needs beyond those of `without`.
fn added(with: &RedisConfig, without: &RedisConfig) -> Vec<String> {
    let (with, without) = (with.acl_rule(), without.acl_rule());
    with.split(' ')
        .filter(|right| without.split(' ').all(|other| other != *right))
        .map(str::to_owned)
        .collect()
}

#[test]
fn manual_shows_the_acl_rule() {
    let guarded = plain().restart_guard(true);
    let rows = [
        ("always", rights_in(&required_rule(&plain()))),
        ("for faster batches", rights_in(FOR_BATCHES)),
        ("with the restart guard", added(&guarded, &plain())),
        ("with `trustAof`", added(&guarded.clone().trust_aof(true), &guarded)),
        ("in another database", added(&plain().db(1), &plain())),
    ];
    let line = format!("ACL SETUSER locker reset on >PASSWORD {}", guarded.acl_rule());

    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    for file in ["redlock/src/backend/redis.rs", "docs/configuration.md"] {
        let text = std::fs::read_to_string(workspace.join(file)).unwrap();
        let text: String =
            text.lines().map(|line| format!("{}\n", line.trim_start_matches("///").trim())).collect();
        assert!(text.lines().any(|found| found == line), "{file} lacks the line {line}");
        for (when, rights) in &rows {
            assert!(!rights.is_empty(), "{when}");
            let row = text.lines().find(|line| line.starts_with(&format!("| {when}")));
            let row = row.unwrap_or_else(|| panic!("{file} has no row for: {when}"));
            assert_eq!(rights_in(row), *rights, "{file}: {when}");
        }
    }
}
