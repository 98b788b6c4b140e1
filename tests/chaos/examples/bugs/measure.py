"""Runs redlock-chaos with its default options against each variant of the client, and prints a table.

Each variant runs with several TTLs, and without `valid`. With --grid, the usual bugs of each step run as jobs
and as leaders, on one node and on five.

The exit code is 1 after an error, if a correct variant does not pass, if a bug passes with `valid` or
without a word on what went untested, or if fewer than 90 % fail with `valid`.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Container
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from buggy_client import BUGS, CORRECT


@dataclass
class Mode:
    # The client's own TTL in seconds. The tool learns it from `valid`.
    ttl: int = 2
    nodes: int = 5
    flags: tuple[str, ...] = ()


CLIENT = Path(__file__).with_name("buggy_client.py")
VARIANTS = CORRECT | BUGS
WITHOUT = "no-valid"
TTL_MODES = {"2s": Mode(), "10s": Mode(ttl=10), "30s": Mode(ttl=30), WITHOUT: Mode(flags=("--no-valid",))}
GRID_MODES = {
    "job-1": Mode(nodes=1),
    "job-5": Mode(),
    "leader-1": Mode(nodes=1, flags=("--leader",)),
    "leader-5": Mode(flags=("--leader",)),
}
MODES = TTL_MODES | GRID_MODES | {"leader-1-10s": Mode(ttl=10, nodes=1, flags=("--leader",))}
GRID = {
    "none": ("correct-leader", "correct-watch"),
    "acquire": ("get-then-set", "setnx-then-expire", "deletes-stale-key", "validity-from-reply"),
    "renew": ("renew-any-owner", "get-then-expire", "renewal-from-reply", "renewal-adds-ttl"),
    "notice a loss": ("ignores-timeouts", "ignores-timeouts-of-one", "never-steps-down"),
    "release": ("release-any-owner", "get-then-del", "release-on-term"),
}
# Only these variants run with the longest TTL, unless others are named.
FEW = ("correct-job", "correct-leader", "fails-open", "release-on-term", "get-then-del", "quorum-rounds-down")


@dataclass
class Result:
    name: str
    mode: str
    outcome: str
    cause: str | None
    untested: str | None
    seconds: float


def run(tool: str, folder: Path, name: str, mode: str, seed: int) -> Result:
    report = folder / f"{name}-{mode}-{seed}.html"
    options = ["--json", "--fail-fast", "--seed", str(seed), "--report", str(report)]
    options += ["--nodes", str(MODES[mode].nodes)]
    client = [sys.executable, str(CLIENT), name, *MODES[mode].flags]
    with report.with_suffix(".log").open("w") as log:
        command = [tool, *options, "--", "env", f"CHAOS_TTL_MS={MODES[mode].ttl * 1000}", *client]
        result = json.loads(subprocess.run(command, stdout=subprocess.PIPE, stderr=log, check=False).stdout)
    cause = result.get("cause") or {}
    text = cause.get("text", result["reason"])
    seconds = result.get("duration_seconds", 0)
    print(f"{name}, {mode}, seed {seed}: {result['outcome']} in {seconds:.0f} s: {text}", file=sys.stderr)
    return Result(name, mode, result["outcome"], cause.get("kind"), result.get("untested"), seconds)


def outcomes(results: list[Result], names: Container[str], mode: str) -> Counter[str]:
    return Counter(result.outcome for result in results if result.name in names and result.mode == mode)


def modes_of(results: list[Result]) -> list[str]:
    return [mode for mode in MODES if any(result.mode == mode for result in results)]


def row(title: str, results: list[Result], names: Container[str]) -> str:
    counts = (sorted(outcomes(results, names, mode).items()) for mode in modes_of(results))
    cells = (", ".join(f"{count} {outcome}" for outcome, count in cell) for cell in counts)
    return f"| {title} | {' | '.join(cells)} |"


def durations(results: list[Result], mode: str) -> str:
    seconds = [result.seconds for result in results if result.name in CORRECT and result.mode == mode]
    return f"{min(seconds):.0f} to {max(seconds):.0f} s" if seconds else ""


def table(results: list[Result]) -> str:
    modes = modes_of(results)
    lines = [f"| variant | behaviour | {' | '.join(modes)} | named causes |", "|---" * (len(modes) + 3) + "|"]
    for name in dict.fromkeys(result.name for result in results):
        causes = sorted({f"`{result.cause}`" for result in results if result.name == name and result.cause})
        lines.append(row(f"`{name}` | {VARIANTS[name][1]}", results, [name]) + f" {', '.join(causes)} |")
    lines.append(row("**all bugs** |", results, BUGS) + " |")
    lines.append(f"| **a correct run took** | | {' | '.join(durations(results, mode) for mode in modes)} | |")
    return "\n".join(lines) + "\n"


def write_table(document: Path, title: str, results: list[Result]) -> None:
    begin = f"<!-- {title}: made by `measure.py --write` -->\n"
    end = f"<!-- end of {title} -->\n"

    before, rest = document.read_text().split(begin)
    document.write_text(before + begin + table(results) + end + rest.split(end)[1])


def is_wrong(result: Result) -> bool:
    if result.name in BUGS and result.outcome == "passed":
        return result.mode != WITHOUT or not result.untested
    return result.outcome == "error" or result.name in CORRECT and result.outcome != "passed"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="the variants to run (default: all)")
    parser.add_argument("--tool", default="redlock-chaos", help="the path of redlock-chaos")
    parser.add_argument("--grid", action="store_true", help="run the variants and modes of the grid")
    parser.add_argument(
        "--mode", action="append", choices=MODES, help="repeatable (default: all of the table)"
    )
    parser.add_argument("--seeds", type=int, default=5, help="the runs in each mode (default: 5)")
    parser.add_argument("--jobs", type=int, default=5, help="the runs at a time (default: 5)")
    parser.add_argument("--write", type=Path, metavar="FILE", help="replace the table in this document")
    options = parser.parse_args()
    if unknown := set(options.names) - set(VARIANTS):
        parser.error(f"no variant {min(unknown)}; expected one of {', '.join(VARIANTS)}")
    if min(options.seeds, options.jobs) < 1:
        parser.error("--seeds and --jobs must be at least 1")

    folder = Path(tempfile.mkdtemp(prefix="redlock-bugs-"))
    print(f"The reports are in {folder}", file=sys.stderr)
    names = [name for step in GRID.values() for name in step] if options.grid else list(VARIANTS)
    modes = GRID_MODES if options.grid else TTL_MODES
    cases = [(name, mode) for name in options.names or names for mode in options.mode or modes]
    cases = [(name, mode) for name, mode in cases if mode != "30s" or name in (options.names or FEW)]
    results: list[Result] = []
    with ThreadPoolExecutor(options.jobs) as pool:
        rounds = [
            [pool.submit(run, options.tool, folder, name, mode, seed + 1) for name, mode in cases]
            for seed in range(options.seeds)
        ]
        # The document is written after each seed, so an interrupted measurement keeps its results.
        for runs in rounds:
            results.extend(future.result() for future in runs)
            if options.write:
                write_table(options.write, "grid" if options.grid else "bugs", results)
    print(table(results), end="")
    buggy = Counter(result.outcome for result in results if result.name in BUGS and result.mode != WITHOUT)
    return int(any(map(is_wrong, results)) or buggy["failed"] < 0.9 * buggy.total())


if __name__ == "__main__":
    sys.exit(main())
