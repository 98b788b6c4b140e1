//! The `bench` command.

fn main() -> redlock_bench::Result<()> {
    redlock_bench::command::main()
}
