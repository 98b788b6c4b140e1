//! Turns the reports of the clients into rates, latencies and tables.

use std::time::Duration;

use redlock::Instant;

use super::rows::Load;
use crate::contention::client::Account;
use crate::stats::{self, Ratio};
use crate::table::Table;

/// The quantiles of the time to acquire that each client gets a column for.
const QUANTILES: [(&str, f64); 2] = [("median", 0.5), ("p99", 0.99)];

/// The results of one client in one row.
#[derive(Default)]
pub(super) struct Samples {
    pub(super) client: &'static str,
    /// One for each block.
    rates: Vec<f64>,
    waits_millis: Vec<f64>,
    holds_millis: Vec<f64>,
}

impl Samples {
    pub(super) fn of(client: &'static str) -> Self {
        Self { client, ..Self::default() }
    }

    pub(super) fn add_block(&mut self, load: Load, accounts: &[Account], started: Instant, lasts: Duration) {
        self.rates.push(rate(load, accounts, started, lasts));
        for account in accounts {
            self.waits_millis.extend(account.waits_micros.iter().map(|&micros| micros as f64 / 1e3));
            self.holds_millis.extend(account.holds.iter().map(|hold| (hold.end - hold.start) as f64 / 1e6));
        }
    }
}

/// The cycles a second in one block.
fn rate(load: Load, accounts: &[Account], started: Instant, lasts: Duration) -> f64 {
    let waits = accounts.iter().flat_map(|account| &account.waits_micros);
    let took = match load {
        Load::OneLock(_) => return steady_rate(accounts, started, lasts),
        Load::NextTask => Duration::from_micros(waits.clone().sum()),
        Load::Free { .. } | Load::ColdStart => {
            let ended = accounts.iter().map(|account| account.at).max().unwrap_or_default();
            Instant::from_nanos(ended).saturating_since(started)
        }
    };
    waits.count() as f64 / took.as_secs_f64()
}

/// Leaves out the first quarter of a block, in which pollers are in step, and the turns after its
/// end, which have fewer rivals.
fn steady_rate(accounts: &[Account], started: Instant, lasts: Duration) -> f64 {
    let warm_up = lasts / 4;
    let window = started.saturating_add(warm_up).as_nanos()..started.saturating_add(lasts).as_nanos();
    let holds = accounts.iter().flat_map(|account| &account.holds);
    holds.filter(|hold| window.contains(&hold.start)).count() as f64 / (lasts - warm_up).as_secs_f64()
}

/// The results of one row.
pub(super) struct Measured {
    pub(super) label: String,
    pub(super) load: Load,
    /// The library's come first.
    pub(super) samples: Vec<Samples>,
}

impl Measured {
    /// A cell for each of these clients, with a dash for those that the row leaves out.
    fn cells(&self, clients: &[&str], cell: impl Fn(&Samples) -> String) -> Vec<String> {
        let find = |client: &&str| self.samples.iter().find(|samples| samples.client == *client);
        clients.iter().map(|client| find(client).map_or_else(|| "-".to_owned(), &cell)).collect()
    }

    fn median_rate(&self, samples: &Samples) -> String {
        let rate = stats::median(&samples.rates);
        if self.load == Load::NextTask { format!("{} ms", rounded(1e3 / rate)) } else { rounded(rate) }
    }
}

/// The clients of any of these rows. The library comes first.
fn clients(rows: &[Measured]) -> Vec<&'static str> {
    let mut clients = Vec::new();
    for samples in rows.iter().flat_map(|row| &row.samples) {
        if !clients.contains(&samples.client) {
            clients.push(samples.client);
        }
    }
    clients
}

pub(super) fn rates(rows: &[Measured]) -> Table {
    let clients = clients(rows);
    let peers = &clients[1..];
    let mut headings = vec!["cycles/s".to_owned()];
    headings.extend(clients.iter().map(|&client| client.to_owned()));
    headings.extend(peers.iter().map(|peer| format!("redlock/{peer}")));

    let mut table = Table::new(headings);
    for row in rows {
        let mut cells = vec![row.label.clone()];
        cells.extend(row.cells(&clients, |samples| row.median_rate(samples)));
        cells.extend(row.cells(peers, |peer| Ratio::told(Ratio::paired(&row.samples[0].rates, &peer.rates))));
        table.row(cells);
    }
    table
}

pub(super) fn latencies(rows: &[Measured]) -> Table {
    let clients = clients(rows);
    let mut headings = vec!["acquire, ms".to_owned()];
    for (quantile, _) in QUANTILES {
        headings.extend(clients.iter().map(|client| format!("{client} {quantile}")));
    }

    let mut table = Table::new(headings);
    for row in rows {
        let mut cells = vec![row.label.clone()];
        for (_, share) in QUANTILES {
            cells.extend(row.cells(&clients, |samples| rounded(stats::share(&samples.waits_millis, share))));
        }
        table.row(cells);
    }
    table
}

/// The median hold in the rows with one lock, in milliseconds.
pub(super) fn median_hold<'a>(rows: impl Iterator<Item = &'a Measured>) -> Option<f64> {
    let contended = rows.filter(|row| matches!(row.load, Load::OneLock(_)));
    let samples = contended.flat_map(|row| &row.samples);
    let holds: Vec<_> = samples.flat_map(|samples| &samples.holds_millis).copied().collect();
    (!holds.is_empty()).then(|| stats::median(&holds))
}

fn rounded(value: f64) -> String {
    format!("{value:.*}", usize::from(value < 20.0))
}

#[test]
fn steady_rate_ignores_the_start_and_the_last_turns() {
    let mut account = Account::default();
    for millis in [0, 999, 1_000, 2_000, 3_999, 4_000] {
        account.holds.push(millis * 1_000_000..(millis + 1) * 1_000_000);
    }
    assert_eq!(steady_rate(&[account], Instant::from_nanos(0), Duration::from_secs(4)), 1.0);
}
