//! Which server is the master now, as Redis Sentinel has it.
//!
//! All sentinels are asked at once, and the majority decides. A sentinel that was cut off together with a
//! former master goes on naming it.

use std::time::Duration;

use fred::interfaces::Resp3Frame;
use futures::StreamExt;
use futures::future::{FutureExt, pending};
use futures::stream::FuturesUnordered;

use super::config::RedisConfig;
use super::failure::not_redis;
use super::link::Core;
use super::reply;
use super::topology::Topology;
use crate::backend::common::endpoint::{Endpoint, join};
use crate::backend::common::failure::{Failure, permanent_kind};
use crate::node::NodeErrorKind;

/// About how often sentinels are asked whether the master is still the one that we are connected to.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Where to connect to now: the configuration of that one server.
pub(super) async fn find(core: &Core) -> Result<RedisConfig, Failure> {
    let Topology::Sentinel { master_name, sentinels } = &core.config.topology else {
        return Ok(core.config.clone());
    };
    let replies = ask_all(core, master_name, sentinels).await;
    let random = usize::try_from(core.env.jitter()).unwrap_or(0);
    replies
        .master(random)
        .map(|master| core.config.at(&master))
        .map_err(|why| why.say(master_name, sentinels))
}

/// Completes when most sentinels name another master than the one at `current`.
pub(super) async fn moved(core: &Core, current: &RedisConfig) -> Failure {
    let Topology::Sentinel { master_name, sentinels } = &core.config.topology else {
        return pending().await;
    };
    let current = current.endpoint();
    for turn in core.env.jitter() % 64.. {
        let mut pause = LOOK_EVERY / 2 + Duration::from_nanos(core.env.jitter() % 2_500_000_000);
        if sentinels.iter().any(Endpoint::is_name) {
            // Each query resolves the name again, and so notices that it has moved to other sentinels.
            pause = pause.min(core.config.access.resolve_interval);
        }
        core.env.sleep_until(core.env.now().saturating_add(pause)).await;
        // One sentinel is asked at a time. The others are asked only if it names another master.
        let Some(one) = sentinels.get(usize::try_from(turn).unwrap_or(0) % sentinels.len().max(1)) else {
            break;
        };
        match ask_one(core, master_name, one).await {
            Ok(Some(master)) if master != current => {}
            _ => continue,
        }
        if let Some(master) = ask_all(core, master_name, sentinels).await.named_by_most()
            && master != current
        {
            let detail = format!("the sentinels name {master} as the master, and no longer {current}");
            return Failure::new(NodeErrorKind::Unreachable, detail);
        }
    }
    pending().await
}

/// Asks all at once; returns when more than half of them agree, or all have replied or failed.
async fn ask_all(core: &Core, master_name: &str, sentinels: &[Endpoint]) -> Replies {
    let ask = |sentinel| ask_one(core, master_name, sentinel).map(move |reply| (sentinel, reply));
    let mut asked: FuturesUnordered<_> = sentinels.iter().map(ask).collect();
    let mut replies = Replies { asked: sentinels.len(), ..Replies::default() };
    while let Some((sentinel, reply)) = asked.next().await {
        match reply {
            Ok(Some(master)) => replies.count(master),
            Ok(None) => replies.unknown += 1,
            Err(failure) => replies.failed.push((sentinel.clone(), failure)),
        }
        let first_is_enough = !core.protections.sentinel_majority() && !replies.named.is_empty();
        if replies.named_by_most().is_some() || first_is_enough {
            break;
        }
    }
    replies
}

/// `None`: it does not know a master of that name.
async fn ask_one(core: &Core, master_name: &str, sentinel: &Endpoint) -> Result<Option<Endpoint>, Failure> {
    let arguments = vec!["get-master-addr-by-name".into(), master_name.into()];
    let config = core.config.at_sentinel(sentinel);
    let frame =
        core.queries.ask(&config, &core.dialer, "SENTINEL", arguments).await.map_err(|mut failure| {
            if failure.kind == NodeErrorKind::Denied {
                failure.detail +=
                    " (sentinels have their own login: sentinelPassword or sentinelPasswordFile)";
            }
            failure
        })?;
    read(&frame)
}

fn read(frame: &Resp3Frame) -> Result<Option<Endpoint>, Failure> {
    let malformed = || not_redis("its reply about the master is not a host and port; is it a sentinel?");
    let data = match frame {
        Resp3Frame::Null => return Ok(None),
        Resp3Frame::Array { data, .. } => data.as_slice(),
        _ => return Err(malformed()),
    };
    let [host, port] = data else { return Err(malformed()) };
    let port = reply::text(port).and_then(|port| port.parse().ok());
    let address = reply::text(host).zip(port).and_then(|(host, port)| Endpoint::from_server(host, port));
    address.map(Some).ok_or_else(malformed)
}

/// The replies of several sentinels.
#[derive(Debug, Default)]
struct Replies {
    asked: usize,
    /// Each master that was named, and by how many.
    named: Vec<(Endpoint, usize)>,
    /// How many know no master of that name.
    unknown: usize,
    failed: Vec<(Endpoint, Failure)>,
}

impl Replies {
    fn count(&mut self, master: Endpoint) {
        match self.named.iter_mut().find(|(named, _)| *named == master) {
            Some((_, votes)) => *votes += 1,
            None => self.named.push((master, 1)),
        }
    }

    /// The master that more than half of all sentinels name.
    fn named_by_most(&self) -> Option<Endpoint> {
        self.named.iter().find(|(_, votes)| votes * 2 > self.asked).map(|(master, _)| master.clone())
    }

    /// The master that was named most often. Among equals `random` decides, so that another attempt tries
    /// another one.
    fn master(self, random: usize) -> Result<Endpoint, NoMaster> {
        let most = self.named.iter().map(|&(_, votes)| votes).max().unwrap_or(0);
        let mut best: Vec<_> = self.named.iter().filter(|&&(_, votes)| votes == most).collect();
        match best.len() {
            0 => Err(NoMaster { unknown: self.unknown, failed: self.failed }),
            equals => Ok(best.swap_remove(random % equals).0.clone()),
        }
    }
}

/// No sentinel has named a master.
#[derive(Debug)]
struct NoMaster {
    unknown: usize,
    failed: Vec<(Endpoint, Failure)>,
}

impl NoMaster {
    fn say(self, master_name: &str, sentinels: &[Endpoint]) -> Failure {
        let failed: Vec<_> =
            self.failed.iter().map(|(sentinel, failure)| format!("{sentinel}: {}", failure.detail)).collect();
        let failed = failed.join("; ");
        let unknown = std::iter::repeat_n(NodeErrorKind::Unsupported, self.unknown);
        let kinds = unknown.chain(self.failed.iter().map(|(_, failure)| failure.kind));
        let kind = permanent_kind(kinds).unwrap_or(NodeErrorKind::Unreachable);
        if self.unknown > 0 {
            let others = if failed.is_empty() { failed } else { format!("; {failed}") };
            let detail = format!(
                "no sentinel knows a master called `{master_name}` (asked: {}{others}); expected the name in their \
                 `sentinel monitor` line",
                join(sentinels)
            );
            return Failure::new(kind, detail);
        }
        let detail = format!("no sentinel has named the master `{master_name}`: {failed}");
        Failure::new(kind, detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> Endpoint {
        Endpoint { host: "h".to_owned(), port }
    }

    fn replies(asked: usize, named: &[u16]) -> Replies {
        let mut replies = Replies { asked, ..Replies::default() };
        named.iter().for_each(|&port| replies.count(address(port)));
        replies
    }

    #[test]
    fn sentinel_majority_beats_the_first_reply() {
        assert_eq!(replies(3, &[1, 2, 2]).named_by_most(), Some(address(2)));
        assert_eq!(replies(3, &[1, 2, 2]).master(0).unwrap(), address(2));
        assert_eq!(replies(3, &[1, 2]).named_by_most(), None, "one is still missing");
        assert_eq!(replies(2, &[1]).named_by_most(), None, "half is not most");
        assert_eq!(replies(1, &[1]).named_by_most(), Some(address(1)));
    }

    #[test]
    fn most_frequent_master_is_tried_and_ties_rotate() {
        assert_eq!(replies(5, &[1, 2, 2]).master(0).unwrap(), address(2));
        assert_eq!(replies(3, &[1]).master(7).unwrap(), address(1));
        assert_eq!(replies(3, &[1, 2]).master(0).unwrap(), address(1));
        assert_eq!(replies(3, &[1, 2]).master(1).unwrap(), address(2));
    }

    #[test]
    fn error_lists_each_sentinel() {
        let unreachable = (address(1), Failure::new(NodeErrorKind::Unreachable, "connection refused"));
        let denied = (address(2), Failure::new(NodeErrorKind::Denied, "NOAUTH"));
        let failed = vec![unreachable.clone(), denied];
        let failure = NoMaster { unknown: 0, failed }.say("m", &[]);
        assert_eq!(failure.kind, NodeErrorKind::Denied);
        assert_eq!(
            failure.detail,
            "no sentinel has named the master `m`: h:1: connection refused; h:2: NOAUTH"
        );
        let failure = NoMaster { unknown: 0, failed: vec![unreachable] }.say("m", &[]);
        assert_eq!(failure.kind, NodeErrorKind::Unreachable);
    }

    #[test]
    fn reply_is_an_address_or_null() {
        let text = |text: &str| Resp3Frame::BlobString { data: text.to_owned().into(), attributes: None };
        let array = |texts: &[&str]| Resp3Frame::Array {
            data: texts.iter().map(|&item| text(item)).collect(),
            attributes: None,
        };
        assert_eq!(read(&array(&["h", "7"])).unwrap(), Some(address(7)));
        assert_eq!(read(&Resp3Frame::Null).unwrap(), None);
        for bad in [
            array(&[]),
            array(&["h"]),
            array(&["h", "0"]),
            array(&["h", "x"]),
            array(&["a b", "1"]),
            text("h"),
        ] {
            assert_eq!(read(&bad).unwrap_err().kind, NodeErrorKind::Protocol, "{bad:?}");
        }
    }
}
