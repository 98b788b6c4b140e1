//! What the third release, 733ac8c, has added behind the features `serde` and `testing`.

use redlock::config::{Config, Reader};
use redlock::testing::servers::{PostgresServer, ServerError};
use redlock::testing::{held_of, owners_of, tokio_env};
use redlock::{FencingToken, Held, LockName, OwnerToken, Term};
use serde_json::{from_value, json, to_value};

use super::*;

const _: fn() -> Arc<dyn Env> = tokio_env;
const _: fn(&Held) -> Vec<OwnerToken> = owners_of;
const _: fn(&Term) -> Held = held_of;
const _: fn() -> Result<PostgresServer, ServerError> = PostgresServer::start;
const _: fn(&PostgresServer) -> String = PostgresServer::connection_string;

shapes! { #[non_exhaustive] enum Need { Periods, Sharing, WaitQueue } }

pub async fn serde() -> Outcome {
    let token = FencingToken::new(7).ok_or("7 is no token")?;
    assert!(to_value(token)? == json!(7) && from_value::<FencingToken>(json!(7))? == token);
    for (name, stored) in
        [(LockName::new("Zürich")?, json!("Zürich")), (LockName::new([255, 0])?, json!([255, 0]))]
    {
        assert!(to_value(&name)? == stored && from_value::<LockName>(stored)? == name);
    }
    assert!(from_value::<FencingToken>(json!(0)).is_err() && from_value::<LockName>(json!("")).is_err());

    let file = |text: &str| Config::from_toml_str(text, "etc.toml".as_ref());
    let config: Config = from_value(json!({"redlock": {"nodes": ["redis://a"], "expiration": "5s"}}))?;
    assert_eq!(config, file("[lock.redlock]\nnodes = ['redis://a']\nexpiration = '5s'")?);
    let config = Reader::new().password("p").deserialize(json!({"redis": {}}))?;
    assert_eq!(config, file("[lock.redis]\npassword = 'p'")?);
    let refused = from_value::<Config>(json!({"redis": {"password": 12345}})).unwrap_err();
    assert!(!refused.to_string().contains("12345"));
    Ok(())
}
