//! What programs rely on since the third release, 733ac8c. Serde is checked in `bin/testing`.

use redlock::config::parse_duration;
use redlock::{Credentials, Occupancy};

use super::*;

const HOUR: Duration = Duration::from_secs(3_600);

pub async fn shared_locks() -> Outcome {
    let locks = Locks::builder().memory().build().await?;
    let (writer, reader) = (locks.lock("catalog"), locks.lock("catalog").shared().description("reads"));
    let first = writer.acquire().await?;
    let before = first.fencing_token();
    assert!(!first.is_shared() && reader.try_acquire().await?.is_none());
    first.release().await?;

    let (one, other) = (reader.acquire().await?, reader.acquire().await?);
    assert!(one.is_shared() && one.fencing_token() > before && writer.try_acquire().await?.is_none());
    let view = locks.look("catalog").await?;
    assert!(matches!(view.occupancy(), Occupancy::Held(holding) if holding.readers == 2));
    let texts: Vec<_> = view.readers().into_iter().filter_map(|reader| Some(reader.holder?.text)).collect();
    assert_eq!(texts, ["reads"; 2]);
    let last = one.fencing_token().max(other.fencing_token());
    one.release().await?;
    assert!(writer.try_acquire().await?.is_none());
    other.release().await?;
    assert_eq!(locks.look("catalog").await?.occupancy(), Occupancy::Vacant);

    let both = Lock::acquire_all([reader, writer]).await?;
    assert!(matches!(&both[..], [guard] if !guard.is_shared() && guard.fencing_token() > last));
    Ok(())
}

pub async fn periods() -> Outcome {
    let locks = Locks::builder().memory().build().await?;
    let job = locks.lock("nightly").once_per(HOUR).description("report");
    job.acquire().await?.finish().await;
    assert!(job.try_acquire().await?.is_none());
    let early = job.acquire().await.unwrap_err();
    assert!(matches!(&early, AcquireError::NotDue(period) if period.length == HOUR));
    assert!(early.is_busy() && early.retry_after().is_some_and(|wait| wait > HOUR / 2 && wait <= HOUR));
    // A caller without a period ignores it.
    locks.lock("nightly").acquire().await?.finish().await;

    let period = locks.period("nightly").await?.ok_or("no period is running")?;
    assert_eq!(period.started_by.ok_or("the start is not described")?.text, "report");
    assert!(matches!(&locks.periods().await?[..], [period] if period.name == "nightly"));
    assert!(job.reset_period().await?.is_some() && job.reset_period().await?.is_none());
    assert!(job.try_acquire().await?.is_some());

    assert!(matches!(job.clone().shared().acquire().await, Err(AcquireError::PeriodNotExclusive)));
    assert!(matches!(job.once_per(MS).acquire().await, Err(AcquireError::InvalidPeriod { .. })));
    Ok(())
}

pub async fn parsing() -> Outcome {
    assert_eq!((parse_duration("1m30s")?, parse_duration("500ms")?), (90 * SECOND, 500 * MS));
    assert!(parse_duration("3 parsecs").is_err() && "0".parse::<FencingToken>().is_err());
    assert_eq!(Some("7".parse()?), FencingToken::new(7));
    for url in ["valkey://a:1", "valkeys://a:1", "unix:///run/redis.sock"] {
        RedisConfig::from_url(url)?;
    }
    let keys = "waitQueue = false\nallowEviction = true\nconnectTimeout = '3s'\nstartWithoutQuorum = true\n\
                takeoverDelay = '1s'";
    Config::from_toml_str(&format!("[lock.redlock]\nnodes = ['redis://a']\n{keys}"), Path::new("etc.toml"))?;
    Ok(())
}

/// Each way to give a password apart from the address, on one Redis.
pub async fn credentials() -> Outcome {
    let server = tokio::task::spawn_blocking(Server::start).await??;
    server.ask("ACL SETUSER locker on >s3cret ~* &* +@all")?;
    let file = std::env::temp_dir().join(format!("redlock-compat-password-{}", std::process::id()));
    fs::write(&file, "s3cret\n")?;
    let plain = Locks::builder().nodes([format!("127.0.0.1:{}", server.1)]);
    let plain = plain.node_timeout(3 * SECOND).connect_timeout(5 * SECOND);
    let token = |_| ready(std::io::Result::Ok(Credentials::new("s3cret").username("locker").valid_for(HOUR)));
    for builder in [
        plain.clone().login("locker", "s3cret"),
        plain.clone().username("locker").password("s3cret"),
        plain.clone().username("locker").password_file(&file),
        plain.clone().credentials_provider(token),
    ] {
        assert!(!format!("{builder:?}").contains("s3cret"));
        let locks = builder.clone().init().await?;
        let guard = locks.lock("a").acquire().await?;
        assert!(server.ask("CLIENT LIST")?.contains("user=locker"));
        assert!(matches!(builder.inspector().await?.look("a").await?.occupancy(), Occupancy::Held(_)));
        guard.release().await?;
    }
    fs::remove_file(file)?;
    let refused = plain.login("locker", "wr0ng").build().await.unwrap_err();
    assert!(!refused.to_string().contains("wr0ng"));
    Ok(())
}
