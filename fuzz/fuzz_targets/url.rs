//! The URLs of all stores: no panic, and no password in any output. Nothing connects to them.
#![no_main]

use std::error::Error;
use std::fmt::Debug;

use redlock::backend::etcd::EtcdConfig;
use redlock::backend::file::FileConfig;
use redlock::backend::memcached::MemcachedConfig;
use redlock::backend::redis::RedisConfig;
use redlock::backend::zookeeper::ZooKeeperConfig;

libfuzzer_sys::fuzz_target!(|input: &str| {
    outputs(input);
    let Some((scheme, rest)) = input.split_once("://") else { return };
    if scheme.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        let with_password = |password| outputs(&format!("{scheme}://user:{password}@{rest}"));
        assert_eq!(with_password("first"), with_password("second"), "the output depends on the password");
    }
});

fn outputs(url: &str) -> [String; 5] {
    [
        output(RedisConfig::from_url(url), RedisConfig::address),
        output(MemcachedConfig::from_url(url), MemcachedConfig::address),
        output(EtcdConfig::from_url(url), EtcdConfig::address),
        output(ZooKeeperConfig::from_url(url), ZooKeeperConfig::address),
        output(FileConfig::from_url(url), FileConfig::address),
    ]
}

fn output<C: Debug>(parsed: Result<C, impl Error>, address: fn(&C) -> String) -> String {
    match parsed {
        Ok(config) => format!("{} {config:?}", address(&config)),
        Err(error) => format!("{error} {error:?}"),
    }
}
