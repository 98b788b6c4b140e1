#!/usr/bin/env python3
"""Wraps the prose in comments at 100 columns, in all files that git tracks.

With --check, it only names the comments that it would change.

Only comments on lines of their own are wrapped, and only paragraphs that have a line that is too long.
Tables, headings, code blocks, indented commands, commented-out settings and the targets of links
stay as they are. A link or a span of code is never split.

The script does not parse the code, so it also wraps comments inside strings and here-documents.
"""

import argparse
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

WIDTH = 100

EXCLUDED = {
    # Servers get these scripts with their comments, and know them by their hash.
    "redlock/src/backend/redis/codec/scripts/check.lua",
    "redlock/src/backend/redis/codec/scripts/echo.lua",
    "redlock/src/backend/redis/codec/scripts/lib/redis_6_0.lua",
    "redlock/src/backend/redis/codec/scripts/roster.lua",
    "redlock/src/backend/redis/codec/scripts/sign.lua",
    # The driver of other libraries is exempt from all checks of style.
    "tests/integration/tests/locks/interop/client.py",
}

HASH_SUFFIXES = {".conf", ".py", ".service", ".sh", ".toml", ".yaml", ".yml"}
HASH_NAMES = {".gitattributes", "Dockerfile"}

LIST_MARKER = re.compile(r" *([-*+]|\d+\.) ")
NOT_PROSE = re.compile(
    r"""\| | \#+\s | >          # A table, a heading or a quotation.
    | \[[^]]+\]:\s\S+$          # The target of a link.
    | .*\S\s{3}                 # Aligned columns.
    | [A-Z]\w+= | \w+:\s[{\[]   # A setting that is commented out.
    | \S+(\s=)?\s?\S*[^\s.,:;]$ # The same, or the underline of a heading: too few words for prose.
    | include: | shellcheck\s   # A directive.""",
    re.VERBOSE,
)
# Code, a link or a short quotation counts as part of a word, although it may contain spaces.
WORD = re.compile(r"""(?: ``.*?`` | `[^`]*` | \[(?:`[^`]*`|[^]`])*\] | "\w[^"]{0,40}" | \S )+""", re.VERBOSE)
# At the start of a line, Markdown would read the first group as a list, a heading or a table.
STAYS_WITH_PREVIOUS_WORD = re.compile(r"([-+*=#]+|[>|].*|\d+[.)])|(s|ms|µs|%|[KMG]i?B)[.,:;)]*")


@dataclass
class Paragraph:
    """Consecutive lines of prose, or one item of a list."""

    start: int
    # The indentation and the comment marker, with the space after it.
    prefix: str
    # For the item of a list, its marker. Otherwise only indentation.
    lead: str
    texts: list[str]

    def wrapped(self) -> list[str]:
        first, *others = words(" ".join(self.texts))
        lines = [self.prefix + self.lead + first]

        for word in others:
            if len(lines[-1]) + 1 + len(word) <= WIDTH:
                lines[-1] += " " + word
            else:
                lines.append(self.prefix + " " * len(self.lead) + word)
        return lines


def words(text: str) -> list[str]:
    """Splits a text at the places where a line may end."""
    found: list[str] = []
    for word in WORD.findall(text):
        if found and STAYS_WITH_PREVIOUS_WORD.fullmatch(word):
            found[-1] += " " + word
        else:
            found.append(word)
    return found


def comment_marker(path: Path) -> str | None:
    """Returns a pattern for the start of a comment, or None if the file's comments are not wrapped."""
    if path.suffix in {".c", ".js", ".mjs", ".rs"}:
        return "//[/!]?"
    if path.suffix == ".lua":
        return "--"
    if path.suffix in HASH_SUFFIXES or path.name in HASH_NAMES:
        return "#"

    is_script = path.read_bytes().startswith(b"#!")
    return "#" if is_script else None


def paragraphs(lines: list[str], marker: str) -> Iterator[Paragraph]:
    """Yields each paragraph of prose as soon as it is complete."""
    comment = re.compile(rf"(\s*{marker} )( *\S.*)")
    current: Paragraph | None = None
    is_in_code_block = False

    for number, line in enumerate([*lines, ""]):
        match = comment.fullmatch(line)
        prefix, text = match.groups() if match else ("", "")
        content = text.lstrip()
        indentation = len(text) - len(content)

        is_fence = content.startswith(("```", "~~~"))
        if is_fence:
            is_in_code_block = not is_in_code_block
        elif not re.match(rf"\s*{marker}", line):
            is_in_code_block = False
        is_prose = bool(content) and not (is_fence or is_in_code_block or NOT_PROSE.match(content))
        item = LIST_MARKER.match(text)
        may_continue = is_prose and not item and not content.startswith("SAFETY:")

        if current and may_continue and (prefix, indentation) == (current.prefix, len(current.lead)):
            current.texts.append(content)
            continue

        if current:
            yield current
        current = None

        # Indented text that does not continue an item is a command or an example.
        if is_prose and (item or indentation == 0):
            lead = item.group() if item else ""
            current = Paragraph(number, prefix, lead, [text[len(lead) :]])


def wrap(lines: list[str], marker: str) -> list[int]:
    """Wraps the comments in place. Returns the numbers of the lines at which changed paragraphs began."""
    changed: list[int] = []

    # Work from the end, so that the positions of the remaining paragraphs stay valid.
    for paragraph in reversed(list(paragraphs(lines, marker))):
        place = slice(paragraph.start, paragraph.start + len(paragraph.texts))
        is_too_long = any(len(line) > WIDTH for line in lines[place])
        if is_too_long and lines[place] != paragraph.wrapped():
            lines[place] = paragraph.wrapped()
            changed.insert(0, paragraph.start + 1)
    return changed


def tracked_files() -> list[Path]:
    names = subprocess.check_output(["git", "ls-files", "-z"], encoding="utf-8").split("\0")
    paths = [Path(name) for name in names if name not in EXCLUDED]
    return [path for path in paths if path.is_file() and not path.is_symlink()]


def main() -> int:
    parser = argparse.ArgumentParser(description="Wraps the prose in comments at 100 columns.")
    parser.add_argument(
        "--check", action="store_true", help="change nothing, and fail if a comment is too wide"
    )
    only_checks = parser.parse_args().check
    os.chdir(Path(__file__).resolve().parents[2])

    places: list[str] = []
    for path in tracked_files():
        marker = comment_marker(path)
        if marker is None:
            continue

        lines = path.read_text(encoding="utf-8", errors="surrogateescape").split("\n")
        changed = wrap(lines, marker)
        places += [f"{path}:{number}" for number in changed]
        if changed and not only_checks:
            path.write_text("\n".join(lines), encoding="utf-8", errors="surrogateescape")

    if only_checks and places:
        print(*places, sep="\n", file=sys.stderr)
        print(f"These comments are wider than {WIDTH} columns. Run .ci/comments/wrap.py.", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
