//! Finds out why no member has granted a session, since the client library does not report it.

use zookeeper_client::Error;

use super::connect::ConnectError;
use super::four_letter_words::{Load, TIMEOUT, load_on, speaks_other_protocol};
use super::state::ZooKeeperState;
use crate::backend::connection::dial::{Dialer, Stream};
use crate::backend::connection::task::within;
use crate::backend::fault::{Fault, permanent_kind};
use crate::backend::settings::endpoint::Endpoint;
use crate::compact::join_all;
use crate::node::{Cause, NodeErrorKind};

const LIMIT_QUESTION: &str = "does this machine have more connections to it than maxClientCnxns allows?";

pub(super) struct Diagnosis {
    pub(super) failure: Fault,
    /// Whether a limit of connections can explain the failure.
    pub(super) may_be_full: bool,
}

impl From<Fault> for Diagnosis {
    fn from(mut failure: Fault) -> Self {
        // A member at its connection limit resets each new connection. On a busy machine, the reset
        // can arrive before `connect` returns.
        let may_be_full = failure.cause == Cause::Reset;
        if may_be_full {
            failure.remark(&format!("; {LIMIT_QUESTION}"));
        }

        Self { failure, may_be_full }
    }
}

/// Combines the members' errors into one explanation. `errors` is in the order of the
/// configuration.
pub(super) async fn diagnose(shared: &ZooKeeperState, errors: Vec<ConnectError>) -> Diagnosis {
    // Report a permanent failure first. A refused login, for example, is more informative than a
    // dead member.
    for error in &errors {
        if let ConnectError::Failed(failure) = error
            && !failure.kind.is_transient()
        {
            return failure.clone().into();
        }
    }

    let members = shared.config.server.endpoints.iter().zip(errors);
    let diagnoses = join_all(members.map(|(member, error)| explain(&shared.dialer, member, error))).await;
    let failures = || diagnoses.iter().map(|diagnosis| &diagnosis.failure);

    // The members' own failures are more precise than the error of the client library.
    let reported = Fault::from(Error::NoHosts);
    let is_any_not_ready = failures().any(|failure| failure.kind == NodeErrorKind::NotReady);
    let kind = match permanent_kind(failures().map(|failure| failure.kind)) {
        Some(permanent) => permanent,
        None if is_any_not_ready => NodeErrorKind::NotReady,
        None => reported.kind,
    };

    let members = shared.config.server.endpoints.iter().zip(failures());
    let reasons: Vec<_> = members.map(|(member, failure)| format!("{member}: {failure}")).collect();
    let failure = Fault::not_applied(kind, format!("{} ({})", reported, reasons.join("; ")));
    Diagnosis {
        failure: failure.with_cause(Cause::of_members(failures().map(|failure| failure.cause))),
        may_be_full: diagnoses.iter().any(|diagnosis| diagnosis.may_be_full),
    }
}

async fn explain(dialer: &Dialer, member: &Endpoint, error: ConnectError) -> Diagnosis {
    match error {
        ConnectError::Failed(failure) => return failure.into(),
        ConnectError::TimedOut => return explain_timeout(dialer, member).await.into(),
        ConnectError::Unexplained => {}
    }

    let stream = match reach(dialer, member).await {
        Ok(stream) => stream,
        Err(diagnosis) => return diagnosis,
    };

    // This needs a timeout, because a TLS port mistakes `srvr` for the start of a handshake and
    // waits for more.
    let load = within(&*dialer.env, TIMEOUT, load_on(stream)).await.unwrap_or(Load::Unknown);

    let no_session = |reason: &str, cause| {
        let detail = format!("it accepts connections but grants no session; {reason}");
        Fault::not_applied(NodeErrorKind::NotReady, detail).with_cause(cause)
    };
    let failure = match load {
        Load::NoLeader => {
            return no_session("it is starting, or has no leader", Cause::CannotServe).into();
        }
        Load::Unknown if !dialer.was_accepted() => {
            let (question, cause) = match dialer.access.tls {
                Some(_) => (
                    "Does it require a client certificate (certFile, keyFile)?",
                    Cause::SchemeOrCertificateInDoubt,
                ),
                None => ("Is it ZooKeeper without TLS? With TLS, write zookeepers://", Cause::SchemeInDoubt),
            };
            no_session(&format!("{LIMIT_QUESTION} {question}"), cause)
        }
        _ => no_session(LIMIT_QUESTION, Cause::ConnectionLimit),
    };
    Diagnosis { failure, may_be_full: true }
}

async fn explain_timeout(dialer: &Dialer, member: &Endpoint) -> Fault {
    if !dialer.was_accepted() && speaks_other_protocol(dialer, member).await {
        let detail = "it replies in another protocol; is it ZooKeeper, or does it need another scheme such as redis://?";
        return Fault::not_applied(NodeErrorKind::NotReady, detail).with_cause(Cause::SchemeInDoubt);
    }

    let timeout = dialer.access.connect_timeout;
    let detail = format!("no reply within {timeout:?} (connectTimeout) during the request for a session");
    Fault::not_applied(NodeErrorKind::Unreachable, detail).with_cause(Cause::Silent)
}

/// Opens a connection, including the TLS handshake if TLS is configured.
///
/// A ZooKeeper without TLS closes the connection during the handshake, but so does one at its
/// connection limit. A close therefore counts as a TLS error only until the first successful
/// session.
async fn reach(dialer: &Dialer, member: &Endpoint) -> Result<Stream, Diagnosis> {
    let addresses = dialer.resolve(member).await?;
    let (stream, _) = dialer.open_tcp(addresses).await?;

    #[cfg(feature = "_tls")]
    if let Some(tls) = dialer.current_tls().await {
        let handshake = crate::backend::access::tls::handshake(tls.config.clone(), &member.host, stream);
        let mut failure = match dialer.timed("the TLS handshake", handshake).await {
            Ok(stream) => return Ok(Stream::Tls(Box::new(stream))),
            Err(failure) => failure,
        };

        let was_closed = failure.kind != NodeErrorKind::Tls && failure.cause.is_reaction();
        if was_closed {
            failure.remark(&format!("; {LIMIT_QUESTION}"));
        }
        if was_closed && !dialer.was_accepted() {
            failure.kind = NodeErrorKind::Tls;
        }
        return Err(Diagnosis { failure, may_be_full: was_closed });
    }
    Ok(Stream::Tcp(stream))
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener};

    use super::*;
    use crate::backend::connection::fixture::ManualEnv;

    #[tokio::test]
    async fn member_that_resets_during_the_connect_may_be_full() {
        let dialer = Dialer::new(&Default::default(), Default::default(), &(ManualEnv::new() as _)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let member = Endpoint { host: "127.0.0.1".to_owned(), port: listener.local_addr().unwrap().port() };

        // A reset after a shutdown is reported as a broken pipe.
        for shuts_down in [false, true] {
            let mut diagnosis = Box::pin(explain(&dialer, &member, ConnectError::Unexplained));
            assert!(futures::poll!(&mut diagnosis).is_pending());

            let (stream, _) = listener.accept().unwrap();
            if shuts_down {
                stream.shutdown(Shutdown::Write).unwrap();
            }
            stream.set_nonblocking(true).unwrap();
            tokio::net::TcpStream::from_std(stream).unwrap().set_zero_linger().unwrap();

            let Diagnosis { failure, may_be_full } = diagnosis.await;
            assert!(may_be_full && failure.to_string().contains(LIMIT_QUESTION), "{failure}");
            assert_eq!(failure.cause, Cause::Reset);
        }
    }
}
