//! Acquire and release on nodes that are as far away as another machine of the same data centre.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use redlock::testing::servers::RedisFleet;

use super::Result;
use super::contender::{FRED, OURS, RSLOCK, entry};
use super::figures::{Metric, extent};
use super::section::Section;
use super::yardstick::{self, Effort};

/// What every message takes, each way. Timers of tokio are too coarse for it, and so are the delays of [`redlock_testkit::network`].
const WAY: Duration = Duration::from_micros(500);

pub fn run(effort: &Effort) -> Result<Section> {
    let fleet = RedisFleet::start(5)?;
    let urls = fleet.iter().zip(fleet.admin_urls()).map(|(server, url)| {
        let address = server.address();
        Ok(url.replace(&address, &far(address.clone())?))
    });
    let urls = urls.collect::<io::Result<Vec<_>>>()?;
    let entries = [OURS, FRED, RSLOCK].map(entry).into();
    let all = yardstick::measure("distance", entries, &urls, &[1], effort)?;
    let section = Section::new("Nodes on other machines").text(format!(
        "One task, free locks, five nodes. Every message passes a proxy that holds it for {} ms, as a network would. Each library has its \
         defaults; only redlock's locks have fencing tokens. The CPU is that of the proxies, too. {}",
        WAY.as_secs_f64() * 1e3, extent(&all)
    ));
    let Some(measured) = all.first() else { return Ok(section) };
    let acquire = |name| measured.median(name, Metric::AcquireMedian).unwrap_or(f64::NAN);
    Ok(section.table(measured.in_full()).verdict(
        "nodes 0.5 ms away: acquire takes at most 50 us more than a bare `SET NX`",
        format!("{:+.0} us", acquire(OURS) - acquire(FRED)),
    ))
}

/// The address of a proxy to this server. It runs until the process ends.
fn far(server: String) -> io::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    thread::spawn(move || {
        for client in listener.incoming() {
            // A client whose connection fails tells so itself.
            let _ = client.and_then(|client| connect(client, &server));
        }
    });
    Ok(address)
}

fn connect(client: TcpStream, server: &str) -> io::Result<()> {
    let server = TcpStream::connect(server)?;
    for (from, to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
        to.set_nodelay(true)?;
        thread::spawn(move || pass(from, to));
    }
    Ok(())
}

/// Passes everything on, late. One task has one message under way at a time, so none waits for the one before.
fn pass(mut from: TcpStream, mut to: TcpStream) {
    let mut bytes = [0; 16_384];
    while let Ok(count @ 1..) = from.read(&mut bytes) {
        thread::sleep(WAY);
        if to.write_all(&bytes[..count]).is_err() {
            break;
        }
    }
    // It may have ended already.
    let _ = to.shutdown(std::net::Shutdown::Write);
}
