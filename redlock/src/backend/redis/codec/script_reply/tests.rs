use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;

use super::batch::{of_batch, split_batch};
use super::*;
use crate::backend::redis::codec::reply::time;
use crate::node::{Grant, OwnerId, Refusal, RefusalReason, Reply};

fn int(data: i64) -> Resp3Frame {
    Resp3Frame::Number { data, attributes: None }
}

fn array(data: Vec<Resp3Frame>) -> Resp3Frame {
    Resp3Frame::Array { data, attributes: None }
}

fn ints(numbers: &[i64]) -> Resp3Frame {
    array(numbers.iter().copied().map(int).collect())
}

fn string(data: &str) -> Resp3Frame {
    Resp3Frame::BlobString { data: data.to_owned().into(), attributes: None }
}

const NOW: i64 = 1_700_000_000_000_000;

#[test]
fn script_replies_are_decoded() {
    let vote = |numbers: &[i64]| Returned::read(&ints(numbers)).unwrap().vote().unwrap();
    let refused = |reason, remaining| Reply::Refused(Refusal::new(reason, remaining));
    assert_eq!(vote(&[0, NOW]), Reply::Granted(Grant::default()));
    assert_eq!(Returned::read(&int(NOW)), Returned::read(&ints(&[0, NOW])));

    let fenced = |numbers: &[i64]| Returned::read(&ints(numbers)).unwrap().fenced_vote();
    assert_eq!(fenced(&[0, NOW, 7]), Ok(Reply::Granted(Grant::with_counter(7))));
    assert!(Returned::read(&ints(&[0, NOW, 7])).unwrap().vote().is_err(), "nobody asked for a counter");
    for counter in [0, -1, 1 << 53, i64::MAX] {
        assert!(fenced(&[0, NOW, counter]).is_err(), "{counter}");
    }

    assert_eq!(vote(&[4, NOW]), refused(RefusalReason::Exhausted, None));
    assert_eq!(vote(&[1, NOW, 7]), refused(RefusalReason::Held, Some(Duration::from_millis(7))));
    assert_eq!(vote(&[1, NOW, -1]), refused(RefusalReason::Held, None));
    let named = array(vec![int(1), int(NOW), int(7), string("0a")]);
    let Ok(Reply::Refused(named)) = Returned::read(&named).unwrap().vote() else { panic!("a refusal") };
    assert_eq!(
        (named.remaining, named.owner),
        (Some(Duration::from_millis(7)), Some(OwnerId::of_stored(b"0a")))
    );
    assert_eq!(vote(&[2, NOW]), refused(RefusalReason::Missing, None));
    assert_eq!(vote(&[3, NOW]), refused(RefusalReason::Stale, None));

    let numbers = [1, NOW, i64::MAX, 9].map(int);
    let returned = |texts: [&[u8]; 2]| {
        let texts = texts.map(|text| Resp3Frame::BlobString { data: text.to_vec().into(), attributes: None });
        Returned::read(&array(numbers.iter().cloned().chain(texts).collect())).unwrap()
    };
    let described = returned([b"0123456789", b"01234567 web-3 1 2"]).inspection().unwrap();
    assert_eq!(described.description.unwrap().as_str(), "web-3 1 2");
    let returned = returned([b"\xff", b""]);
    assert_eq!(returned.clock, Some(1_700_000_000_000_000));
    let inspection = returned.inspection().unwrap();
    assert!(inspection.held && inspection.counter == Some(9));
}

#[test]
fn only_a_release_may_leave_the_clock_unread() {
    for (frame, was_held) in [(int(-1), true), (ints(&[2, -1]), false)] {
        let returned = Returned::read(&frame).unwrap();
        assert_eq!((returned.clock, returned.clone().was_held()), (None, Ok(was_held)));
        assert!(returned.clone().vote().is_err() && returned.fenced_vote().is_err());
    }
}

#[test]
fn small_number_is_no_grant() {
    for number in [0, 1, 12_345, 1_700_000_000, 1 << 53, i64::MAX, -2, i64::MIN] {
        assert!(Returned::read(&int(number)).is_err(), "{number}");
    }
}

#[test]
fn batch_reply_is_all_or_nothing() {
    let read = |frames: Vec<Resp3Frame>, count| of_batch(&array(vec![int(0), array(frames)]), count);
    let parsed = read(vec![int(NOW), ints(&[0, NOW, 7]), ints(&[1, NOW, 5]), string("WRONGTYPE x")], 4);
    assert_eq!(parsed.clock, u64::try_from(NOW).ok());
    let returned = |numbers: &[i64]| ScriptReply::Returned(Returned::read(&ints(numbers)).unwrap());
    let refused = ScriptReply::Refused("WRONGTYPE x".into());
    assert_eq!(parsed.each, [returned(&[0, NOW]), returned(&[0, NOW, 7]), returned(&[1, NOW, 5]), refused]);

    assert_eq!(of_batch(&ints(&[8, NOW, 2]), 2), read(vec![int(NOW), int(NOW)], 2));

    let summaries = [([8, NOW, 2], 3), ([8, -1, 2], 2), ([8, 1, 2], 2), ([0, NOW, 2], 2)];
    let summaries = summaries.map(|(summary, count)| (of_batch(&ints(&summary), count), count));
    let lists = [
        (vec![], 1),
        (vec![int(NOW), int(NOW)], 1),
        (vec![int(0)], 1),
        (vec![int(NOW), int(-2)], 2),
        (vec![int(NOW), Resp3Frame::Null], 2),
        (vec![int(NOW), array(vec![])], 2),
        (vec![int(NOW), ints(&[1, NOW, 2, 3, 4, 5])], 2),
        (vec![int(NOW), array(vec![string("1"), int(NOW)])], 2),
    ];
    for (parsed, count) in lists.map(|(odd, count)| (read(odd, count), count)).into_iter().chain(summaries) {
        assert!(parsed.clock.is_none() && parsed.each.len() == count);
        assert!(
            parsed.each.iter().all(|parsed| matches!(parsed, ScriptReply::ProtocolError(_))),
            "{parsed:?}"
        );
    }

    let error = Resp3Frame::SimpleError { data: "NOSCRIPT x".into(), attributes: None };
    assert_eq!(of_batch(&error, 2).each, vec![ScriptReply::Refused("NOSCRIPT x".into()); 2]);
}

fn frame() -> impl Strategy<Value = Resp3Frame> {
    let number = prop_oneof![0..5_i64, Just(NOW), Just(-1), Just(i64::MIN), Just(i64::MAX), any::<i64>()];
    let leaf = prop_oneof![
        8 => number.prop_map(int),
        1 => "[0-9a-z-]{0,6}".prop_map(|text| string(&text)),
        1 => Just(Resp3Frame::Null),
        1 => "[A-Z ]{0,9}".prop_map(|text| Resp3Frame::SimpleError { data: text.into(), attributes: None }),
    ];
    leaf.prop_recursive(2, 16, 4, |inner| vec(inner, 0..5).prop_map(array))
}

proptest! {
    #[test]
    fn only_exact_reply_grants(frame in frame()) {
        let reply = Returned::read(&frame).and_then(Returned::vote);
        let _ = Returned::read(&frame).and_then(Returned::fenced_vote);
        let exact = match &frame {
            Resp3Frame::Number { data, .. } => (MIN_CLOCK..1 << 53).contains(data),
            Resp3Frame::Array { data, .. } => matches!(data.as_slice(),
                [Resp3Frame::Number { data: 0, .. }, Resp3Frame::Number { data: 1..0x20_0000_0000_0000, .. }]),
            _ => false,
        };
        prop_assert_eq!(matches!(reply, Ok(Reply::Granted(_))), exact);
        let _ = Returned::read(&frame).and_then(Returned::was_held);
        let _ = Returned::read(&frame).and_then(Returned::inspection);
        let _ = time(&frame);
    }
}

#[test]
fn summary_needs_a_plausible_clock_and_the_size_of_its_batch() {
    assert!(split_batch(&ints(&[code::ALL_DONE, MIN_CLOCK, 2]), 2).is_ok());

    for [clock, size] in [[-1, 2], [MIN_CLOCK - 1, 2], [MIN_CLOCK, 1]] {
        assert!(split_batch(&ints(&[code::ALL_DONE, clock, size]), 2).is_err(), "{clock} {size}");
    }
}

#[test]
fn inspection_is_no_grant() {
    assert!(Returned::read(&ints(&[code::DONE, MIN_CLOCK, 1, 1])).unwrap().fenced_vote().is_err());
}

#[test]
fn reader_learns_that_its_counter_is_a_writers() {
    let reply = Returned::read(&ints(&[code::AFTER_WRITER, MIN_CLOCK, 1])).unwrap().fenced_vote();
    assert!(matches!(reply, Ok(Reply::Granted(Grant { is_writers_counter: true, .. }))));
}

#[test]
fn server_time_is_parsed_exactly_or_rejected() {
    assert_eq!(time(&array(vec![string("1700000000"), string("5")])), Some(1_700_000_000_000_005));
    for (seconds, micros) in
        [("-1", "0"), ("1", "1000000"), ("18446744073709551615", "0"), ("", "0"), ("0", "0")]
    {
        assert_eq!(time(&array(vec![string(seconds), string(micros)])), None, "{seconds} {micros}");
    }
    assert_eq!(time(&ints(&[1, 2])), Some(1_000_002));
    assert_eq!(time(&string("1")), None);
}
