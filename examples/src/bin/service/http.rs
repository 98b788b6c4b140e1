//! The HTTP interface, and how errors are shown to clients.

use axum::Router;
use axum::extract::{Path, Query, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use metrics_exporter_prometheus::PrometheusHandle;
use redlock::{AcquireError, Locks};
use redlock_examples::fencing::redis::Accounts;
use redlock_examples::fencing::{self, StoreError};

use crate::locked::in_step;
use crate::transfer::{LIMIT, Transfer, TransferError, key};

#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) locks: Locks,
    pub(crate) accounts: Accounts,
    pub(crate) metrics: PrometheusHandle,
}

pub(crate) fn routes(service: Service) -> Router {
    Router::new()
        .route("/transfer", post(transfer))
        .route("/accounts/{id}", get(balance).put(open))
        .route("/can-lock", get(can_lock))
        .route("/metrics", get(async |State(service): State<Service>| service.metrics.render()))
        .with_state(service)
}

/// The startup probe: an instance that cannot use the nodes must not replace one that can.
///
/// It is no liveness or readiness probe, because an outage of the nodes fails it on all instances
/// at once.
async fn can_lock(State(service): State<Service>) -> StatusCode {
    let readiness = service.locks.readiness().await;
    if readiness.is_ready() {
        return StatusCode::OK;
    }

    eprintln!("cannot lock: {readiness}");
    StatusCode::SERVICE_UNAVAILABLE
}

async fn transfer(
    State(service): State<Service>,
    Query(transfer): Query<Transfer>,
) -> Result<String, TransferError> {
    let rest = transfer.make(&service.locks, service.accounts).await?;
    Ok(format!("{rest}\n"))
}

async fn balance(State(service): State<Service>, Path(id): Path<u32>) -> Result<String, TransferError> {
    let balance = service.accounts.peek(&key(id)).await?;
    Ok(format!("{balance}\n"))
}

/// Sets a balance, for experiments.
async fn open(
    State(service): State<Service>,
    Path(id): Path<u32>,
    balance: String,
) -> Result<StatusCode, TransferError> {
    let Ok(balance) = balance.trim().parse() else { return Ok(StatusCode::BAD_REQUEST) };

    let account = key(id);
    let guard = service.locks.lock(&account).wait_at_most(LIMIT).acquire().await?;
    let token = fencing::token(&guard)?;

    let write = async move {
        service.accounts.write(&[(&account, token, balance)]).await.map_err(TransferError::of_write)
    };
    in_step(&[guard], write).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn not_locked(error: &AcquireError) -> Response {
    let body = format!("{}\n", error.public_text());
    let (status, seconds) = match error {
        // Another instance can serve the request.
        AcquireError::ShutDown | AcquireError::NodeSetChanged { .. } => (StatusCode::SERVICE_UNAVAILABLE, 1),
        // `retry_after` is the time until a dead holder's lock expires. A transfer ends much
        // sooner.
        _ if error.is_busy() => (StatusCode::CONFLICT, 1),
        _ if error.is_unavailable() => {
            (StatusCode::SERVICE_UNAVAILABLE, error.retry_after().map_or(1, |wait| wait.as_secs() + 1))
        }
        _ => return (StatusCode::INTERNAL_SERVER_ERROR, body).into_response(),
    };
    (status, [(header::RETRY_AFTER, seconds.to_string())], body).into_response()
}

impl IntoResponse for TransferError {
    fn into_response(self) -> Response {
        let response = match &self {
            Self::Lock(error) => not_locked(error),
            Self::Unknown(_) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{self}\n")).into_response(),
            Self::SameAccount | Self::TooLow(_) => {
                (StatusCode::UNPROCESSABLE_ENTITY, format!("{self}\n")).into_response()
            }
            Self::Store(StoreError::StaleToken) => (StatusCode::CONFLICT, "try again\n").into_response(),
            Self::Step(_) | Self::Store(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        };

        // Addresses of nodes are for the log only.
        eprintln!("{:#}", anyhow::Error::from(self));
        response
    }
}
