"""A client in Python, which locks with redlock-py."""

import os
import socket
import time

from redis import Redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from redlock import Redlock

host, port = os.environ["CHAOS_REPORT"].split(":")
chaos = socket.create_connection((host, int(port))).makefile("rw")


def report(line: str) -> None:
    print(line, file=chaos, flush=True)
    if chaos.readline() != "ok\n":
        raise SystemExit("the report was refused")


# redlock-py raises an exception if any node is down, so each connection retries until its node is
# back.
retry = Retry(ConstantBackoff(0.05), retries=-1)
nodes = [Redis.from_url(url, retry=retry) for url in os.environ["REDLOCK_NODES"].split(",")]
locks = Redlock(nodes, retry_count=1, retry_delay=0.05)

while True:
    started = time.monotonic()
    if lock := locks.lock("job", int(os.environ["CHAOS_TTL_MS"])):
        report("enter job")
        report(f"valid {lock.validity - (time.monotonic() - started) * 1000}")
        time.sleep(0.05)  # The work.
        report("leave")
        locks.unlock(lock)
        time.sleep(0.05)
