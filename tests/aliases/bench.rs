//! `redlock-bench` under its earlier name.

fn main() -> redlock_bench::Result<()> {
    redlock_bench::command::main()
}
