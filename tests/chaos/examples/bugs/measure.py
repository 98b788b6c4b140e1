"""Runs redlock-chaos with its default options against each variant of the client, and prints a table.

The exit code is 1 if a bug passes, if fewer than 90 % of the runs with a bug fail, or after a false alarm.
"""

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Container
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from buggy_client import BUGS, CORRECT

CLIENT = Path(__file__).with_name("buggy_client.py")
BEGIN, END = "<!-- bugs: made by `measure.py --write` -->\n", "<!-- end of bugs -->\n"
VARIANTS = CORRECT | BUGS


@dataclass
class Result:
    outcome: str
    # The rule and the time of the first violation.
    violation: tuple[str, float] | None


def run(tool: str, folder: Path, name: str, seed: int) -> Result:
    report = folder / f"{name}-{seed}.html"
    options = ["--json", "--fail-fast", "--seed", str(seed), "--report", str(report)]
    with report.with_suffix(".log").open("w") as log:
        command = [tool, *options, "--", sys.executable, str(CLIENT), name]
        result = json.loads(subprocess.run(command, stdout=subprocess.PIPE, stderr=log, check=False).stdout)
    print(f"{name}, seed {seed}: {result['outcome']}: {result['reason']}", file=sys.stderr)
    violations = [(one["rule"], one["at_seconds"]) for one in result.get("violations", [])]
    return Result(result["outcome"], min(violations, key=lambda one: one[1], default=None))


def row(name: str, results: list[Result]) -> str:
    outcomes = [result.outcome for result in results]
    counts = ", ".join(f"{outcomes.count(outcome)} {outcome}" for outcome in sorted(set(outcomes)))
    violations = [result.violation for result in results if result.violation]
    rules = ", ".join(sorted({rule.replace("_", " ") for rule, _ in violations}))
    median = f"{statistics.median(seconds for _, seconds in violations):.0f} s" if violations else ""
    return f"| `{name}` | {VARIANTS[name][1]} | {counts} | {rules} | {median} |\n"


def outcomes_of(names: Container[str], results: dict[str, list[Result]]) -> list[str]:
    return [result.outcome for name, runs in results.items() if name in names for result in runs]


def table(results: dict[str, list[Result]]) -> str:
    buggy = outcomes_of(BUGS, results)
    failed, passed = buggy.count("failed"), buggy.count("passed")
    return (
        "| variant | behaviour | runs | violated rule | median time |\n|---|---|---|---|---|\n"
        + "".join(row(name, runs) for name, runs in results.items())
        + f"\nOf {len(buggy)} runs with a bug, {failed} failed and {passed} passed.\n"
    )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="the variants to run (default: all)")
    parser.add_argument("--tool", default="redlock-chaos", help="the path of redlock-chaos")
    parser.add_argument("--seeds", type=int, default=5, help="the runs of each variant (default: 5)")
    parser.add_argument("--jobs", type=int, default=5, help="the runs at a time (default: 5)")
    parser.add_argument("--write", type=Path, metavar="FILE", help="replace the table in this document")
    options = parser.parse_args()
    if unknown := set(options.names) - set(VARIANTS):
        parser.error(f"no variant {min(unknown)}; expected one of {', '.join(VARIANTS)}")
    if min(options.seeds, options.jobs) < 1:
        parser.error("--seeds and --jobs must be at least 1")

    folder = Path(tempfile.mkdtemp(prefix="redlock-bugs-"))
    print(f"The reports are in {folder}", file=sys.stderr)
    results: dict[str, list[Result]] = {name: [] for name in options.names or VARIANTS}
    with ThreadPoolExecutor(options.jobs) as pool:
        rounds = [
            {name: pool.submit(run, options.tool, folder, name, seed + 1) for name in results}
            for seed in range(options.seeds)
        ]
        # The document is written after each seed, so an interrupted measurement keeps its results.
        for runs in rounds:
            for name, future in runs.items():
                results[name].append(future.result())
            if options.write:
                before, rest = options.write.read_text().split(BEGIN)
                options.write.write_text(before + BEGIN + table(results) + END + rest.split(END)[1])
    print(table(results), end="")
    buggy, correct = outcomes_of(BUGS, results), outcomes_of(CORRECT, results)
    has_missed = "passed" in buggy or buggy.count("failed") < 0.9 * len(buggy)
    return int(has_missed or "failed" in correct or "error" in correct)


if __name__ == "__main__":
    sys.exit(main())
