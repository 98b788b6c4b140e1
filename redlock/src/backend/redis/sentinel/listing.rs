//! Parses the lists of replicas that masters and sentinels report.

use std::time::Duration;

use fred::interfaces::Resp3Frame;
use fred::types::Value;

use super::endpoint;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::reply::{self, value_of};
use crate::backend::redis::codec::server_info::field;
use crate::backend::redis::session::server_reads::info_text;
use crate::backend::redis::transport::connection::Connection;
use crate::backend::settings::endpoint::Endpoint;
use crate::node::NodeErrorKind;
use crate::protocol::safety::failover::{ListedReplica, MAX_REPLICAS};

/// A master's `INFO replication`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MasterInfo {
    pub(super) replication_id: String,
    /// The replication id of the previous master, which this one replaced.
    pub(super) predecessor_id: String,
    /// The master's current replication offset.
    pub(super) offset: u64,
    pub(super) replicas: Vec<ListedReplica<Endpoint>>,
    /// Whether `min-replicas-to-write` is enabled, and no replica is recent enough to count for it.
    pub(super) is_isolated: bool,
}

/// An entry in a reply to `SENTINEL REPLICAS`.
#[derive(Debug, Clone)]
pub(super) struct MonitoredReplica {
    pub(super) address: Endpoint,
    /// Whether this sentinel is leading a failover and has chosen this replica for promotion.
    pub(super) is_promoted: bool,
    /// Whether this sentinel could choose this replica for promotion.
    pub(super) is_eligible: bool,
    /// The age of the oldest ping without a reply.
    pub(super) silence: Duration,
    /// This sentinel's `down-after-milliseconds`, which a replica inherits from its master.
    pub(super) down_after: Option<Duration>,
    /// The time since this sentinel last saw it as a master, or began to monitor it.
    pub(super) replica_for: Option<Duration>,
}

pub(super) async fn read_info(connection: &Connection, sections: Vec<Value>) -> Result<String, Fault> {
    let frame = connection.call_unbounded("INFO", sections).await.of_command("INFO", false)?;
    info_text(&frame).map(str::to_owned)
}

impl MasterInfo {
    pub(super) fn parse(info: &str) -> Result<Self, Fault> {
        if field(info, "role") != Some("master") {
            return Err(Fault::not_applied(NodeErrorKind::NotReady, "the server is no longer a master"));
        }

        let lines = (0..MAX_REPLICAS).map_while(|index| field(info, &format!("slave{index}")));
        Ok(Self {
            replication_id: field(info, "master_replid").unwrap_or_default().to_owned(),
            predecessor_id: field(info, "master_replid2").unwrap_or_default().to_owned(),
            // If the offset is missing, use the maximum, so that no replica appears to be up to
            // date.
            offset: number(field(info, "master_repl_offset")).unwrap_or(u64::MAX),
            replicas: lines.filter_map(parse_listed).collect(),
            is_isolated: field(info, "min_slaves_good_slaves") == Some("0"),
        })
    }
}

/// Parses one `slaveN` line. Returns `None` for a backup client, which appears as a replica with
/// port 0.
fn parse_listed(line: &str) -> Option<ListedReplica<Endpoint>> {
    let value = |name| line.split(',').find_map(|pair| pair.strip_prefix(name));
    let is_online = value("state=") == Some("online");

    Some(ListedReplica {
        address: endpoint(value("ip="), value("port="))?,
        acknowledged: if is_online { number(value("offset=")) } else { None },
        lag: Duration::from_secs(number(value("lag=")).unwrap_or(0)),
    })
}

impl MonitoredReplica {
    pub(super) fn parse_all(frame: &Resp3Frame) -> Vec<Self> {
        reply::items(frame).iter().filter_map(Self::parse).collect()
    }

    fn parse(frame: &Resp3Frame) -> Option<Self> {
        let fields = reply::texts(frame)?;
        let value = |name| value_of(&fields, name);
        let has_flag = |wanted| value("flags").unwrap_or_default().split(',').any(|flag| flag == wanted);

        // Sentinels never forget a server, so they also list a replaced master. Its `runid` is
        // empty until it replies.
        let has_replied = value("runid") != Some("");

        let role_age = number(value("role-reported-time")).map(Duration::from_millis);
        let is_master = value("role-reported") == Some("master");

        Some(Self {
            address: endpoint(value("ip"), value("port"))?,
            is_promoted: has_flag("promoted"),
            is_eligible: has_replied && !has_flag("s_down"),
            silence: Duration::from_millis(number(value("last-ping-sent")).unwrap_or(0)),
            down_after: number(value("down-after-milliseconds")).map(Duration::from_millis),
            replica_for: if is_master { Some(Duration::ZERO) } else { role_age },
        })
    }
}

/// The number of replicas that a sentinel knows, from its description of their master.
pub(super) fn count_of_replicas(description: &Resp3Frame) -> Option<usize> {
    value_of(&reply::texts(description)?, "num-slaves")?.parse().ok()
}

/// The number of backup clients in a reply to `SENTINEL REPLICAS`. A sentinel permanently counts
/// each as a replica, but can never promote it, because its port is 0.
pub(super) fn count_of_backups(replicas: &Resp3Frame) -> usize {
    reply::items(replicas)
        .iter()
        .filter_map(reply::texts)
        .filter(|fields| value_of(fields, "port") == Some("0"))
        .count()
}

fn number(text: Option<&str>) -> Option<u64> {
    text?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::redis::sentinel::suspects::predecessor_id;
    use crate::backend::redis::tests::recorded::RECORDINGS;

    fn replica(port: u16, acknowledged: Option<u64>, lag: u64) -> ListedReplica<Endpoint> {
        let address = Endpoint { host: "h".to_owned(), port };
        ListedReplica { address, acknowledged, lag: Duration::from_secs(lag) }
    }

    #[test]
    fn sentinels_choose_no_replica_that_is_down_or_has_never_replied() {
        for (run_id, flags, is_eligible, is_promoted) in [
            ("id", "slave", true, false),
            ("id", "slave,promoted", true, true),
            ("id", "s_down,slave", false, false),
            ("", "slave", false, false),
        ] {
            let fields = ["ip", "h", "port", "1", "runid", run_id, "flags", flags, "last-ping-sent", "40"];
            let data = fields.map(|text| Resp3Frame::BlobString { data: text.into(), attributes: None });
            let replica =
                MonitoredReplica::parse(&Resp3Frame::Array { data: data.into(), attributes: None }).unwrap();

            assert_eq!((replica.is_eligible, replica.is_promoted), (is_eligible, is_promoted), "{fields:?}");
            assert_eq!(replica.silence, Duration::from_millis(40));
        }
    }

    #[test]
    fn every_version_lists_its_replica_and_names_its_predecessor() {
        for recording in RECORDINGS {
            let master = MasterInfo::parse(&recording.section("master")).unwrap();

            let [replica] = &master.replicas[..] else { panic!("{}: {master:?}", recording.name) };
            assert!(replica.acknowledged.is_some_and(|offset| offset <= master.offset), "{master:?}");
            assert!(master.offset < u64::MAX && !master.is_isolated, "{master:?}");
            assert_eq!(predecessor_id(&recording.section("promoted")), Some(&*master.replication_id));
        }
    }

    #[test]
    fn listing_skips_backups_and_trusts_only_online_offsets() {
        let info = "role:master\r\nslave0:ip=h,port=1,state=online,offset=7,lag=0\r\n\
                    slave1:ip=h,port=0,state=online\r\nslave2:ip=h,port=2,state=wait_bgsave,offset=9\r\n\
                    slave3:ip=h,port=3,state=online,offset=2,lag=40\r\nmaster_replid:old\r\nmaster_repl_offset:9";
        let replicas = vec![replica(1, Some(7), 0), replica(2, None, 0), replica(3, Some(2), 40)];
        let expected = MasterInfo {
            replication_id: "old".to_owned(),
            predecessor_id: String::new(),
            offset: 9,
            replicas,
            is_isolated: false,
        };

        assert_eq!(MasterInfo::parse(info), Ok(expected));
        assert!(MasterInfo::parse("role:slave\r\n").is_err());
    }
}
