"""Builds the tests in a copy of the repository that has all fixed mutants, and runs single tests."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from fixed_mutants import Mutant, with_mutants

# The unit tests of the library and of the command have the same name, so they go by their kind.
UNIT_TESTS = {"lib": ["--lib"], "bin": ["--bin", "redlock"]}
PACKAGES_WITH_UNIT_TESTS = ("redlock", "redlock-cli")

# As in .config/nextest.toml, a test that hangs for so long has failed.
MAX_SECONDS = 300


@dataclass(frozen=True)
class Run:
    has_passed: bool
    seconds: float
    # The names of the mutants that the test has reached.
    reached: frozenset[str]


class Build:
    """A test's name consists of its binary, a space, and its path in that binary."""

    def __init__(self, folder: Path, mutants: list[Mutant], binaries: set[str]) -> None:
        self.logs = folder / "logs"
        self.logs.mkdir(parents=True, exist_ok=True)
        copy_repository(folder / "source", mutants)
        self.programs = compile_tests(folder, binaries)
        self.tests = [f"{binary} {name}" for binary in binaries for name in self.first_tier(binary)]
        self.without_mutant = cache(self.run)

    def first_tier(self, binary: str) -> list[str]:
        program, _ = self.programs[binary]
        listing = subprocess.check_output([program, "--list"], text=True)
        ignored = subprocess.check_output([program, "--list", "--ignored"], text=True)
        return sorted(set(re.findall(r"(.*): test", listing)) - set(re.findall(r"(.*): test", ignored)))

    def matching(self, selection: str) -> list[str]:
        binary, pattern = selection.split(" ", 1)
        return [test for test in self.tests if re.match(f"{binary} .*({pattern})", test)]

    def run(self, test: str, mutant: str = "") -> Run:
        """The log of a mutant has the output of its latest test."""
        binary, name = test.split()
        program, package = self.programs[binary]
        log = self.logs / (mutant or f"{binary}.{name}")

        with tempfile.TemporaryDirectory() as reached, log.open("w") as output:
            # Some tests start programs as another user.
            os.chmod(reached, 0o1777)
            started = time.monotonic()
            process = subprocess.Popen(
                [program, "--exact", name],
                cwd=package,
                env=os.environ | {"MUTANT": mutant, "MUTANTS_REACHED": reached},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                process_group=0,
            )
            try:
                with suppress(subprocess.TimeoutExpired):
                    process.wait(MAX_SECONDS)
            finally:
                process.kill()
                kill_processes_with(f"MUTANTS_REACHED={reached}")
            return Run(process.wait() == 0, time.monotonic() - started, frozenset(os.listdir(reached)))


def kill_processes_with(variable: str) -> None:
    """Ends what one test has started. A mutant can leave processes behind in any group."""
    for environment in Path("/proc").glob("[0-9]*/environ"):
        with suppress(OSError):
            if variable.encode() in environment.read_bytes().split(b"\0"):
                os.kill(int(environment.parent.name), signal.SIGKILL)


def copy_repository(copy: Path, mutants: list[Mutant]) -> None:
    """Leaves unchanged files alone, so that Cargo rebuilds only what it must."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    files = {Path(name) for name in subprocess.check_output(command, text=True).split("\0")}
    files = {file for file in files if file.is_file()}

    for path in list(copy.rglob("*")):
        if path.is_file() and path.relative_to(copy) not in files:
            path.unlink()

    for file in files:
        content = file.read_bytes()
        if of_file := [mutant for mutant in mutants if mutant.file == str(file)]:
            content = with_mutants(file.read_text(), of_file).encode()

        path = copy / file
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        path.chmod(file.stat().st_mode)


def first_tier_features() -> list[str]:
    script = '. .ci/build && echo "$first_tier_features"'
    return subprocess.check_output(["sh", "-c", script], text=True).split()


def compile_tests(folder: Path, binaries: set[str]) -> dict[str, tuple[str, Path]]:
    """Returns the program of each binary, and the folder of its package."""
    # Cargo would mix this copy up with the repository if they shared a target folder.
    command = ["cargo", "test", "--no-run", "--locked", *first_tier_features()]
    command += [f"--manifest-path={folder}/source/Cargo.toml", f"--target-dir={folder}/target"]
    command += [word for binary in sorted(binaries) for word in UNIT_TESTS.get(binary, ["--test", binary])]
    cargo = subprocess.run([*command, "--message-format=json"], stdout=subprocess.PIPE, check=False)
    events = [json.loads(line) for line in cargo.stdout.splitlines()]

    if cargo.returncode != 0:
        messages = [event["message"] for event in events if event["reason"] == "compiler-message"]
        errors = [message["rendered"] for message in messages if message["level"] == "error"]
        sys.exit("".join(errors) + "error: the copy with the mutants does not compile")

    programs = {}
    for event in events:
        if not event.get("executable") or not event["profile"]["test"]:
            continue

        [kind] = event["target"]["kind"]
        package = Path(event["manifest_path"]).parent
        if kind == "test":
            programs[event["target"]["name"]] = (event["executable"], package)
        elif package.name in PACKAGES_WITH_UNIT_TESTS:
            programs[kind] = (event["executable"], package)
    return programs
