#!/usr/bin/env python3
"""Checks that the unit tests catch each small change of redlock/src/protocol/safety.

Run it with `.ci/run mutation`. .ci/mutation/README.md describes the method.
"""

import argparse
import json
import os
import re
import resource
import signal
import subprocess
import sys
import tomllib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from rust_crate import LIBRARY, Crate, needs_own_build
from rust_mutants import Mutant, list_mutants

REASONS = Path(".ci/mutation/rust-survivors.toml")
NO_MUTANT = 0
# Tests below this CPU time share one process.
QUICK_SECONDS = 0.02
MAX_MEMORY_BYTES = 2 << 30

# The first tier draws thousands of new cases. So it also finds what these few fixed ones find.
TEST_ENVIRONMENT = {
    "PROPTEST_CASES": "100",
    "PROPTEST_RNG_SEED": "1",
    "PROPTEST_MAX_SHRINK_ITERS": "0",
    "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1",
}

# The file, the function and the change. Line numbers would outdate the list of reasons with each
# edit.
Key = tuple[str, str, str]


@dataclass(frozen=True)
class Test:
    name: str
    cpu_seconds: float
    # The mutants in the functions that it calls.
    reaches: set[int]


def run(program: str, names: list[str], mutant: int, cpu_seconds: int) -> subprocess.CompletedProcess[str]:
    """Runs tests. The limit is on CPU time, so that a busy machine fails none."""
    limits = ["prlimit", f"--cpu={cpu_seconds}:", f"--as={MAX_MEMORY_BYTES}", "--core=0"]
    command = [*limits, program, "--exact", "--nocapture", "--test-threads=1", *names]
    environment = TEST_ENVIRONMENT | {"MUTANT": str(mutant), "PATH": os.environ["PATH"]}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def cpu_seconds_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure_tests(program: str) -> list[Test]:
    """Runs each test without a mutant. Returns the fastest first."""
    tests = []
    listing = subprocess.check_output([program, "--list", "protocol::"], text=True)
    for name in re.findall(r"(.*): test", listing):
        before = cpu_seconds_of_children()
        result = run(program, [name], NO_MUTANT, cpu_seconds=300)
        if result.returncode != 0:
            sys.exit(f"{name} fails without a mutant:\n{result.stderr}")

        reports = re.findall(r"^reaches (.*)", result.stderr, re.MULTILINE)
        reaches = {number for report in reports for number in json.loads(report)}
        tests.append(Test(name, cpu_seconds_of_children() - before, reaches))
    return sorted(tests, key=lambda test: test.cpu_seconds)


def outcome_of(program: str, tests: list[Test], mutant: int) -> str:
    quick = [test for test in tests if test.cpu_seconds < QUICK_SECONDS]
    slow = [[test] for test in tests if test.cpu_seconds >= QUICK_SECONDS]

    for batch in filter(None, [quick, *slow]):
        limit = 2 + int(10 * sum(test.cpu_seconds for test in batch))
        result = run(program, [test.name for test in batch], mutant, limit)

        # An endless loop or recursion uses up the CPU time, the memory or the stack.
        if result.returncode in (-signal.SIGXCPU, -signal.SIGABRT):
            return "endless"
        if "test result: FAILED" in result.stdout:
            return "caught"
        result.check_returncode()
    return "survived"


def test_mutants(crate: Crate, mutants: dict[int, Mutant]) -> Iterator[tuple[int, str]]:
    """Yields the number and the outcome of each mutant."""
    if not mutants:
        return

    together = {number: mutant for number, mutant in mutants.items() if not needs_own_build(mutant)}
    program, viable = crate.build_together(together)
    tests = measure_tests(program)
    for number in together:
        reaching = [test for test in tests if number in test.reaches]
        yield number, outcome_of(program, reaching, number) if number in viable else "unviable"

    for number in sorted(mutants.keys() - together.keys()):
        own_program = crate.build_alone(mutants[number])
        yield number, outcome_of(own_program, tests, NO_MUTANT) if own_program else "unviable"


def keys_of(mutants: dict[int, Mutant]) -> dict[int, Key]:
    """Names the mutants. A repeated change gets a number, so that one reason excuses one mutant."""
    keys = {}
    seen: Counter[Key] = Counter()
    for number, mutant in mutants.items():
        file = mutant.file.removeprefix("protocol/safety/")
        function = mutant.function.name if mutant.function else ""
        change = mutant.change()

        seen[file, function, change] += 1
        count = seen[file, function, change]
        keys[number] = (file, function, change if count == 1 else f"{change} #{count}")
    return keys


def explained_keys() -> set[Key]:
    entries = [entry for entry in tomllib.loads(REASONS.read_text())["survivor"] if entry["reason"]]
    return {(entry["file"], entry["function"], change) for entry in entries for change in entry["changes"]}


@cache
def changed_lines(path: Path, commit: str) -> set[int]:
    if not subprocess.check_output(["git", "ls-tree", commit, "--", path]):
        return set(range(1, path.read_text().count("\n") + 1))

    command = ["git", "diff", "--no-color", "--no-ext-diff", "--unified=0", commit, "--", str(path)]
    diff = subprocess.check_output(command, text=True)
    lines: set[int] = set()
    for first, count in re.findall(r"^@@ \S+ \+(\d+),?(\d*)", diff, re.MULTILINE):
        # A deletion has no lines of its own, so its two neighbours count.
        length = int(count or 1) or 2
        lines.update(range(int(first), int(first) + length))
    return lines


def is_selected(number: int, mutant: Mutant, options: argparse.Namespace) -> bool:
    path = LIBRARY / mutant.file
    if options.files and not any(path.resolve().is_relative_to(file.resolve()) for file in options.files):
        return False
    if options.since and changed_lines(path, options.since).isdisjoint(mutant.lines()):
        return False

    index, count = options.shard
    return bool(number % count == index)


def shard(text: str) -> tuple[int, int]:
    index, count = map(int, text.split("/"))
    if not 0 <= index < count:
        raise argparse.ArgumentTypeError("expected K/N, with K from 0 to N - 1")
    return index, count


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--since", metavar="COMMIT", help="only the lines that changed since this commit")
    parser.add_argument("--shard", metavar="K/N", type=shard, default=(0, 1), help="only every Nth mutant")
    parser.add_argument("files", metavar="FILE", type=Path, nargs="*", help="only these files or folders")

    options = parser.parse_args()
    safety = LIBRARY / "protocol/safety"
    for file in options.files:
        if not file.exists() or not file.resolve().is_relative_to(safety.resolve()):
            parser.error(f"{file} is no file or folder in {safety}")
    return options


def main() -> None:
    options = parse_options()
    crate = Crate(Path(os.environ.get("CARGO_TARGET_DIR", "target")) / "mutation/rust")
    mutants = dict(enumerate(list_mutants(crate.folder, crate.sources), start=NO_MUTANT + 1))
    selected = {number: mutant for number, mutant in mutants.items() if is_selected(number, mutant, options)}
    print(f"testing {len(selected)} of {len(mutants)} mutants of the pure code", flush=True)

    keys = keys_of(mutants)
    explained = explained_keys()
    outdated = explained - set(keys.values())
    counts: Counter[tuple[str, str]] = Counter()
    for number, outcome in test_mutants(crate, selected):
        mutant = mutants[number]
        if keys[number] in explained and outcome == "survived":
            outcome = "explained"
        elif keys[number] in explained:
            outdated.add(keys[number])
        elif outcome == "survived":
            _, function, change = keys[number]
            print(f"SURVIVED {LIBRARY / mutant.file}:{mutant.lines()[0]} {function}: {change}", flush=True)
        counts[mutant.origin, outcome] += 1

    for file, function, change in sorted(outdated):
        print(f"OUTDATED {file} {function}: {change}")
    for (origin, outcome), count in sorted(counts.items()):
        print(f"{origin}: {count} {outcome}")

    if any(outcome == "survived" for _, outcome in counts):
        sys.exit(f"error: give each survivor a test, remove its dead code, or add a reason to {REASONS}")
    if outdated:
        sys.exit(f"error: remove the outdated reasons from {REASONS}")


if __name__ == "__main__":
    main()
