//! Changes to the content of messages: false replies in RESP, and other lines in a text protocol.

use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::held::{Inlet, Mark};
use super::injector::Chooser;
use super::proxy::Proxy;
use crate::armed::ArmedFault;

/// The treatment of the reply to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Treatment {
    Pass,
    Replace(Vec<u8>),
    /// Omits the reply, and keeps the connection open.
    Lose,
    /// Sends the reply again, just before the next one.
    Repeat,
    /// Sends the reply behind the next one.
    Swap,
    /// Sends these unsolicited bytes before the reply.
    Precede(Vec<u8>),
    /// Sends these bytes after the reply.
    Append(Vec<u8>),
    /// Sends this many bytes of the reply, and closes the connection.
    CutAfter(usize),
    /// Sends this many bytes of the reply, and then stays silent.
    SilentAfter(usize),
    /// Sends these bytes instead, and closes the connection.
    ReplaceAndClose(Vec<u8>),
    /// Delays the reply, and all replies behind it.
    Late(Duration),
    /// Sends the first bytes, and then repeats the second ones with this pause until the client
    /// disconnects.
    Endless(Vec<u8>, Vec<u8>, Duration),
}

/// A request's words; the first two, which name the command, in upper case.
pub type Request = [String];

/// Returns the replacement of a line, if there is one. Neither has a line ending.
pub type Rewrite = fn(&str) -> Option<String>;

/// Returns the words of a command as a [`Request`].
fn request(words: &[String]) -> Vec<String> {
    let mut words = words.to_vec();
    words.iter_mut().take(2).for_each(|word| word.make_ascii_uppercase());
    words
}

type Behaviour = Arc<dyn Fn(&Request) -> Treatment + Send + Sync>;
type Spy = Arc<dyn Fn(&Request) + Send + Sync>;

/// A treatment other than [`Treatment::Pass`], and the fault that has chosen it.
pub(super) type Falsification = (Treatment, ArmedFault);

#[derive(Clone, Default)]
pub(super) struct Tampering {
    pub(super) behaviour: Option<(Behaviour, ArmedFault)>,
    pub(super) chooser: Option<Chooser>,
    pub(super) spies: Vec<Spy>,
    pub(super) request_lines: Option<(Rewrite, ArmedFault)>,
    pub(super) reply_lines: Option<(Rewrite, ArmedFault)>,
}

impl Tampering {
    /// Shows a command to the spies, and decides whether to falsify its reply.
    pub(super) fn on_command(self, words: &[String]) -> Option<Falsification> {
        for spy in &self.spies {
            spy(&request(words));
        }

        let (choose, fault) = self.behaviour?;
        match choose(&request(words)) {
            Treatment::Pass => None,
            treatment => Some((treatment, fault)),
        }
    }
}

impl fmt::Debug for Tampering {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tampering").finish_non_exhaustive()
    }
}

/// Shows only the start of false bytes, which can be a megabyte long.
impl fmt::Display for Treatment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, bytes) = match self {
            Self::Replace(bytes) => ("Replace", bytes),
            Self::Precede(bytes) => ("Precede", bytes),
            Self::Append(bytes) => ("Append", bytes),
            Self::ReplaceAndClose(bytes) => ("ReplaceAndClose", bytes),
            Self::Endless(bytes, ..) => ("Endless", bytes),
            _ => return write!(f, "{self:?}"),
        };
        write!(f, "{name}({})", bytes[..bytes.len().min(60)].escape_ascii())
    }
}

impl Treatment {
    /// Sends the client a falsified `reply`, and breaks if the connection is to end.
    /// `drained` discards the server's output until the server closes the connection.
    pub(super) async fn apply(
        self,
        reply: &[u8],
        proxy: &Proxy,
        client: &Inlet,
        drained: impl Future<Output = ()>,
    ) -> ControlFlow<()> {
        let send = |bytes: &[u8]| client.put(bytes.to_vec(), Some(proxy.count()), Mark::Nothing, None);
        let first = match &self {
            Self::Pass | Self::Repeat => reply,
            Self::Lose | Self::Swap => return ControlFlow::Continue(()),
            Self::Late(by) => {
                sleep(*by).await;
                reply
            }
            Self::Replace(bytes) | Self::ReplaceAndClose(bytes) | Self::Endless(bytes, ..) => bytes,
            Self::Precede(bytes) => &[bytes, reply].concat(),
            Self::Append(bytes) => &[reply, bytes].concat(),
            Self::CutAfter(count) | Self::SilentAfter(count) => &reply[..reply.len().min(*count)],
        };
        send(first).await;
        match &self {
            Self::CutAfter(_) | Self::ReplaceAndClose(_) => {}
            Self::SilentAfter(_) => drained.await,
            Self::Endless(_, again, pause) => {
                let flood = async {
                    loop {
                        send(again).await;
                        proxy.count_flood(again.len());
                        sleep(*pause).await;
                    }
                };
                tokio::select! {
                    () = drained => {}
                    () = flood => {}
                }
            }
            _ => return ControlFlow::Continue(()),
        }
        ControlFlow::Break(())
    }
}

pub(super) fn rewrite_lines(bytes: &[u8], rewrite: Rewrite, fault: &ArmedFault) -> Vec<u8> {
    let lines = bytes.split_inclusive(|&byte| byte == b'\n').flat_map(|line| {
        let changed = str::from_utf8(line).ok().and_then(|line| rewrite(line.trim_end()));
        let Some(changed) = changed else { return line.to_vec() };

        fault.fire();
        format!("{changed}\r\n").into_bytes()
    });
    lines.collect()
}
