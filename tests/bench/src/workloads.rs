//! Contended workloads on virtual time or on real servers, beside an ideal FIFO server.

mod real;

use std::time::Duration;

use redlock_simulation::contention::{Workload, workloads};

use crate::Result;
use crate::section::Section;
use crate::table::Table;

#[derive(clap::Args)]
pub struct Effort {
    /// The virtual time of each workload, in round trips
    #[arg(long, default_value_t = 3_000, value_parser = clap::value_parser!(u32).range(1..))]
    round_trips: u32,
    /// Run the workloads on real servers instead, each for this time
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, conflicts_with = "round_trips")]
    real: Option<Duration>,
    /// Decides the delays and the pauses
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

pub fn run(effort: &Effort) -> Result<Section> {
    let mut table = Table::new([
        "workload",
        "clients",
        "tasks each",
        "hold, ms",
        "turns/s",
        "ideal turns/s",
        "calls",
        "failed",
        "longest wait, s",
        "ideal wait, s",
    ]);
    let workloads = workloads::main_rows();
    for (index, workload) in workloads.iter().enumerate() {
        eprintln!("workload {} of {}", index + 1, workloads.len());
        add_rows(&mut table, workload, effort)?;
    }

    let rows = "Tasks call in a loop, unless a rate is given. A row with \"+\" competes with the row above it. \"Ideal\" is \
                a FIFO server that passes a lock on in one round trip, and whose callers never give up.";
    Ok(Section::new("Contended workloads").text(describe_run(effort)).text(rows).table(table))
}

fn describe_run(effort: &Effort) -> String {
    if let Some(duration) = effort.real {
        return format!(
            "Each workload runs for {duration:?} on three real servers, which are Redis unless stated. Proxies add the \
             round trips. Timers add up to a millisecond to each delay and hold, which the ideal server does not pay."
        );
    }

    format!(
        "The real engine runs on virtual time, for {} round trips to three memory nodes. So the figures repeat \
         exactly, and CPU time is free. The nodes have a wait queue as on Redis, unless stated. Those that imitate \
         memcached have no notifications either, and need two round trips for a grant or a release.",
        effort.round_trips
    )
}

fn add_rows(table: &mut Table, workload: &Workload, effort: &Effort) -> Result<()> {
    let duration = effort.real.unwrap_or(workload.round_trip * effort.round_trips);
    let measured = match effort.real {
        Some(_) => real::measure(workload, duration, effort.seed)?,
        None => workload.measure(duration, effort.seed),
    };
    let ideal = workload.ideal(duration);

    for (index, group) in workload.groups.iter().enumerate() {
        let figures = measured[index];
        table.row([
            workload.label(index),
            group.clients.to_string(),
            group.tasks.to_string(),
            group.hold.as_millis().to_string(),
            format!("{:.1}", rate(figures.turns, duration)),
            format!("{:.1}", rate(ideal[index].turns, duration)),
            (figures.failed + figures.turns).to_string(),
            figures.failed.to_string(),
            format!("{:.3}", figures.longest_wait.as_secs_f64()),
            format!("{:.3}", ideal[index].longest_wait.as_secs_f64()),
        ]);
    }
    Ok(())
}

fn rate(count: u32, duration: Duration) -> f64 {
    f64::from(count) / duration.as_secs_f64()
}
