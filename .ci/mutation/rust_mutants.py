"""Lists the mutants of the pure safety code: those of cargo-mutants, and the slips that it does not make.

The patterns rely on the layout of rustfmt. The compiler rejects a match that makes no sense.
"""

import json
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

# The start and the end of a span, and its replacement.
Edit = tuple[int, int, str]

SWAPS = {
    r"(?<=[.:])min(?=(_by_key)?[()])": "max",
    r"(?<=[.:])max(?=(_by_key)?[()])": "min",
    r"(?<=\.)any(?=\()": "all",
    r"(?<=\.)all(?=\()": "any",
    r"(?<=\.)is_some_and\b": "is_none_or",
    r"(?<=\.)is_none_or\b": "is_some_and",
    r"(?<=\.)saturating_add\b": "saturating_sub",
    r"(?<=\.)saturating_sub\b": "saturating_add",
    r"(?<= )>=(?= )": ">",
    r"(?<= )<=(?= )": "<",
    r"\btrue\b": "false",
    r"\bfalse\b": "true",
    r"\bcontinue\b": "break",
    # A quorum and a blocking minority are equal for an odd number of nodes, which most tests have.
    r"(?<=\.)size(?=\(\))": "blocking",
    r"(?<=\.)blocking(?=\(\))": "size",
    # A node in quarantine counts like an admitted one.
    r"(?<=\.)admitted(?=\(\))": "stored",
}
BEFORE_OPERAND = re.compile(r"(&&|[|,;({\[}]|=>| =|\w:|\bif|\bwhile|\breturn)\s$|[(\[]$")
AFTER_OPERAND = re.compile(r"\s*(&&|\|\||=>|[,;){}\]])")
SWITCH = re.compile(r"!?[\w.]*protections\.\w+\(\)")


@dataclass(frozen=True)
class Function:
    name: str
    # The span of the body, with its braces.
    start: int
    end: int
    has_opaque_result: bool


@dataclass(frozen=True)
class Mutant:
    # The path below the folder `src`.
    file: str
    source: str
    # None in a constant.
    function: Function | None
    start: int
    end: int
    replacement: str
    origin: str

    def mutated(self, start: int, end: int) -> str:
        """A span of the source that includes the change."""
        return self.source[start : self.start] + self.replacement + self.source[self.end : end]

    def lines(self) -> range:
        return range(self.source.count("\n", 0, self.start) + 1, self.source.count("\n", 0, self.end) + 2)

    def change(self) -> str:
        """The changed lines, in the notation of `git diff --word-diff`."""
        before = self.source[: self.start].rpartition("\n")[2]
        after = self.source[self.end :].partition("\n")[0]
        added = f"{{+{self.replacement}+}}" if self.replacement else ""
        return " ".join(f"{before}[-{self.source[self.start : self.end]}-]{added}{after}".split())


def list_mutants(crate: Path, sources: dict[str, str]) -> list[Mutant]:
    """All mutants, in the order of the source. Overwrites the files of the crate."""
    # cargo-mutants skips each function that is called `new`. A name of the same length moves no
    # span.
    for file, source in sources.items():
        (crate / "src" / file).write_text(re.sub(r"\bfn new\b", "fn NEW", source))

    command = ["cargo-mutants", "mutants", "--list", "--json", "--file", "src/protocol/safety/**"]
    listed: dict[str, list[Edit]] = {}
    for found in json.loads(subprocess.check_output(command, cwd=crate)):
        file = found["file"].removeprefix("src/")
        start = offset_of(found["span"]["start"], sources[file])
        end = offset_of(found["span"]["end"], sources[file])
        listed.setdefault(file, []).append((start, end, found["replacement"]))

    return [mutant for file in sorted(listed) for mutant in mutants_of(file, sources[file], listed[file])]


def offset_of(position: dict[str, int], source: str) -> int:
    earlier_lines = source.splitlines(keepends=True)[: position["line"] - 1]
    return sum(map(len, earlier_lines)) + position["column"] - 1


def mutants_of(file: str, source: str, listed: list[Edit]) -> Iterator[Mutant]:
    code = production_code(source)
    functions = list(functions_of(code))

    kinds = [swaps, dropped_calls, dropped_conditions, dropped_patterns, dropped_statements]
    slips = [edit for kind in kinds for edit in kind(code)]
    origins = dict.fromkeys(slips, "other slips") | dict.fromkeys(listed, "cargo-mutants")

    for (start, end, replacement), origin in sorted(origins.items()):
        function = next((function for function in functions if function.start < start < function.end), None)
        if code[start:end].strip():
            yield Mutant(file, source, function, start, end, replacement, origin)


def production_code(source: str) -> str:
    """The source with spaces in place of comments, the content of strings, and code that only tests run."""
    code = source
    for match in re.finditer(r'//.*|"((?:[^"\\]|\\[\s\S])*)"', source):
        code = blank(code, *match.span(match.lastindex or 0))

    for match in re.finditer(r"\bdebug_assert\w*!\(", code):
        code = blank(code, match.start(), end_of_group(code, match.end() - 1))

    for match in re.finditer(r'#\[(test|cfg\(test\)|cfg\(feature = "testing"\))\][^;{]*\{', source):
        if code[match.start()] == "#":
            code = blank(code, match.start(), end_of_group(code, match.end() - 1))
    return code


def blank(code: str, start: int, end: int) -> str:
    return code[:start] + re.sub(r".", " ", code[start:end]) + code[end:]


def nesting(character: str) -> int:
    return (character in "([{") - (character in ")]}")


def end_of_group(code: str, start: int) -> int:
    """The position after the bracket that closes the one at `start`, or after any other character there."""
    depth = 0
    for position in range(start, len(code)):
        depth += nesting(code[position])
        if depth == 0:
            return position + 1
    raise ValueError(f"a bracket is not closed: {code[start : start + 80]}")


def functions_of(code: str) -> Iterator[Function]:
    for match in re.finditer(r"\bfn (\w+)", code):
        start = match.end()
        while code[start] not in "{;":
            start = end_of_group(code, start)

        if code[start] == "{":
            yield Function(match[1], start, end_of_group(code, start), "-> impl" in code[match.end() : start])


def swaps(code: str) -> Iterator[Edit]:
    for pattern, replacement in SWAPS.items():
        for match in re.finditer(pattern, code):
            yield match.start(), match.end(), replacement


def dropped_calls(code: str) -> Iterator[Edit]:
    """Drops each filter, and each side of a `min` or `max` of two values."""
    for match in re.finditer(r"\.(filter|min|max)\((?!\))", code):
        end = end_of_group(code, match.end() - 1)
        yield match.start(), end, ""

        if match[1] != "filter":
            yield start_of_operand(code, match.start()), match.end() - 1, ""


def dropped_conditions(code: str) -> Iterator[Edit]:
    """Drops each operand of `&&` and `||`, and makes each simple `if` false."""
    edits = []
    for match in re.finditer(r"(?<=[^\s=,])\s+(&&|\|\|) ", code):
        neutral = "true" if match[1] == "&&" else "false"
        edits.append((start_of_operand(code, match.start()), match.start(), neutral))
        edits.append((match.end(), end_of_operand(code, match.end()), neutral))

    for match in re.finditer(r"\bif ", code):
        end = end_of_operand(code, match.end())
        if code[end:].lstrip().startswith("{"):
            edits.append((match.end(), end, "false"))

    # A switch is a constant in production. `cargo chaos mutants` checks that each has an effect.
    for start, end, replacement in edits:
        is_pattern = code.startswith("let ", start) or re.search(r"(if|&&) let .* = $", code[:start])
        if not is_pattern and not SWITCH.fullmatch(code, start, end):
            yield start, end, replacement


def dropped_patterns(code: str) -> Iterator[Edit]:
    """Makes each `if let` false, and drops each alternative of a `matches!`."""
    for match in re.finditer(r"\bif(?= let )", code):
        yield match.start(), match.end(), "if false &&"

    variant = r"[\w:]+( \{[^{}]*\}|\([^()]*\))?"
    alternative = re.compile(rf"{variant}\s+\| |\| {variant}(?=\s*\)$)")
    for match in re.finditer(r"\bmatches!\(", code):
        end = end_of_group(code, match.end() - 1)
        for start in range(match.end(), end):
            found = alternative.match(code, start, end)
            if found and code[start - 1] == " ":
                yield found.start(), found.end(), ""


def start_of_operand(code: str, end: int) -> int:
    start = end
    depth = 0
    while depth != 0 or not BEFORE_OPERAND.search(code, max(start - 8, 0), start):
        start -= 1
        depth += nesting(code[start])
    return end - len(code[start:end].lstrip())


def end_of_operand(code: str, start: int) -> int:
    end = start
    while not AFTER_OPERAND.match(code, end):
        end = end_of_group(code, end)
    return end


def dropped_statements(code: str) -> Iterator[Edit]:
    """Drops each assignment and each call that is a statement of one line."""
    for match in re.finditer(r"(?<=[;{}]\n)\s* (\*?[a-z_][\w.\[\]]*(\(| [-+|]?= ).*;)$", code, re.MULTILINE):
        yield match.start(1), match.end(1), ""
