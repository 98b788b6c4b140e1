//! A service that logs, traces and counts under the name "shop".

use std::time::Duration;

use anyhow::{Result, ensure};
use redlock::testing::servers::RedisFleet;
use redlock::{Leadership, Locks};
use tracing::{Instrument as _, debug, debug_span, error, info, info_span};

use crate::sinks::Sinks;

const ORDERS: u32 = 40;
const PATIENCE: Duration = Duration::from_secs(5);

/// Serves all orders, and prints the service's own telemetry.
#[tokio::main]
pub async fn run(filter: &str, has_client: bool) -> Result<()> {
    let sinks = Sinks::install(filter, has_client)?;

    if has_client {
        serve_with_client().await?;
    } else {
        for order in 0..ORDERS {
            serve(order, None).await?;
        }
    }

    sinks.await_requests(ORDERS as usize)?;
    if has_client {
        sinks.check_library_output()?;
    }
    sinks.print_own_output()
}

async fn serve_with_client() -> Result<()> {
    let servers = RedisFleet::start(3)?;
    let builder = Locks::builder().nodes(servers.urls()).node_timeout(PATIENCE).connect_timeout(PATIENCE);
    let locks = builder.clone().init().await?;
    let rival = builder.build().await?;

    // These contend until the shutdown, which keeps all threads of both clients logging.
    for client in [&locks, &rival] {
        let lock = client.lock("stock");
        tokio::spawn(async move {
            while lock.run(|_| tokio::time::sleep(Duration::from_millis(2))).await.is_ok() {}
        });
    }

    for order in 0..ORDERS {
        if order == ORDERS / 2 {
            servers.server(0).kill();
        }
        serve(order, Some((&locks, &servers))).await?;
    }

    tokio::join!(locks.shutdown(PATIENCE), rival.shutdown(PATIENCE));
    Ok(())
}

async fn serve(order: u32, client: Option<(&Locks, &RedisFleet)>) -> Result<()> {
    let request = async {
        info!(target: "shop", order, "order is received");
        let _leadership = match client {
            Some((locks, servers)) => Some(use_client(order, locks, servers).await?),
            None => None,
        };
        error!(target: "shop", order, "payment has failed");

        debug_span!(target: "shop", "store", table = order % 2).in_scope(|| {
            debug!(target: "shop", order, "row is written");
            info!(target: "shop", order, "order is stored");
        });

        metrics::counter!("shop_orders_total").increment(1);
        metrics::histogram!("shop_order_seconds").record(0.25);
        metrics::histogram!("shop_order_items").record(4.0);
        Ok(())
    };

    request.instrument(info_span!(target: "shop", "request", order)).await
}

/// Loses a lock and wins an election, so that the library both queues lines and logs in place.
async fn use_client(order: u32, locks: &Locks, servers: &RedisFleet) -> Result<Leadership> {
    let name = format!("order-{order}");
    let guard = locks.lock(&name).acquire().await?;
    for server in servers.iter().skip(1) {
        server.command(&["SET", &format!("redlock:{name}"), "theirs"])?;
    }
    ensure!(guard.extend().await.is_err(), "{name} was not lost");
    guard.finish().await;

    Ok(locks.election(format!("import-{order}")).campaign().await?)
}
