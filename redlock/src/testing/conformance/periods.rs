//! Period records.

use super::check::{TestResult, Violation, checks, ensure};
use super::client::{Claim, Client};
use super::fixture::Fixture;
use crate::id::LockName;
use crate::node::{NodeErrorKind, PeriodRecord, PeriodRequest, PeriodScope, PeriodWrite};

checks! {
    the_greatest_period_record_stays [Periods]:
        "A node keeps the period record with the greatest version, apart from the lock.";
    period_records_are_listed [Periods]:
        "A node that can list period records includes each name that has one.";
    period_records_of_all_prefixes_can_be_copied [Periods, Marker]:
        "In the scope of all prefixes, a node lists the period records of each client that shares its \
         marker, and finds each record under the listed name.";
}

fn record(version: u64) -> PeriodRecord {
    const MINUTE: u64 = 60_000_000;
    PeriodRecord { version, started: 0, due: MINUTE, expires: MINUTE, holder: "two\r\nlines \u{e9}".into() }
}

async fn send(client: &Client, claim: &Claim, version: Option<u64>) -> TestResult<Option<PeriodRecord>> {
    let write = version.map(|version| PeriodWrite::new(record(version), 0));
    let request = PeriodRequest { name: claim.name.clone(), write };
    Ok(client.reply("a period request", client.node().period(PeriodScope::OwnPrefix, request)).await?.value)
}

async fn the_greatest_period_record_stays(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    ensure!(send(fixture.one(), &claim, None).await?.is_none(), "a new name has no record"; "a record");

    for (written, expected) in [(8, 8), (8, 8), (11, 11), (10, 11), (9, 11)] {
        for (client, write) in [(fixture.one(), Some(written)), (fixture.other(), None)] {
            let stored = send(client, &claim, write).await?;
            ensure!(stored == Some(record(expected)), "the greatest version so far"; "{stored:?}");
        }
    }

    fixture.stays_free(&claim, "beside a period record").await
}

/// The names that have a record, or `None` if the node cannot list them.
async fn list(client: &Client, scope: PeriodScope) -> TestResult<Option<Vec<LockName>>> {
    let first = client.node().list_periods(scope);
    let list = Box::pin(async move {
        match first.await {
            Err(error) if error.kind == NodeErrorKind::Unsupported => Ok(None),
            page => page?.into_all().await.map(Some),
        }
    });

    Ok(client.reply("a list of periods", list).await?.value)
}

async fn period_records_are_listed(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    send(fixture.one(), &claim, Some(2)).await?;

    let names = list(fixture.other(), PeriodScope::OwnPrefix).await?;
    ensure!(names.is_none_or(|names| names.contains(&claim.name)), "the name is listed"; "a list without it");
    Ok(())
}

async fn period_records_of_all_prefixes_can_be_copied(fixture: Fixture) -> TestResult {
    is_found_among_all_prefixes(&fixture, fixture.one()).await?;

    // A namespace with a marker of its own also has its own node set.
    let elsewhere = &fixture.stage.elsewhere;
    if elsewhere.node.incarnation() != fixture.one().node.incarnation() {
        return Ok(());
    }
    is_found_among_all_prefixes(&fixture, elsewhere).await
}

/// Stores a record through `writer`, and looks for it as a change of the node set does.
async fn is_found_among_all_prefixes(fixture: &Fixture, writer: &Client) -> TestResult {
    // Other runs of the suite may have left records under their prefixes, so use a random name.
    let claim = fixture.claim_to(fixture.claim()?.owner.to_hex())?;
    send(writer, &claim, Some(2)).await?;

    let reader = fixture.other();
    let Some(names) = list(reader, PeriodScope::AllPrefixes).await? else { return Ok(()) };
    let listed = names.into_iter().find(|name| name.as_bytes().ends_with(claim.name.as_bytes()));
    let Some(name) = listed else {
        return Err(Violation::new("a list with the records of all prefixes", "one is missing"));
    };

    let read = reader.node().period(PeriodScope::AllPrefixes, PeriodRequest::read(name));
    let stored = reader.reply("a period request", read).await?.value;
    ensure!(stored == Some(record(2)), "the record under its listed name"; "{stored:?}");
    Ok(())
}
