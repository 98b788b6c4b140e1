//! Opens the fleet that `--fleet` names.

use redlock_testkit::servers::Layout;

use super::store::StoreFleet;
use super::{Fleet, FleetError, ProcessFleet, SentinelFleet, UrlFleet};
use crate::value::items;

/// The kinds of fleets that the tool can start, each with its default number of nodes.
pub const KINDS: [(&str, usize); 7] = [
    ("process", 5),
    ("docker", 5),
    ("sentinel", 1),
    ("memcached", 5),
    ("etcd", 3),
    ("zookeeper", 3),
    ("file", 1),
];

pub fn nodes_by_default(kind: &str) -> usize {
    KINDS.iter().find(|(name, _)| *name == kind).map_or(1, |&(_, nodes)| nodes)
}

/// Starts one of [`KINDS`], or connects to Redis URLs that are separated by commas.
/// Each URL is one node, on which clients lock under [`UrlFleet::PREFIX`].
pub fn open(kind: &str, nodes: usize) -> Result<Box<dyn Fleet>, FleetError> {
    match kind {
        "process" => Ok(Box::new(ProcessFleet::start(nodes)?)),
        #[cfg(feature = "docker")]
        "docker" => Ok(Box::new(super::docker::DockerFleet::start(nodes)?)),
        #[cfg(not(feature = "docker"))]
        "docker" => Err(FleetError::NotBuilt { feature: "docker", hint: ", or use --fleet process" }),
        "sentinel" => Ok(Box::new(SentinelFleet::start(nodes)?)),
        "memcached" => Ok(Box::new(StoreFleet::start(Layout::ThreeMemcached, nodes)?)),
        "etcd" => Ok(Box::new(StoreFleet::start(Layout::Etcd, nodes)?)),
        "zookeeper" => Ok(Box::new(StoreFleet::start(Layout::ZooKeeper, nodes)?)),
        "file" => Ok(Box::new(StoreFleet::start(Layout::Directory, nodes)?)),
        urls if urls.contains("://") => {
            let urls = items(urls).map(str::to_owned);
            Ok(Box::new(UrlFleet::new(urls.collect())?))
        }
        other => Err(unknown_kind(other)),
    }
}

fn unknown_kind(kind: &str) -> FleetError {
    // A URL without its scheme may have a password before the address.
    let kind = match kind.rsplit_once('@') {
        Some((_, address)) => format!("***@{address}"),
        None => kind.to_owned(),
    };

    let kinds = KINDS.map(|(name, _)| name).join(", ");
    let detail = format!(
        "there is no fleet `{kind}`; expected one of {kinds}, or URLs such as \
         redis://10.0.0.1:6379,redis://10.0.0.2:6379,redis://10.0.0.3:6379"
    );
    FleetError::Failed { node: "--fleet".to_owned(), detail }
}
