//! `redlock-chaos` under its earlier name.

fn main() -> std::process::ExitCode {
    redlock_chaos::command::main()
}
