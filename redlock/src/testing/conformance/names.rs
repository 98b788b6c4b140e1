//! Names of any bytes, and namespaces.

use futures::future::join_all;

use super::check::{TestResult, checks, ensure};
use super::client::Claim;
use super::fixture::Fixture;
use crate::id::LockName;
use crate::node::{Grant, RefusalReason};

checks! {
    any_bytes_are_a_name:
        "Any bytes, up to `LockName::MAX_BYTES` of them, are a name: no two names are one lock, nor one of \
         the backend's own keys.";
    namespaces_are_separate: "Names under different prefixes are different locks.";
}

/// The number of concurrent requests. It stays within a server's limit of pending requests.
const BATCH_SIZE: usize = 40;

/// With `|` between them: spaces, ends of lines, NUL, paths, patterns, escapes, commands, and bytes
/// that are no UTF-8.
const PLAIN: &[u8] = b"a|A|a | a|a\n|a\r\n|a\0|\0|\0a|a\t|/|//|a/|/a|a/b|a//b|.|..|../a|a/../b|%|%2F|a%2Fb|a:b|a::b|:|*|a*|?\
    |[a]|{a}|{}|}{|{a|\\|a\\b|'|\"|\xff|\xff\xfe|\x7f|\xc3\x28|\xc3\xa9|e\xcc\x81|\xf0\x9f\x94\x92|0|-1|1 2|get a|a noreply|#|~|@";

/// Names that a careless backend takes for another one, or for something of its own.
fn odd_names(more: &[Vec<u8>]) -> Vec<Vec<u8>> {
    // Names that backends use internally.
    let own = ["redlock", "lock", "marker", "counter", "owner", "top"]
        .iter()
        .flat_map(|word| ["", "a:", "a/", "a.", "a\0", "#redlock:"].map(|lead| format!("{lead}{word}")));
    let of_redis = ["#redlock:aux:{a}", "#redlock:esc:a", "#redlock:esc:#redlock:a"].map(str::to_owned);
    let own = own.chain(of_redis);

    let longest = vec![b'x'; LockName::MAX_BYTES];
    let mut nearly = longest.clone();
    nearly[LockName::MAX_BYTES - 1] = b'y';
    let shorter = longest[..LockName::MAX_BYTES - 1].to_vec();
    let binary: Vec<u8> = (0..LockName::MAX_BYTES).map(|at| (at % 256) as u8).collect();
    let lines = vec![b'\n'; LockName::MAX_BYTES];

    let mut names: Vec<Vec<u8>> = PLAIN.split(|byte| *byte == b'|').map(<[u8]>::to_vec).collect();
    names.extend(own.map(String::into_bytes));
    names.extend([longest, nearly, shorter, binary, lines]);
    names.extend(more.iter().cloned());

    names.sort_unstable();
    names.dedup();
    names
}

async fn any_bytes_are_a_name(fixture: Fixture) -> TestResult {
    let names = odd_names(&fixture.stage.subject.names);
    let claims = names.iter().map(|name| fixture.claim_to(name)).collect::<TestResult<Vec<_>>>()?;

    let mut counters = Vec::new();
    for batch in claims.chunks(BATCH_SIZE) {
        let granted = join_all(batch.iter().map(|claim| take(&fixture, claim))).await;
        for grant in granted {
            counters.push(grant?.counter);
        }
    }

    // Release every second name. The others must still be held, with the same counters.
    let odd: Vec<_> = claims.iter().skip(1).step_by(2).collect();
    for batch in odd.chunks(BATCH_SIZE) {
        let releases = batch.iter().map(|claim| release(&fixture, claim));
        for result in join_all(releases).await {
            result?;
        }
    }

    let even: Vec<_> = claims.iter().zip(counters).step_by(2).collect();
    for batch in even.chunks(BATCH_SIZE) {
        let checks = batch.iter().map(|&(claim, counter)| release_unchanged(&fixture, claim, counter));
        for result in join_all(checks).await {
            result?;
        }
    }

    Ok(())
}

async fn release(fixture: &Fixture, claim: &Claim) -> TestResult {
    let expected = format!("{} is held by its owner", claim.name);
    fixture.one().expect_release(claim, true, &expected).await
}

/// Checks that the name is still held with this counter, and releases it.
async fn release_unchanged(fixture: &Fixture, claim: &Claim, counter: Option<u64>) -> TestResult {
    let inspection = fixture.other().inspect(&claim.name).await?.value;
    let is_right = inspection.held && (counter.is_none() || inspection.counter == counter);
    let expected = format!("{} is as it was when others are released", claim.name);
    ensure!(is_right, expected; "{inspection:?}, and it was counted to {counter:?}");

    fixture.one().expect_release(claim, true, &expected).await
}

async fn take(fixture: &Fixture, claim: &Claim) -> TestResult<Grant> {
    let granted = fixture.one().send_acquire(fixture.fenced(claim, fixture.long())).await?;
    Ok(granted.granted(&format!("the name {}, which nobody has,", claim.name))?.value)
}

async fn namespaces_are_separate(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let elsewhere = fixture.rival(&claim)?;
    let far = &fixture.stage.elsewhere;

    far.acquire(&elsewhere, fixture.long()).await?.granted("the same name under another prefix")?;
    far.expect_release(&claim, false, "an owner has nothing under another prefix").await?;
    fixture.stays_held(&claim, "whatever happens under another prefix").await?;

    fixture.one().release(&claim).await?;
    let reply = far.acquire(&fixture.rival(&claim)?, fixture.long()).await?;
    reply.refused(RefusalReason::Held, "what is held under this prefix")?;
    far.release(&elsewhere).await.map(drop)
}
