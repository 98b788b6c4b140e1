"""Records who works, independently of the lock.

witness.py record LOG ADDRESS PORT    appends each report of reports.c
witness.py judge LOG                  prints the terms, and fails if two of one name overlap
"""

import socket
import sys
from pathlib import Path
from typing import NamedTuple


class Term(NamedTuple):
    """One run of the service."""

    start: float
    name: str
    pod: str


def record(log: Path, address: str, port: int) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as link:
        link.bind((address, port))
        with log.open("ab", buffering=0) as file:
            while True:
                file.write(link.recv(512))


def read_ends(log: Path) -> dict[Term, float]:
    ends: dict[Term, float] = {}
    # The text after the last line break is still being written.
    for line in log.read_text().split("\n")[:-1]:
        name, pod, start, now = line.split()
        term = Term(float(start), name, pod)
        ends[term] = max(float(now), ends.get(term, 0))
    return ends


def judge(log: Path) -> None:
    ends = read_ends(log)
    if not ends:
        sys.exit("nobody has worked")

    busy_until: dict[str, float] = {}
    overlaps = 0
    for term, end in sorted(ends.items()):
        previous_end = busy_until.get(term.name, term.start)
        busy_until[term.name] = max(end, previous_end)

        gap = term.start - previous_end
        print(f"{term.pod:28} after a gap of {gap:7.2f} s, worked for {end - term.start:6.1f} s")
        if gap < 0:
            overlaps += 1

    if overlaps:
        sys.exit(f"{overlaps} of {len(ends)} terms overlap an earlier one")
    print(f"{len(ends)} terms, no overlap")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["record", path, address, port]:
            record(Path(path), address, int(port))
        case ["judge", path]:
            judge(Path(path))
        case _:
            sys.exit(__doc__)
