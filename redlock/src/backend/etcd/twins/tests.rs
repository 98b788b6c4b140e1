//! Compares replies of real servers that have the same cluster id.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use super::*;
use crate::backend::connection::dial::Dialer;
use crate::backend::connection::fixture::{ManualEnv, TEST_TIMEOUT, local};
use crate::backend::etcd::evidence::Survey;
use crate::backend::etcd::member::Member;
use crate::backend::etcd::session::Transport;
use crate::env::RealEnv;
use crate::testing::servers::EtcdEnsemble;

/// Starts a single-member cluster with a fixed cluster id. etcd derives its ids from the advertised
/// peer URL, but never connects to that URL.
fn start_twin() -> EtcdEnsemble {
    let options = EtcdEnsemble::options().args([
        "--unsafe-no-fsync",
        "--initial-advertise-peer-urls=http://127.0.0.1:2380",
        "--initial-cluster=m0=http://127.0.0.1:2380",
    ]);
    options.start(1).unwrap()
}

/// Connects to `server`, and returns an address that is recorded as belonging to `twin`.
async fn known_as(twin: i64, server: &EtcdEnsemble) -> Address {
    let port = server.addresses()[0].rsplit(':').next().unwrap().parse().unwrap();
    let dialer = Dialer::new(&Default::default(), Default::default(), &(ManualEnv::new() as _)).unwrap();
    let member = Member::new(local(port), &Transport::new(dialer));
    let session = member.session().await.unwrap();
    let membership = session.call(Membership::read).await.unwrap();

    let mut address = Survey::new(&[member]).addresses.remove(0);
    address.reply = Some(Identified { cluster: Cluster { id: membership.cluster_id, twin }, membership });
    address.socket = session.socket();
    address
}

fn unknown(address: &Address) -> Address {
    Address { reply: None, ..address.clone() }
}

fn disconnected(address: &Address) -> Address {
    Address { socket: None, ..address.clone() }
}

fn with_other_id(address: &Address) -> Address {
    let mut address = address.clone();
    address.reply.as_mut().unwrap().cluster.id ^= 1;
    address
}

/// Queries the first address again, and determines which cluster its reply belongs to.
async fn place_first(addresses: &[Address]) -> Placement {
    // Each comparison needs a random lease id.
    let env = RealEnv::start(|_| ()).unwrap();
    let session = addresses[0].member.session().await.unwrap();
    let membership = session.call(Membership::read).await.unwrap();

    let comparison = Comparison { addresses, index: 0, membership: &membership };
    let placement = comparison.place(&session, &env, TEST_TIMEOUT).await.unwrap();
    assert_eq!(placement.cluster.id, membership.cluster_id);
    placement
}

#[tokio::test]
async fn address_stays_a_twin_while_no_other_can_be_compared() {
    let server = start_twin();
    let twin = known_as(1, &server).await;
    let first = known_as(0, &server).await;

    for other in [disconnected(&first), unknown(&first), with_other_id(&first)] {
        assert_eq!(place_first(&[twin.clone(), other]).await.cluster.twin, 1);
    }

    // A twin number does not carry over to a different cluster id.
    assert_eq!(place_first(&[with_other_id(&twin)]).await.cluster.twin, 0);
}

#[tokio::test]
async fn lease_test_tells_twins_apart() {
    let server = start_twin();
    let other_server = start_twin();
    let ours = known_as(3, &server).await;
    let other = known_as(0, &other_server).await;

    for (rule, addresses, twin) in [
        ("a new twin is found", vec![unknown(&ours), other.clone()], 1),
        ("it gets an unused number", vec![unknown(&ours), other.clone(), disconnected(&ours)], 4),
        ("a known twin keeps its number", vec![ours.clone(), other.clone()], 3),
        ("a second address joins its twin", vec![unknown(&ours), other.clone(), ours.clone()], 3),
        ("an earlier reply is no proof", vec![known_as(0, &server).await, other.clone()], 1),
    ] {
        let placement = place_first(&addresses).await;
        assert_eq!(placement.cluster.twin, twin, "{rule}");
        assert!(placement.untested.is_empty(), "{rule}");
    }

    // Nothing is awaited between the kill and the comparison, so the address still looks connected.
    let session = ours.member.session().await.unwrap();
    let membership = ours.reply.clone().unwrap().membership;
    other_server.member(0).kill();

    let comparison = Comparison { addresses: &[ours, other], index: 0, membership: &membership };
    let placement = comparison.place(&session, &*ManualEnv::new(), TEST_TIMEOUT).await.unwrap();
    assert_eq!(placement.untested, [1], "an address whose test has failed must be compared again");
}
