//! Leader election: one of two candidates leads, steps down, and the other one takes over. An
//! observer watches.
//!
//! In production each candidate is a process of its own, and only needs `keep_running`.
//!
//! ```sh
//! cargo run -p redlock-examples --bin leader_election
//! ```

use std::time::Duration;

use redlock::{Election, Locks, Observation, Term};
use redlock_examples::Nodes;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let nodes = Nodes::find(5)?;

    // Each candidate has its own connections, as if it were a process of its own.
    let first = Locks::builder().nodes(nodes.urls()).build().await?;
    let second = Locks::builder().nodes(nodes.urls()).build().await?;
    let elections = [first.election("scheduler"), second.election("scheduler")];

    let (first_result, second_result, watched) =
        tokio::join!(campaign("first", &elections[0]), campaign("second", &elections[1]), watch(&elections));
    first_result?;
    second_result?;
    watched?;

    tokio::join!(first.shutdown(Duration::from_secs(1)), second.shutdown(Duration::from_secs(1)));
    println!("done");
    Ok(())
}

/// Leads whenever this candidate is elected, until it retires.
async fn campaign(name: &str, election: &Election) -> anyhow::Result<()> {
    election.keep_running(|term| lead(name, term)).await?;
    println!("{name}: has retired");
    Ok(())
}

/// After an error, the candidate resigns, lets the other one go first, and campaigns again.
async fn lead(name: &str, term: Term) -> anyhow::Result<()> {
    println!("{name}: leads");
    term.proclaim(format!("http://{name}.example")).await?;

    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    let reason = loop {
        tokio::select! {
            // This is optional. Work that does not stop by itself is cancelled.
            reason = term.stop_requested() => break reason,
            _ = ticks.tick() => {
                let Ok(step) = term.long_step(Duration::from_secs(1)).await else { continue };
                // The leader works here. It fences reads and writes by `term.epoch()`: see
                // `fenced_postgres`.
                step.done();
            }
        }
    };
    println!("{name}: stops, since {reason}");
    Ok(())
}

/// Has each leader step down, and ends the election when both candidates have led.
async fn watch(elections: &[Election]) -> anyhow::Result<()> {
    // An observer does not have to be a candidate.
    let mut observer = elections[0].observe()?;
    let mut seen = 0;

    while seen < 2 {
        match observer.next().await {
            Observation::Leader(leader) if !leader.value.is_empty() => {
                println!("watcher: {} leads", leader.value);
                seen += 1;

                for election in elections {
                    if *election.candidate() == leader.candidate {
                        election.set_eligible(false);
                    }
                }
            }
            Observation::NoLeader => println!("watcher: nobody leads"),
            Observation::Disconnected(error) => println!("watcher: {error}"),
            _ => {}
        }
    }

    for election in elections {
        election.retire();
    }
    Ok(())
}
