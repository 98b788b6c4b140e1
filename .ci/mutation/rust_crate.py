"""Builds the pure code and its unit tests as a small crate, with many mutants in one program.

A function begins with one changed copy of its body for each mutant. The variable MUTANT selects the copy that
runs. So a mutant costs milliseconds, instead of the seconds of a build.
"""

import json
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from typing import Any

from rust_mutants import Mutant

LIBRARY = Path("redlock/src")
PARTS = ["id.rs", "id/**/*.rs", "node/clock.rs", "protections.rs", "protocol.rs", "protocol/**/*.rs"]

MANIFEST = """
[package]
name = "pure"
edition = "2024"

[workspace]

[features]
default = ["redis", "memcached", "etcd", "zookeeper", "testing"]
redis = []
memcached = []
etcd = []
zookeeper = []
testing = []

[profile.dev]
debug = false
incremental = true

[dependencies]
percent-encoding = "{percent-encoding}"
proptest = {{ version = "{proptest[version]}", default-features = false, features = ["std"] }}
rand = {{ version = "{rand[version]}", default-features = false, features = ["std", "std_rng"] }}
smallvec = "{smallvec}"
thiserror = "{thiserror}"
"""

ROOT_MODULE = """
#![allow(warnings, arithmetic_overflow, unconditional_panic)]

mod id;
mod protections;
mod protocol;
mod node {
    mod clock;
    pub use clock::*;
}

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static SELECTED: LazyLock<usize> = LazyLock::new(|| std::env::var("MUTANT").unwrap().parse().unwrap());

/// The number of the mutant that runs. Also reports the mutants of each function that is called.
fn selected(is_reported: &AtomicBool, mutants: &str) -> usize {
    if !is_reported.swap(true, Relaxed) {
        eprintln!("reaches {mutants}");
    }
    *SELECTED
}
"""


@dataclass(frozen=True)
class Copy:
    """The place of a mutant's copy of its function, in the generated source."""

    number: int
    file: str
    lines: range


class Crate:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        paths = [path for part in PARTS for path in LIBRARY.glob(part)]
        self.sources = {str(path.relative_to(LIBRARY)): path.read_text() for path in paths}
        self.sources["lib.rs"] = ROOT_MODULE

        # No safety rule depends on the code for waiting.
        self.remove("protocol.rs", r"(mod |pub\S* use )waiting\b[^;]*;")
        self.remove("protocol/properties.rs", r"mod backoffs;")

        self.write({})
        versions = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["dependencies"]
        (folder / "Cargo.toml").write_text(MANIFEST.format(**versions))
        shutil.copy("Cargo.lock", folder)

        # A test compares the manual with the code.
        shutil.copytree("docs", folder / "docs", dirs_exist_ok=True)

    def remove(self, file: str, pattern: str) -> None:
        self.sources[file] = re.sub(pattern, "", self.sources[file])

    def write(self, changed: dict[str, str]) -> None:
        for file, source in (self.sources | changed).items():
            path = self.folder / "src" / file
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(source)

    def build(self, changed: dict[str, str]) -> tuple[str | None, list[dict[str, Any]]]:
        """Returns the test program, or the compiler's errors."""
        self.write(changed)
        command = ["cargo", "test", "--lib", "--no-run", "--message-format=json", "--target-dir=target"]
        cargo = subprocess.run(command, cwd=self.folder, capture_output=True, text=True, check=False)
        events = [json.loads(line) for line in cargo.stdout.splitlines()]
        if cargo.returncode == 0:
            return next(event["executable"] for event in events if event.get("executable")), []

        messages = [event["message"] for event in events if event["reason"] == "compiler-message"]
        errors = [message for message in messages if message["level"] == "error" and message["spans"]]
        if not errors:
            sys.exit(cargo.stderr + "".join(message["rendered"] for message in messages))
        return None, errors

    def build_alone(self, mutant: Mutant) -> str | None:
        """Returns the test program, unless the mutant does not compile."""
        program, _ = self.build({mutant.file: mutant.mutated(0, len(mutant.source))})
        return program

    def build_together(self, mutants: dict[int, Mutant]) -> tuple[str, set[int]]:
        """Returns the test program, and the numbers of the mutants that compile."""
        while True:
            changed = {}
            copies: list[Copy] = []
            for file, of_file in groupby(mutants.items(), lambda item: item[1].file):
                changed[file] = with_copies(self.sources[file], dict(of_file), copies)

            program, errors = self.build(changed)
            if program:
                return program, set(mutants)

            rejected = {number for error in errors for number in blamed(error, copies)}
            if not rejected:
                sys.exit("".join(error["rendered"] for error in errors))
            mutants = {number: mutant for number, mutant in mutants.items() if number not in rejected}


def needs_own_build(mutant: Mutant) -> bool:
    """A constant cannot change at run time, and two copies of a closure have different types."""
    return mutant.function is None or mutant.function.has_opaque_result


def with_copies(source: str, mutants: dict[int, Mutant], copies: list[Copy]) -> str:
    """Adds the mutants to the source of their file, and their places to `copies`."""
    text = ""
    position = 0
    for function, group in groupby(mutants, lambda number: mutants[number].function):
        assert function is not None
        numbers = list(group)
        text += source[position : function.start + 1]
        position = function.start + 1

        text += "static IS_REPORTED: crate::AtomicBool = crate::AtomicBool::new(false);\n"
        text += f'match crate::selected(&IS_REPORTED, "{numbers}") {{\n'
        for number in numbers:
            first_line = text.count("\n") + 1
            text += f"{number} => return {mutants[number].mutated(function.start, function.end)},\n"
            copies.append(Copy(number, mutants[number].file, range(first_line, text.count("\n") + 1)))
        text += "_ => {} }\n"

    return (text + source[position:]).replace("const fn ", "fn ")


def blamed(error: dict[str, Any], copies: list[Copy]) -> Iterator[int]:
    """The mutants in whose copies the error lies."""
    for span in error["spans"]:
        if not span["is_primary"]:
            continue
        while span["expansion"]:
            span = span["expansion"]["span"]

        for copy in copies:
            if span["line_start"] in copy.lines and span["file_name"] == f"src/{copy.file}":
                yield copy.number
