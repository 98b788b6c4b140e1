"""Reads fixed-mutants.toml, and adds its mutants to a copy of the source."""

import re
import sys
import tomllib
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from rust_mutants import production_code

LIST = Path(".ci/mutation/fixed-mutants.toml")

# A change in the notation of `git diff --word-diff`.
CHANGE = re.compile(r"(?P<before>.*)\[-(?P<old>.+)-\](\{\+(?P<new>.+)\+\})?(?P<after>.*)")

# An expression that is true if the mutant is selected, and reports that a test has reached it. The
# kit removes variables that begin with REDLOCK_, and the command warns of them.
IS_SELECTED = """{
    static IS_SELECTED: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| {
        if let Some(folder) = std::env::var_os("MUTANTS_REACHED") {
            drop(std::fs::File::create(std::path::Path::new(&folder).join("NAME")));
        }
        std::env::var("MUTANT").is_ok_and(|name| name == "NAME")
    });
    *IS_SELECTED
}"""


@dataclass(frozen=True)
class Mutant:
    name: str
    file: str
    # The span of the original expression.
    start: int
    end: int
    replacement: str
    # Whether both expressions are evaluated, and compared.
    is_value: bool
    caught_by: str
    survives: str
    likely_tests: list[str]

    def expression(self, old: str) -> str:
        """Rust code that behaves like `old`, unless this mutant is selected."""
        new = self.replacement
        is_selected = " ".join(IS_SELECTED.replace("NAME", self.name).split())
        if self.is_value:
            return f"(match [{old}, {new}] {{ [a, b] => if a != b && {is_selected} {{ b }} else {{ a }} }})"
        if not new:
            return f"(if !{is_selected} {{ {old}; }})"
        return f"(if {is_selected} {{ {new} }} else {{ {old} }})"


def read_mutants() -> list[Mutant]:
    """Exits with a list of all mutants that no longer fit the source."""
    files = tomllib.loads(LIST.read_text())
    areas = files.pop("likely_tests")

    mutants: dict[str, Mutant] = {}
    errors = []
    for file, entries in files.items():
        source = Path(file).read_text() if Path(file).exists() else ""
        likely_tests = areas[max(filter(file.startswith, areas), key=len)]
        for name, entry in entries.items():
            try:
                if name in mutants:
                    raise ValueError("another mutant has this name")
                mutants[name] = locate(name, file, source, entry, likely_tests)
            except ValueError as error:
                errors.append(f"{file}: {name}: {error}")

    in_order = sorted(mutants.values(), key=lambda mutant: (mutant.file, mutant.start))
    for first, second in pairwise(in_order):
        if first.file == second.file and first.end > second.start:
            errors.append(f"{first.file}: {first.name}: it overlaps {second.name}")

    if errors:
        sys.exit("\n".join([*errors, f"error: update these mutants in {LIST}, so that each keeps its fault"]))
    return in_order


def locate(name: str, file: str, source: str, entry: dict[str, str], likely_tests: list[str]) -> Mutant:
    change = CHANGE.fullmatch(entry.get("value") or entry.get("code", ""))
    if not change or ("caught_by" in entry) == ("survives" in entry):
        raise ValueError("expected `value` or `code` with [-OLD-]{+NEW+}, and `caught_by` or `survives`")

    before, old, after = map(pattern_of, change.group("before", "old", "after"))
    code = production_code(source)
    matches = re.finditer(rf"{before}\s*({old})\s*{after}", source)
    spans = [match.span(1) for match in matches if code[match.start(1)] != " "]
    if len(spans) != 1:
        raise ValueError(f"its text occurs {len(spans)} times")

    return Mutant(
        name,
        file,
        *spans[0],
        replacement=change["new"] or "",
        is_value="value" in entry,
        caught_by=entry.get("caught_by", ""),
        survives=entry.get("survives", ""),
        likely_tests=likely_tests,
    )


def pattern_of(text: str) -> str:
    """Matches the text wherever rustfmt breaks its lines."""
    return r"\s*".join(map(re.escape, re.findall(r"\w+|\S", text)))


def with_mutants(source: str, mutants: list[Mutant]) -> str:
    """Adds the mutants of one file, which must be in the order of the source."""
    for mutant in reversed(mutants):
        expression = mutant.expression(source[mutant.start : mutant.end])
        source = source[: mutant.start] + expression + source[mutant.end :]
    return source


def record_catch(mutant: Mutant, test: str) -> None:
    result = re.compile(rf"(\.{mutant.name}\]\n.*\n).*")
    LIST.write_text(result.sub(rf'\1caught_by = "{test}"', LIST.read_text()))
