//! A worker that campaigns, and updates the resource in each term without checking that it still
//! leads.

use std::io;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::{Instant, Leadership, Locks, Term};

use super::candidate::record_loss;
use super::control::Control;
use super::options::{Options, name_of};
use super::update::update;
use crate::history::{ClientEvent, HoldId, Journal};
use crate::resource::ResourceClient;

/// The TTL of a term.
pub(crate) const TTL: Duration = Duration::from_secs(1);

/// The takeover delay after a leader that has not resigned.
pub(crate) const DELAY: Duration = Duration::from_secs(1);

const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Campaigns, leads and resigns until the faults have ended.
pub(super) fn lead(
    options: &Options,
    locks: &Locks,
    journal: &Journal,
    mut resource: Option<ResourceClient>,
    control: &Control,
) -> io::Result<()> {
    let name = name_of(0);
    let election = locks.election(&name).ttl(TTL).takeover_delay(DELAY);

    for hold in 0.. {
        if control.is_calm() {
            break;
        }

        journal.note(ClientEvent::Wants { hold, name: name.clone(), shared: false })?;
        match block_on(election.campaign()) {
            Ok(leadership) => lead_term(options.client, hold, leadership, journal, resource.as_mut())?,
            Err(error) => journal.note(ClientEvent::GaveUp { hold, why: error.to_string() })?,
        }
    }
    Ok(())
}

/// Updates the resource once, and resigns.
fn lead_term(
    client: usize,
    hold: HoldId,
    mut leadership: Leadership,
    journal: &Journal,
    resource: Option<&mut ResourceClient>,
) -> io::Result<()> {
    let token = Some(leadership.epoch().get());
    let valid_until = leadership.valid_until().as_nanos();
    journal.note_at(leadership.acquired_at(), ClientEvent::Acquired { hold, token, valid_until })?;

    let watcher = thread::Builder::new().name("term".to_owned()).spawn({
        let term = leadership.term();
        let journal = journal.clone();
        move || watch(hold, &term, &journal)
    })?;

    if let Some(resource) = resource {
        let element = format!("{client}-{}-{hold}", std::process::id());
        let (fenced, unfenced) = update(resource, &name_of(0), token, &element, || {
            thread::sleep(TTL * 2);
            true
        });
        journal.note(ClientEvent::Added { hold, element, fenced, unfenced })?;
    }

    record_if_valid(hold, &leadership, journal)?;
    journal.note(ClientEvent::Releases { hold })?;
    let outcome = match block_on(leadership.resign()) {
        Ok(()) => "released".to_owned(),
        Err(error) => error.to_string(),
    };
    journal.note(ClientEvent::Released { hold, outcome })?;

    drop(leadership);
    watcher.join().map_err(|_| io::Error::other("a thread that watches a term has panicked"))?
}

/// Returns whether the term is valid, and records that if so.
fn record_if_valid(hold: HoldId, term: &Term, journal: &Journal) -> io::Result<bool> {
    // The clock is read before the check, so a valid term was also valid at that time.
    let now = Instant::now();
    if term.remaining().is_zero() {
        return Ok(false);
    }

    journal.note_at(now, ClientEvent::Holds { hold, valid_until: term.valid_until().as_nanos() })?;
    Ok(true)
}

/// Checks a term until it ends, and records a loss.
fn watch(hold: HoldId, term: &Term, journal: &Journal) -> io::Result<()> {
    while record_if_valid(hold, term, journal)? {
        thread::sleep(CHECK_INTERVAL);
    }

    record_loss(hold, term, journal)
}
