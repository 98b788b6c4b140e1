//! Runs a behaviour as one test for each store. `basics.rs` has a short example to copy.
//!
//! A behaviour is a function that takes a [`Store`]. Its tests are named `BEHAVIOUR::STORE`, after
//! the functions in [`stores`].

mod running;
pub(crate) mod stores;

pub(crate) use running::{Running, diagnose, gateways};
pub(crate) use stores::Store;

/// Runs each behaviour on every store. An `#[ignore]` before its name applies to all its tests.
macro_rules! on_every_store {
    ($($(#[$tier:meta])* $behaviour:ident),+ $(,)?) => {
        on_stores! {$(
            $(#[$tier])*
            $behaviour: [
                redis, three_redis, unguarded_redis, sentinel, cluster,
                memcached, three_memcached, unguarded_memcached,
                etcd, zookeeper, directory
            ],
        )+}
    };
}

/// Runs each behaviour on the listed stores: `on_stores! { behaviour: [redis, etcd], }`.
macro_rules! on_stores {
    ($($(#[$tier:meta])* $behaviour:ident: $stores:tt,)+) => {
        $(mod $behaviour {
            store_tests!($behaviour, [$(#[$tier])*], $stores);
        })+
    };
}

macro_rules! store_tests {
    ($behaviour:ident, $attributes:tt, [$($store:ident),+]) => {
        $(store_tests!($behaviour, $attributes, $store);)+
    };
    ($behaviour:ident, [$($attribute:tt)*], $store:ident) => {
        #[test]
        $($attribute)*
        fn $store() {
            super::$behaviour(crate::every_store::stores::$store());
        }
    };
}
