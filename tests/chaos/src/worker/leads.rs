//! A worker that campaigns, and updates the resource in each term without checking that it still leads.

use std::io;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::{Instant, Locks, Term};

use super::control::Control;
use super::options::{Options, name_of};
use super::update::update;
use crate::history::{ClientEvent, HoldId, Journal};
use crate::resource::ResourceClient;

/// The TTL of a term.
pub(crate) const TTL: Duration = Duration::from_secs(1);

/// The takeover delay after a leader that has not resigned.
pub(crate) const DELAY: Duration = Duration::from_secs(1);

const LOOKS: Duration = Duration::from_millis(20);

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
        let mut leadership = match block_on(election.campaign()) {
            Ok(leadership) => leadership,
            Err(error) => {
                journal.note(ClientEvent::GaveUp { hold, why: error.to_string() })?;
                continue;
            }
        };
        let (token, valid_until) = (Some(leadership.epoch().get()), leadership.valid_until().as_nanos());
        journal.note_at(leadership.since(), ClientEvent::Acquired { hold, token, valid_until })?;
        let (term, notes) = (leadership.term(), journal.clone());
        let watch =
            thread::Builder::new().name("term".to_owned()).spawn(move || watch(hold, &term, &notes))?;
        if let Some(resource) = &mut resource {
            let element = format!("{}-{}-{hold}", options.client, std::process::id());
            let (fenced, unfenced) = update(resource, &name, token, &element, || {
                thread::sleep(TTL * 2);
                true
            });
            journal.note(ClientEvent::Added { hold, element, fenced, unfenced })?;
        }
        looks(hold, &leadership, journal)?;
        journal.note(ClientEvent::Releases { hold })?;
        let outcome = block_on(leadership.resign());
        let outcome = outcome.map_or_else(|error| error.to_string(), |()| "released".to_owned());
        journal.note(ClientEvent::Released { hold, outcome })?;
        drop(leadership);
        watch.join().map_err(|_| io::Error::other("a thread that watches a term has panicked"))??;
    }
    Ok(())
}

/// Returns whether the term is valid, and records that if so.
fn looks(hold: HoldId, term: &Term, journal: &Journal) -> io::Result<bool> {
    let now = Instant::now();
    let leads = !term.remaining().is_zero();
    if leads {
        journal.note_at(now, ClientEvent::Holds { hold, valid_until: term.valid_until().as_nanos() })?;
    }
    Ok(leads)
}

/// Checks a term until it ends, and records a loss.
fn watch(hold: HoldId, term: &Term, journal: &Journal) -> io::Result<()> {
    while looks(hold, term, journal)? {
        thread::sleep(LOOKS);
    }
    let Some(reason) = block_on(term.lost()) else { return Ok(()) };
    let valid_until = term.valid_until().as_nanos();
    journal.note(ClientEvent::Lost { hold, why: format!("{reason:?}"), valid_until })
}
