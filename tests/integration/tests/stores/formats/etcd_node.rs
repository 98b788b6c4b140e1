//! The keys and leases of format 4, on a new etcd.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use redlock::LocksBuilder;
use redlock::testing::servers::EtcdEnsemble;
use serde_json::json;

use super::fixture::{MAX_TTL, content, number};
use super::*;

const ID: &str = "#redlock:id";

/// An etcd with the keys of the fixture, each on a lease with the same id.
struct Store {
    etcd: EtcdEnsemble,
    fixture: Fixture,
}

impl Store {
    fn load() -> Self {
        let etcd = EtcdEnsemble::start(1).unwrap();
        let fixture = Fixture::load("4/etcd.toml");
        let table = |name: &str| fixture.saved[name].as_table().unwrap();

        for (lease, seconds) in table("lease_seconds") {
            let grant = json!({ "ID": lease, "TTL": number(seconds) });
            etcd.ask("lease/grant", &grant.to_string()).unwrap();
        }
        for (key, value) in table("keys") {
            let put = json!({
                "key": BASE64_STANDARD.encode(key),
                "value": BASE64_STANDARD.encode(content(value)),
                "lease": table("leases").get(key).map_or(0, number).to_string(),
            });
            etcd.ask("kv/put", &put.to_string()).unwrap();
        }
        Self { etcd, fixture }
    }

    fn client(&self) -> LocksBuilder {
        self.fixture.clocks().client().nodes([self.etcd.url()])
    }

    fn connect(&self) -> Locks {
        block_on(self.client().build()).unwrap()
    }
}

#[test]
fn tokens_holders_and_periods_continue() {
    let store = Store::load();
    let locks = store.connect();

    assert_token_rises(&locks, &store.fixture, "released");
    assert_holders_remain(&locks, &store.fixture);
    assert_period_remains(&locks, &store.fixture);
}

#[test]
fn id_keeps_its_stored_age() {
    let store = Store::load();

    next_token(store.connect().lock("new"));

    // The stored age covers the saved client's quarantine, but not a longer one.
    let cautious = block_on(store.client().max_ttl(2 * MAX_TTL).build()).unwrap();
    let error = block_on(cautious.lock("new").try_acquire()).unwrap_err();
    assert!(error.to_string().contains("quarantine"), "{error}");

    assert_eq!(store.etcd.value(ID).unwrap(), Some(content(&store.fixture.saved["keys"][ID])));
}
