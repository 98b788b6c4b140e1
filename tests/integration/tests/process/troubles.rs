//! The table of troubles by promises. Each row lets one piece of the user's code panic once or
//! block, while a server restarts. It then checks each promise in `promises.rs`.

mod callbacks;
mod healthy_log;
mod own_log;
mod own_store;
mod promises;
mod stalled_log;
mod trap;

use callbacks::{
    log_beside_a_cluster, log_beside_a_directory, log_beside_memcached, log_beside_redis,
    log_beside_sentinels, log_beside_zookeeper, overrun_hook, password_file, provider, recorder, store,
    tls_file,
};
use promises::{ALL, WITHOUT_IO_THREAD};

macro_rules! table {
    ($($(#[$attribute:meta])* $name:ident: $callback:path, $trouble:ident, $promises:ident;)+) => {
        $(#[test]
        $(#[$attribute])*
        fn $name() {
            redlock_testkit::isolated(|| promises::check($callback, trap::Trouble::$trouble, $promises));
        })+
    };
}

table! {
    log_blocks: log_beside_redis, Blocks, ALL;
    log_panics: log_beside_redis, PanicsOnce, ALL;
    log_panics_for_each_line: log_beside_redis, Panics, ALL;
    trace_log_blocks: callbacks::trace_log_beside_redis, Blocks, ALL;
    provider_blocks: provider, Blocks, ALL;
    provider_panics: provider, PanicsOnce, ALL;
    destructor_of_provider_blocks: callbacks::cancelled_provider, Blocks, ALL;
    hook_blocks: overrun_hook, Blocks, ALL;
    hook_panics: overrun_hook, PanicsOnce, ALL;
    password_file_hangs: password_file, Blocks, ALL;
    tls_file_hangs: tls_file, Blocks, ALL;
    recorder_panics: recorder, PanicsOnce, ALL;
    recorder_panics_for_each_value: recorder, Panics, ALL;
    store_panics: store, PanicsOnce, ALL;

    // These two must not block. If they do, the holder is still told to stop.
    recorder_blocks: recorder, Blocks, WITHOUT_IO_THREAD;
    store_blocks: store, Blocks, WITHOUT_IO_THREAD;

    // The client of each store has a log of its own.
    log_blocks_beside_memcached: log_beside_memcached, Blocks, ALL;
    log_blocks_beside_zookeeper: log_beside_zookeeper, Blocks, ALL;
    log_blocks_beside_etcd: callbacks::log_beside_etcd, Blocks, ALL;
    log_blocks_beside_a_directory: log_beside_a_directory, Blocks, ALL;
    #[ignore = "second tier: needs much CPU time"]
    log_blocks_beside_sentinels: log_beside_sentinels, Blocks, ALL;
    #[ignore = "second tier: needs much CPU time"]
    log_blocks_beside_a_cluster: log_beside_a_cluster, Blocks, ALL;
    #[ignore = "second tier: needs much CPU time"]
    log_panics_beside_zookeeper: log_beside_zookeeper, Panics, ALL;
    #[ignore = "second tier: needs much CPU time"]
    log_panics_beside_etcd: callbacks::log_beside_etcd, Panics, ALL;
}
