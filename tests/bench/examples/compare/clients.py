"""The clients in Python, with default connections. The argument names the library."""

import os
import socket
import sys
import time

import pottery
from redis import Redis, RedisError
from redlock import MultipleRedlockException, Redlock

STEP = 0.05
TTL_MS = int(os.environ["CHAOS_TTL_MS"])
host, port = os.environ["CHAOS_REPORT"].split(":")
chaos = socket.create_connection((host, int(port))).makefile("rw")
nodes = [Redis.from_url(url) for url in os.environ["REDLOCK_NODES"].split(",")]


def report(line: str) -> None:
    print(line, file=chaos, flush=True)
    if chaos.readline() != "ok\n":
        raise SystemExit("the report was refused")


def work() -> None:
    report("enter job")
    time.sleep(STEP)
    report("leave")


def turn(library: str) -> None:
    if library == "redlock-py":
        locks = Redlock(nodes, retry_count=1, retry_delay=STEP)
        if lock := locks.lock("job", TTL_MS):
            work()
            locks.unlock(lock)
        return
    if library == "pottery":
        lock = pottery.Redlock(key="job", masters=nodes, auto_release_time=TTL_MS / 1000)
    else:
        lock = nodes[0].lock("job", timeout=TTL_MS / 1000)
    if lock.acquire(blocking=False):
        work()
        lock.release()


while True:
    try:
        turn(sys.argv[1])
    except (RedisError, MultipleRedlockException, pottery.PrimitiveError) as error:
        print(error, file=sys.stderr)
    time.sleep(STEP)
