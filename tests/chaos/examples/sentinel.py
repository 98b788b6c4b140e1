"""A client in Python, which uses the lock of redis-py on the master that the sentinels name."""

import contextlib
import os
import socket
import time

from redis import RedisError, Sentinel

host, port = os.environ["CHAOS_REPORT"].split(":")
chaos = socket.create_connection((host, int(port))).makefile("rw")


def report(line: str) -> None:
    print(line, file=chaos, flush=True)
    if chaos.readline() != "ok\n":
        raise SystemExit("the report was refused")


addresses = [address.split(":") for address in os.environ["CHAOS_SENTINELS"].split(",")]
sentinels = Sentinel([(host, int(port)) for host, port in addresses], socket_timeout=1)
master = sentinels.master_for(os.environ["CHAOS_MASTER_NAME"])
ttl = int(os.environ["CHAOS_TTL_MS"]) / 1000

while True:
    lock = master.lock("job", timeout=ttl)
    expires = time.monotonic() + ttl
    with contextlib.suppress(RedisError):
        if lock.acquire(blocking=False) and time.monotonic() < expires:
            report("enter job")
            report(f"valid {max(0, expires - time.monotonic()) * 1000}")
            time.sleep(0.05)  # The work.
            report("leave")
            lock.release()
    time.sleep(0.05)
