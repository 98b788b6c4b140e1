//! Names of any bytes, and namespaces.

use futures::future::join_all;

use super::bench::Bench;
use super::check::{TestResult, checks, demand};
use super::client::Claim;
use crate::id::LockName;
use crate::node::{Grant, RefusalReason};

checks! {
    any_bytes_are_a_name:
        "Any bytes, up to `LockName::MAX_BYTES` of them, are a name: no two names are one lock, nor one of the backend's own keys.";
    namespaces_are_separate: "Names under different prefixes are different locks.";
}

/// With `|` between them: spaces, ends of lines, NUL, paths, patterns, escapes, commands, and bytes that are no UTF-8.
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

async fn any_bytes_are_a_name(bench: Bench) -> TestResult {
    let names = odd_names(&bench.stage.subject.names);
    let claims = names.iter().map(|name| bench.claim_to(name)).collect::<TestResult<Vec<_>>>()?;
    // Send a few dozen at a time, to stay within a server's limit of pending requests.
    let mut counters = Vec::new();
    for some in claims.chunks(40) {
        let granted = join_all(some.iter().map(|claim| take(&bench, claim))).await;
        counters.extend(granted.into_iter().collect::<TestResult<Vec<Grant>>>()?.iter().map(|g| g.counter));
    }
    // One after the other is released; all the others are still held, and no counter has moved.
    let (odd, even): (Vec<_>, Vec<_>) =
        claims.iter().zip(&counters).enumerate().partition(|(number, _)| number % 2 == 1);
    for some in odd.chunks(40) {
        let released = some.iter().map(async |(_, (claim, _))| {
            let released = bench.one().release(claim).await?;
            let expected = format!("{} is held by its owner", claim.name);
            demand!(released.was_held, expected; "{released:?}");
            Ok(())
        });
        join_all(released).await.into_iter().collect::<TestResult<()>>()?;
    }
    for some in even.chunks(40) {
        let inspections = some.iter().map(async |(_, (claim, counter))| {
            let inspection = bench.other().inspect(&claim.name).await?.value;
            let is_right = inspection.held && (counter.is_none() || inspection.counter == **counter);
            let expected = format!("{} is as it was when others are released", claim.name);
            demand!(is_right, expected; "{inspection:?}, and it was counted to {counter:?}");
            bench.one().gives_back(claim, true, &expected).await?;
            Ok(())
        });
        join_all(inspections).await.into_iter().collect::<TestResult<()>>()?;
    }
    Ok(())
}

async fn take(bench: &Bench, claim: &Claim) -> TestResult<Grant> {
    let granted = bench.one().send_acquire(bench.fenced(claim, bench.long())).await?;
    Ok(granted.granted(&format!("the name {}, which nobody has,", claim.name))?.value)
}

async fn namespaces_are_separate(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    let elsewhere = bench.rival(&claim)?;
    let far = &bench.stage.elsewhere;
    far.acquire(&elsewhere, bench.long()).await?.granted("the same name under another prefix")?;
    far.gives_back(&claim, false, "an owner has nothing under another prefix").await?;
    bench.stays_held(&claim, "whatever happens under another prefix").await?;
    bench.one().release(&claim).await?;
    let reply = far.acquire(&bench.rival(&claim)?, bench.long()).await?;
    reply.refused(RefusalReason::Held, "what is held under this prefix")?;
    far.release(&elsewhere).await.map(drop)
}
