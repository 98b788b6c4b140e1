//! Period records.

use super::check::{TestResult, checks, ensure};
use super::client::{Claim, Client};
use super::fixture::Fixture;
use crate::node::{NodeErrorKind, PeriodRecord, PeriodRequest, PeriodWrite};

checks! {
    the_greatest_period_record_stays [Periods]:
        "A node keeps the period record with the greatest version, apart from the lock.";
    period_records_are_listed [Periods]:
        "A node that can list period records includes each name that has one.";
}

fn record(version: u64) -> PeriodRecord {
    const MINUTE: u64 = 60_000_000;
    PeriodRecord { version, started: 0, due: MINUTE, expires: MINUTE, holder: "two\r\nlines \u{e9}".into() }
}

async fn send(client: &Client, claim: &Claim, version: Option<u64>) -> TestResult<Option<PeriodRecord>> {
    let write = version.map(|version| PeriodWrite::new(record(version), 0));
    let request = PeriodRequest { name: claim.name.clone(), write };
    Ok(client.reply("a period request", client.node().period(request)).await?.value)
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

async fn period_records_are_listed(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    send(fixture.one(), &claim, Some(2)).await?;

    let first = fixture.other().node().list_periods();
    let list = Box::pin(async move {
        match first.await {
            Err(error) if error.kind == NodeErrorKind::Unsupported => Ok(None),
            page => page?.into_all().await.map(Some),
        }
    });

    let names = fixture.other().reply("a list of periods", list).await?.value;
    ensure!(names.is_none_or(|names| names.contains(&claim.name)), "the name is listed"; "a list without it");
    Ok(())
}
