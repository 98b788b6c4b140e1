//! The page that shows a run: complete, well-formed, self-contained, and small enough to open.

mod html;

use std::collections::BTreeSet;

use crate::oracle::forge::{Forge, MILLI};
use html::{attributes, elements};
use redlock_chaos::diagnosis::Explanations;
use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::{ClientEvent, History, RunEvent, Target, own_lock};
use redlock_chaos::oracle::evaluate;
use redlock_chaos::report;

/// The page of a forged history.
pub(crate) fn page(forge: &Forge) -> String {
    let history = History::new(forge.run.clone(), forge.events.clone());
    let mut page = Vec::new();
    report::write(&history, &evaluate(&history), &Explanations::new(), &mut page)
        .expect("memory takes everything");
    String::from_utf8(page).expect("a page is text")
}

/// A history with two holders and every kind of fault. Each text field contains `text`.
fn violated(text: &str) -> Forge {
    let mut forge = Forge::new(3);
    for (id, kind) in (0..).zip(FaultKind::ALL) {
        let target =
            [Target::Node(1), Target::Client(1), Target::Way { client: 0, node: 2 }][id as usize % 3];
        let (kind, detail) = (kind.name().to_owned(), text.to_owned());
        forge.run(id * 50, RunEvent::Fault { id, kind, target, detail });
        if id % 2 == 0 {
            forge.run(id * 50 + 40, RunEvent::Healed { id });
        }
    }
    forge.run(900, RunEvent::Failed { id: 1, why: text.to_owned() });
    forge.acquires_name(text, 1_000, 0, 0, 1, 2_000);
    forge.acquires_name(text, 1_200, 1, 0, 2, 2_200);
    forge.holds(1_500, 0, 0, 2_000);
    forge.loses(1_550, 0, 0, text, 2_000);
    forge.wants(text, 1_300, 2, 0);
    forge.client(1_900, 2, ClientEvent::GaveUp { hold: 0, why: text.to_owned() });
    forge.acquires_name(&own_lock(2), 1_950, 2, 1, 1, 2_500);
    forge.run(2_400, RunEvent::LeftKey { node: 0, key: text.to_owned() });
    for part in [&mut forge.run.command, &mut forge.run.server, &mut forge.run.fleet, &mut forge.run.nodes[0]]
    {
        *part = text.to_owned();
    }
    forge
}

#[test]
fn failed_report_shows_the_violation() {
    let page = page(&violated("chaos-0"));
    assert!(page.contains("<h1>Failed</h1>") && page.contains("two holders of chaos-0"));
    assert_eq!(
        page.matches("class=\"bad\"").count(),
        4,
        "two holds, each in its lock's row and in its client's"
    );
    assert_eq!(
        page.matches("<span class=\"name\" title=\"chaos-").count(),
        1,
        "nobody contends for the other"
    );
    for id in 0..FaultKind::ALL.len() {
        assert_eq!(page.matches(&format!("id=\"fault-{id}\"")).count(), 1, "fault {id} in the picture");
        assert_eq!(page.matches(&format!("href=\"#fault-{id}\"")).count(), 1, "fault {id} in the table");
    }
}

#[test]
fn text_is_escaped_and_links_resolve() {
    let page = page(&violated("<script>alert('x')</script>\"><img src=x onerror=alert(1)>&amp;"));
    assert!(!elements(&page).iter().any(|name| name == "img" || name == "script"));
    assert_eq!(page.matches("<script>").count(), 1, "only its own");
    for outside in ["http:", "https:", "@import", "url(//", "<link", "<iframe", "fetch("] {
        assert!(!page.contains(outside), "{outside}");
    }
    let places = attributes(&page, "id");
    assert_eq!(places.len(), places.iter().collect::<BTreeSet<_>>().len(), "two places of one name");
    for link in attributes(&page, "href") {
        assert!(places.contains(&link.strip_prefix('#').expect("only to the page itself")), "{link}");
    }
}

#[test]
fn report_of_many_holds_stays_small() {
    let mut forge = Forge::new(1);
    for hold in 0..20_000 {
        forge.acquires(hold * 20, 0, hold, hold, hold * 20 + 1_000);
        forge.holds(hold * 20 + 10, 0, hold, hold * 20 + 1_000);
        forge.releases(hold * 20 + 11, 0, hold);
    }
    let page = page(&forge);
    assert!(page.contains("<h1>Passed</h1>") && page.contains("too many holds for a tooltip on each"));
    assert!(page.len() < 5_000_000, "{} bytes", page.len());
    elements(&page);
}

#[test]
fn malformed_history_is_still_drawn() {
    let mut forge = Forge::new(0);
    elements(&page(&forge));
    forge.client(5, 7, ClientEvent::Holds { hold: 3, valid_until: 0 });
    forge.client(9, 7, ClientEvent::Starved { from: 20 * MILLI });
    forge.run(8, RunEvent::LeftKey { node: 4, key: "chaos:left".to_owned() });
    let page = page(&forge);
    elements(&page);
    assert!(page.contains("client 7") && page.contains("chaos:left"));
}
