//! The `redlock-chaos` command.

fn main() -> std::process::ExitCode {
    redlock_chaos::command::main()
}
