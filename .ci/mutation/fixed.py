#!/usr/bin/env python3
"""Checks that the tests still catch the fixed mutants of the backends, the engine and the command.

Run it in the root of the repository. .ci/mutation/README.md describes the method.
"""

import argparse
import math
import os
import re
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from fixed_build import Build
from fixed_mutants import LIST, Mutant, read_mutants, record_catch

JOBS = 2


def catches(build: Build, test: str, mutant: Mutant) -> bool:
    run = build.run(test, mutant.name)
    return not run.has_passed and mutant.name in run.reached and build.without_mutant(test).has_passed


def word_stems(text: str) -> set[str]:
    return {word[:5] for word in re.findall(r"[a-z]{3,}", text)}


def candidates(build: Build, mutant: Mutant, selection: str) -> list[str]:
    """The selected tests that reach the mutant. Quick ones with a similar name come first."""
    stems = word_stems(f"{mutant.name} {Path(mutant.file).stem}")
    costs = {}
    for test in build.matching(selection):
        run = build.without_mutant(test)
        if run.has_passed and mutant.name in run.reached:
            costs[test] = run.seconds / 4 ** len(stems & word_stems(test))
    return sorted(costs, key=lambda test: costs[test])


def tests_to_try(build: Build, mutant: Mutant, seconds: float) -> Iterator[str]:
    if mutant.caught_by in build.tests:
        yield mutant.caught_by

    for selection in mutant.likely_tests:
        spent = 0.0
        for test in candidates(build, mutant, selection):
            if test != mutant.caught_by and spent < seconds:
                spent += build.without_mutant(test).seconds
                yield test


def find_catch(build: Build, mutant: Mutant, seconds: float) -> str | None:
    return next((test for test in tests_to_try(build, mutant, seconds) if catches(build, test, mutant)), None)


def select(mutants: list[Mutant], words: list[str]) -> list[Mutant]:
    if not words:
        return [mutant for mutant in mutants if not mutant.survives]

    selected = [mutant for mutant in mutants if any(word in f"{mutant.file} {mutant.name}" for word in words)]
    return selected or sys.exit("error: no mutant has such a name or file")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only check that each mutant's text exists")
    parser.add_argument("--record", action="store_true", help=f"write new catches to {LIST}")
    parser.add_argument(
        "--seconds", type=float, default=math.inf, help="limit the search for a mutant in each test binary"
    )
    parser.add_argument("words", metavar="WORD", nargs="*", help="a part of a mutant's name or file")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    mutants = read_mutants()
    selected = select(mutants, options.words)
    if options.check:
        return

    for mutant in [mutant for mutant in selected if "as_root" in mutant.caught_by and os.geteuid() != 0]:
        print(f"SKIPPED {mutant.name}: its test needs root")
        selected.remove(mutant)

    tests = [test for mutant in selected for test in [mutant.caught_by, *mutant.likely_tests] if test]
    folder = Path(os.environ.get("CARGO_TARGET_DIR", "target")).resolve() / "mutation/fixed"
    build = Build(folder, mutants, {test.split()[0] for test in tests})

    caught = 0
    lost = 0
    with ThreadPoolExecutor(JOBS) as pool:
        results = pool.map(lambda mutant: find_catch(build, mutant, options.seconds), selected)
        for mutant, test in zip(selected, results, strict=True):
            if test is None:
                lost += not mutant.survives
                print(f"{'survived' if mutant.survives else 'LOST'} {mutant.name}", flush=True)
                continue

            caught += 1
            print(
                f"{'caught' if test == mutant.caught_by else 'NEW CATCH'} {mutant.name}: {test}", flush=True
            )
            if options.record:
                record_catch(mutant, test)

    survivors = sum(1 for mutant in mutants if mutant.survives)
    print(
        f"caught {caught} of {len(selected)} mutants; the list has {len(mutants)}, with {survivors} survivors"
    )
    if lost:
        sys.exit(f"error: give each lost mutant a test again; {build.logs} has the output of the tests")


if __name__ == "__main__":
    main()
