//! The manual's lines for the crates `config` and `figment`: variables override a settings file.

use std::path::Path;
use std::{env, fs};

use figment::Figment;
use figment::providers::{Env, Format as _, Toml};
use redlock::config::Config;
use redlock::testing::servers::{RedisFleet, RedisServer};

const FILE: &str = r#"
[lock.redlock]
nodes = ["127.0.0.1:1"]
wait_queue = true
max_expiration = "30s"
nodeTimeout = "5s"
connectTimeout = "5s"
"#;

#[derive(serde::Deserialize)]
struct Settings {
    lock: Config,
}

fn with_config() -> anyhow::Result<Settings> {
    let settings: Settings = config::Config::builder()
        .add_source(config::File::with_name("app.toml"))
        .add_source(config::Environment::with_prefix("APP").separator("__"))
        .build()?
        .try_deserialize()?;
    Ok(settings)
}

fn with_figment() -> anyhow::Result<Settings> {
    let settings: Settings =
        Figment::from(Toml::file("app.toml")).merge(Env::prefixed("APP__").split("__")).extract()?;
    Ok(settings)
}

fn set(key: &str, value: &str) {
    // SAFETY: This program has one test, which starts its client only after these calls.
    unsafe { env::set_var(format!("APP__LOCK__REDLOCK__{key}"), value) };
}

fn assert_manual_has_these_lines() {
    let page = include_str!("../../../examples/recipes.md");
    let block = page.split("```").find(|block| block.contains("Figment::")).expect("a block for figment");

    for line in block.lines().skip(1).filter(|line| !line.starts_with("//")) {
        assert!(include_str!("settings.rs").contains(line.trim()), "this line is not tested: {line}");
    }
}

#[test]
fn variables_override_the_file() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    env::set_current_dir(&folder)?;
    let servers = RedisFleet::start_with(3, &RedisServer::options().persistent())?;
    let urls = servers.urls();
    let overridden = format!(
        "[lock.redlock]\nnodes = {urls:?}\nwaitQueue = false\nmaxExpiration = '45s'\ntrustAof = true\n\
         quorum = 3\nnodeTimeout = '5s'\nconnectTimeout = '5s'"
    );
    let expected = Config::from_toml_str(&overridden, Path::new("lock.toml"))?;

    set("WAIT_QUEUE", "false");
    set("MAX_EXPIRATION", "45s");
    set("TRUST_AOF", "1");
    set("QUORUM", "3");
    set("NODES", &urls.join(","));

    // Neither loader knows that these are one key, so the error must say what to do.
    fs::write("app.toml", FILE.replace("wait_queue", "waitQueue"))?;
    for load in [with_config, with_figment] {
        let error = load().err().expect("two spellings are refused").to_string();
        assert!(error.contains("spell the file's key like the variable"), "{error}");
    }

    fs::write("app.toml", FILE)?;
    for list in [urls.join(","), format!("{urls:?}"), format!("\"{}\"", urls.join(","))] {
        set("NODES", &list);
        assert_eq!(with_config()?.lock, expected);
        assert_eq!(with_figment()?.lock, expected);
    }

    let locks = with_config()?.lock.into_builder()?.init_blocking()?;
    locks.lock("order/1").acquire()?.release()?;
    assert_manual_has_these_lines();
    Ok(())
}
