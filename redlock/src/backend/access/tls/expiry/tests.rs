use super::*;

/// A certificate whose warning is due from day 95.
const OLD: Validity = Validity { start: 0, end: 100 * DAY };
const NEW: Validity = Validity { start: 0, end: 900 * DAY };

/// Simulates one connection to a server for 110 days. `shown` returns the server's certificate at a
/// date, or `None` if the server is down. Returns the dates of all rechecks, and the dates at which
/// the warning began or ended.
fn follow(shown: impl Fn(u64) -> Option<Validity>) -> (Vec<u64>, Vec<u64>) {
    let mut certificate = ServerCertificate::default();
    certificate.record(shown(0), 0);

    let mut rechecks = Vec::new();
    let mut changes = Vec::new();
    for date in (0..110 * DAY).step_by(1_800) {
        let now = Instant::from_nanos(date * 1_000_000_000);
        if certificate.needs_recheck(date, now) {
            rechecks.push(date);
            certificate.begin_recheck(now);
            if let Some(validity) = shown(date) {
                certificate.record(Some(validity), date);
            }
            certificate.end_recheck(date, now);
        }

        let has_warned = changes.len() % 2 == 1;
        if certificate.confirmed(now).is_some() != has_warned {
            changes.push(date);
        }
    }
    (rechecks, changes)
}

#[test]
fn warning_time_follows_the_lifetime() {
    let rest = |lifetime, left| Validity { start: 0, end: lifetime }.remaining_if_short(lifetime - left);
    assert_eq!([rest(365 * DAY, 15 * DAY), rest(DAY, 8 * HOUR)], [None, None]);
    let rests = [rest(365 * DAY, 13 * DAY), rest(DAY, 3 * HOUR), rest(MINUTE, 20)];
    assert_eq!(rests.map(Option::unwrap), ["13 days", "3 h", "1 min"]);
}

#[test]
fn certificate_for_minutes_is_not_overdue_from_the_start() {
    let validity = Validity { start: 0, end: 10 * MINUTE };
    assert_eq!([0, 569, 570].map(|seconds| validity.is_overdue(seconds)), [false, false, true]);
}

#[test]
fn renewal_in_the_last_tenth_is_never_overdue() {
    for days in [1, 9, 10, 30, 90, 365] {
        let validity = Validity { start: 0, end: days * DAY };
        assert!(!validity.is_overdue(validity.end / 100 * 94), "{days} days");
        assert!(validity.is_overdue(validity.end / 100 * 97), "{days} days");
    }
}

#[test]
fn certificate_for_two_years_is_overdue_14_days_ahead() {
    let validity = Validity { start: 0, end: 730 * DAY };
    assert_eq!([715, 716].map(|day| validity.is_overdue(day * DAY)), [false, true]);
}

#[test]
fn timely_renewal_costs_one_handshake_and_no_warning() {
    assert_eq!(follow(|date| Some(if date < 70 * DAY { OLD } else { NEW })), (vec![95 * DAY], vec![]));
}

#[test]
fn daily_certificates_raise_no_warning() {
    let (_, changes) = follow(|date| {
        let start = date - date % (22 * HOUR);
        Some(Validity { start, end: start + DAY })
    });
    assert!(changes.is_empty(), "{changes:?}");
}

#[test]
fn forgotten_daily_certificate_warns_an_hour_ahead() {
    let (_, changes) = follow(|_| Some(Validity { start: 0, end: DAY }));
    assert_eq!(changes, [23 * HOUR]);
}

#[test]
fn hourly_handshake_finds_a_late_renewal() {
    let (rechecks, changes) = follow(|date| Some(if date < 96 * DAY { OLD } else { NEW }));
    assert_eq!(rechecks.len(), 25);
    assert_eq!(changes, [95 * DAY, 96 * DAY]);
}

#[test]
fn warning_outlasts_a_failed_handshake_and_the_expiry() {
    let (_, changes) = follow(|date| (date != 98 * DAY).then_some(OLD));
    assert_eq!(changes, [95 * DAY]);
}

#[test]
fn removed_server_is_forgotten() {
    let (rechecks, changes) = follow(|date| (date <= 98 * DAY).then_some(OLD));
    assert_eq!(changes, [95 * DAY, 98 * DAY + 3 * HOUR]);
    assert_eq!(rechecks.last(), Some(&(100 * DAY + HOUR)));
}
