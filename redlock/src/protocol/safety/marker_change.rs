//! Computes the new marker for a [`MarkRequest`], on every store that keeps one.

use std::time::Duration;

use crate::id::{Incarnation, Mark, MarkRequest, Marker, NodeSetConfig, micros};

/// A marker, and the start of its quarantine in microseconds on the server's clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoredMarker {
    pub(crate) marker: Marker,
    pub(crate) born: u64,
}

/// When the quarantine in a new marker starts and ends.
#[derive(Clone, Copy)]
pub(crate) enum QuarantineTimes {
    /// The quarantine starts and ends at these times on the server's clock, in microseconds.
    Fixed { start: u64, end: u64 },
    /// The quarantine starts when the marker is written, and lasts this long.
    FromNow(Duration),
}

/// The content of a new marker.
pub(crate) struct NewMarker<'a> {
    pub(crate) incarnation: Incarnation,
    pub(crate) config: &'a NodeSetConfig,
    pub(crate) times: QuarantineTimes,
    pub(crate) floor: Option<u64>,
    /// The change must wait until the server's clock shows this time, in microseconds.
    pub(crate) not_before: Option<u64>,
}

/// Applies `request` to the `stored` marker. Returns `None` if nothing changes.
///
/// `past` is subtracted from the length of a new quarantine. It is zero, or the server's uptime if
/// the `quarantine_from_marker` safeguard is off.
pub(crate) fn changed(
    request: &MarkRequest,
    stored: Option<StoredMarker>,
    past: Duration,
) -> Option<NewMarker<'_>> {
    let config = &request.node_set;

    match request.mark {
        Mark::Quarantine { incarnation, lasts } => {
            let times = QuarantineTimes::FromNow(lasts.saturating_sub(past));
            Some(NewMarker { incarnation, config, times, floor: None, not_before: None })
        }
        Mark::Join => join(stored?, config),
        Mark::Admit { floor } => admit(stored?, config, floor),
        Mark::AdmitProvisionally { floor, after } => admit_provisionally(stored?, config, floor, after),
        Mark::Init { incarnation, floor } => init(request, stored, incarnation, floor),
        Mark::Raise { floor } => Some(raise(stored?, config, floor)),
    }
}

/// Changes the node set, which is allowed only in quarantine.
fn join<'a>(stored: StoredMarker, config: &'a NodeSetConfig) -> Option<NewMarker<'a>> {
    if !is_quarantined(stored) {
        return None;
    }

    Some(with_config(stored, config))
}

/// Ends a quarantine once its time is over, or makes a provisional floor final.
fn admit<'a>(stored: StoredMarker, config: &'a NodeSetConfig, floor: u64) -> Option<NewMarker<'a>> {
    if stored.marker.provisional {
        // The provisional admission overwrote the quarantine's end time. That time is long past, so
        // the start time can stand in for it.
        let times = QuarantineTimes::Fixed { start: stored.born, end: stored.born };
        let floor = stored.marker.floor.max(Some(floor));
        return Some(NewMarker { times, floor, ..with_config(stored, config) });
    }

    if !is_quarantined(stored) {
        return None;
    }

    Some(NewMarker {
        floor: Some(floor),
        not_before: Some(stored.marker.until),
        ..with_config(stored, config)
    })
}

/// Ends a quarantine with a provisional floor, no earlier than `after` past the quarantine's end
/// time.
fn admit_provisionally<'a>(
    stored: StoredMarker,
    config: &'a NodeSetConfig,
    floor: u64,
    after: Duration,
) -> Option<NewMarker<'a>> {
    if !is_quarantined(stored) {
        return None;
    }

    let after = micros(after);
    Some(NewMarker {
        times: QuarantineTimes::Fixed { start: stored.born, end: Marker::PROVISIONAL },
        floor: Some(floor),
        not_before: Some(stored.marker.until.saturating_add(after)),
        ..with_config(stored, config)
    })
}

/// Admits a node at once, unless another client has initialised it first.
fn init<'a>(
    request: &'a MarkRequest,
    stored: Option<StoredMarker>,
    mut incarnation: Incarnation,
    mut floor: u64,
) -> Option<NewMarker<'a>> {
    if let Some(StoredMarker { marker, .. }) = stored {
        if request.has_lost_to(&marker) {
            return None;
        }

        // The node has kept its data, so its incarnation stays and its floor must not fall.
        incarnation = marker.incarnation;
        floor = floor.max(marker.floor.unwrap_or(0));
    }

    Some(NewMarker {
        incarnation,
        config: &request.node_set,
        times: QuarantineTimes::FromNow(Duration::ZERO),
        floor: Some(floor),
        not_before: None,
    })
}

/// Raises the floor. A quarantined node does not get a floor, because storing one would admit the
/// node.
fn raise<'a>(stored: StoredMarker, config: &'a NodeSetConfig, floor: u64) -> NewMarker<'a> {
    let floor = stored.marker.floor.map(|old| old.max(floor));
    NewMarker { floor, ..with_config(stored, config) }
}

/// A quarantine lasts until a floor is stored, even if its time is over.
fn is_quarantined(stored: StoredMarker) -> bool {
    stored.marker.floor.is_none()
}

/// The stored marker with this configuration, and no other change.
fn with_config<'a>(stored: StoredMarker, config: &'a NodeSetConfig) -> NewMarker<'a> {
    NewMarker {
        incarnation: stored.marker.incarnation,
        config,
        times: QuarantineTimes::Fixed { start: stored.born, end: stored.marker.until },
        floor: stored.marker.floor,
        not_before: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_TTL: Duration = Duration::from_secs(30);
    const UNTIL: u64 = 1_700_000_030_302_000;

    fn config() -> NodeSetConfig {
        NodeSetConfig::new(0xfeed, 0, 3, 2, MAX_TTL)
    }

    fn quarantined() -> StoredMarker {
        let born = 1_700_000_000_000_000;
        StoredMarker {
            marker: Marker::from_stored(Incarnation::new(0xabc), config(), born..UNTIL, None),
            born,
        }
    }

    /// Applies `mark`. Returns the new marker as the next client would read it, and the earliest
    /// time at which it may be written.
    fn after(stored: &StoredMarker, mark: Mark) -> Option<(StoredMarker, Option<u64>)> {
        let request = MarkRequest::new(config(), mark);
        let new = changed(&request, Some(*stored), Duration::ZERO)?;
        let QuarantineTimes::Fixed { start: born, end: until } = new.times else {
            panic!("the change starts a new quarantine")
        };

        let marker = Marker::from_stored(new.incarnation, *new.config, born..until, new.floor);
        Some((StoredMarker { marker, born }, new.not_before))
    }

    #[test]
    fn provisional_admission_waits_beyond_the_quarantine() {
        let (certain, from) = after(&quarantined(), Mark::Admit { floor: 7 }).unwrap();
        assert_eq!((certain.marker.floor, certain.marker.provisional, from), (Some(7), false, Some(UNTIL)));
        let alone = Mark::AdmitProvisionally { floor: 7, after: MAX_TTL };
        let (provisional, from) = after(&quarantined(), alone).unwrap();
        assert_eq!((provisional.marker.floor, provisional.marker.provisional), (Some(7), true));
        assert_eq!(from, Some(UNTIL + 30_000_000));
        assert!(after(&provisional, alone).is_none() && after(&certain, alone).is_none());
    }

    #[test]
    fn provisional_floor_is_raised_and_confirmed_but_never_lowered() {
        let alone = Mark::AdmitProvisionally { floor: 7, after: MAX_TTL };
        let (provisional, _) = after(&quarantined(), alone).unwrap();
        let (raised, _) = after(&provisional, Mark::Raise { floor: 9 }).unwrap();
        assert_eq!((raised.marker.floor, raised.marker.provisional), (Some(9), true));
        let (certain, from) = after(&raised, Mark::Admit { floor: 8 }).unwrap();
        assert_eq!((certain.marker.floor, certain.marker.provisional, from), (Some(9), false, None));
        assert_eq!(certain.marker.incarnation, quarantined().marker.incarnation);
        assert!(after(&certain, Mark::Admit { floor: 10 }).is_none(), "it is certain");
    }

    #[test]
    fn only_a_node_in_quarantine_joins_and_a_raise_admits_none() {
        let (admitted, _) = after(&quarantined(), Mark::Admit { floor: 7 }).unwrap();
        assert!(after(&admitted, Mark::Join).is_none());

        for mark in [Mark::Join, Mark::Raise { floor: 7 }] {
            assert_eq!(after(&quarantined(), mark).unwrap().0.marker, quarantined().marker);
        }
    }

    #[test]
    fn every_change_keeps_the_incarnation_and_the_greater_floor() {
        let (stored, _) =
            after(&quarantined(), Mark::AdmitProvisionally { floor: 7, after: MAX_TTL }).unwrap();
        let incarnation = Incarnation::new(1);

        for floor in [6, 8] {
            for mark in [Mark::Admit { floor }, Mark::Raise { floor }, Mark::Init { incarnation, floor }] {
                let request = MarkRequest::new(config(), mark);
                let new = changed(&request, Some(stored), Duration::ZERO).unwrap();
                assert_eq!(new.floor, Some(floor.max(7)), "{mark:?}");
                assert_eq!(new.incarnation, stored.marker.incarnation, "{mark:?}");
            }
        }
    }

    #[test]
    fn new_quarantine_has_no_floor_and_lasts_for_the_rest_of_its_time() {
        let incarnation = Incarnation::new(1);
        let request = MarkRequest::new(config(), Mark::Quarantine { incarnation, lasts: MAX_TTL });
        let new = changed(&request, Some(quarantined()), MAX_TTL / 3).unwrap();

        assert_eq!((new.incarnation, new.floor), (incarnation, None));
        assert!(matches!(new.times, QuarantineTimes::FromNow(lasts) if lasts == MAX_TTL * 2 / 3));
    }

    #[test]
    fn second_founder_changes_nothing() {
        let (founded, _) = after(&quarantined(), Mark::Admit { floor: 7 }).unwrap();
        let init = Mark::Init { incarnation: Incarnation::new(1), floor: 0 };
        let request = MarkRequest::new(NodeSetConfig { fleet: 1, ..config() }, init);

        assert!(changed(&request, Some(founded), Duration::ZERO).is_none());
    }
}
