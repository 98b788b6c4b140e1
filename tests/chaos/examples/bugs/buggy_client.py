"""A correct Redlock client with bugs that can be switched on, one at a time. It needs only Python.

redlock-chaos -- python3 buggy_client.py NAME [--no-valid] [--leader]
"""

import argparse
import itertools
import math
import os
import random
import signal
import socket
import time

# The workload and the description of each variant. A job holds the lock briefly, a fenced job also
# has a token, and a mixed one sometimes keeps the lock for several TTLs. With --leader, all keep it
# until SIGTERM.
CORRECT = {
    "correct-job": ("job", "no bug: short holds"),
    "correct-fenced": ("fenced", "no bug: short holds with tokens"),
    "correct-late": ("job", "no bug: sometimes enters late in its TTL"),
    "correct-leader": ("mixed", "no bug: long holds with renewal"),
    "correct-graceful": ("job", "no bug: finishes its work after SIGTERM, and then releases"),
    "correct-watch": ("mixed", "no bug: renews and releases with `WATCH`, `GET` and `MULTI`"),
}
BUGS = {
    "set-without-nx": ("job", "acquires with a plain `SET`"),
    "get-then-set": ("job", "acquires with `GET`, then `SET`"),
    "setnx-then-expire": ("job", "sets the TTL with a second command"),
    "deletes-stale-key": ("job", "reads that a key is stale, and then sends `DEL`"),
    "ttl-in-seconds": ("job", "passes milliseconds to `EX`"),
    "constant-owner": ("job", "uses one owner value for all clients"),
    "timeout-is-grant": ("job", "counts a node that times out as a grant"),
    "majority-of-replies": ("job", "needs a majority of the nodes that reply"),
    "quorum-rounds-down": ("job", "needs 2 of 5 nodes"),
    "first-reachable-node": ("job", "asks only the first node that replies"),
    "grants-add-up": ("job", "adds up the grants of several attempts"),
    "fails-open": ("job", "works without the lock if no node replies"),
    "validity-from-reply": ("job", "starts the validity after the acquire"),
    "validity-in-ticks": ("mixed", "counts its sleeps instead of reading a clock"),
    "renewal-from-reply": ("mixed", "starts the new validity after the renewal"),
    "renew-any-owner": ("mixed", "trusts a plain `PEXPIRE`"),
    "get-then-expire": ("mixed", "renews with `GET`, then `PEXPIRE`"),
    "renewal-adds-ttl": ("mixed", "adds a TTL to the remaining one"),
    "renew-with-set": ("mixed", "renews with a plain `SET`"),
    "renew-on-one-node": ("mixed", "accepts a renewal by one node"),
    "release-any-owner": ("job", "releases with a plain `DEL`"),
    "get-then-del": ("job", "releases with `GET`, then `DEL`"),
    "cleanup-any-owner": ("job", "sends `DEL` after a failed attempt"),
    "release-before-work": ("job", "releases before its work has ended"),
    "release-on-term": ("job", "releases on SIGTERM, and then finishes its work"),
    "token-before-lock": ("fenced", "takes its token before the lock"),
    "token-not-stored": ("fenced", "takes the highest counter of its grants, and does not write it back"),
    "token-expires": ("fenced", "lets the counter expire like the lock"),
    "token-per-process": ("fenced", "counts tokens in its own memory"),
    "ignores-failed-renewal": ("mixed", "treats a failed renewal as a success"),
    "ignores-timeouts": ("mixed", "works on while no node replies to its renewals"),
    "ignores-timeouts-of-one": ("mixed", "the same, and uses only the first node"),
    "reacquires-silently": ("mixed", "acquires a lost lock again and continues"),
    "never-steps-down": ("mixed", "reports the loss and keeps working"),
    "work-outlasts-ttl": ("mixed", "neither renews nor checks the validity"),
}

KEY, COUNTER = "job", "counter"
IF_OWNER = "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end "
RELEASE = IF_OWNER + "return redis.call('del', KEYS[1])"
RENEW = IF_OWNER + "return redis.call('pexpire', KEYS[1], ARGV[2])"
ADD_TTL = IF_OWNER + "return redis.call('pexpire', KEYS[1], ARGV[2] + redis.call('pttl', KEYS[1]))"
SET_AND_COUNT = (
    "return redis.call('set', KEYS[1], ARGV[1], 'px', ARGV[2], 'nx') and redis.call('incr', KEYS[2])"
)
RAISE = (
    "if tonumber(redis.call('get', KEYS[1]) or 0) < tonumber(ARGV[1]) then "
    "redis.call('set', KEYS[1], ARGV[1]) end return 1"
)
# The seconds of one step of work.
TICK = 0.05
# The share of the TTL that is left after the allowance for clock drift.
USABLE = 0.98

Reply = str | int | None


class Node:
    """A connection to one Redis server. An error closes it, so that no late reply is misread."""

    def __init__(self, address: str) -> None:
        host, port = address.rsplit(":", 1)
        self.address = (host, int(port))
        self.socket: socket.socket | None = None

    def send(self, words: tuple[object, ...], timeout: float) -> None:
        strings = "".join(f"${len(str(word))}\r\n{word}\r\n" for word in words)
        try:
            self.socket = self.socket or socket.create_connection(self.address, timeout)
            self.socket.sendall(f"*{len(words)}\r\n{strings}".encode())
        except OSError:
            self.close()

    def receive(self, deadline: float) -> Reply:
        if not self.socket:
            raise ConnectionError
        self.socket.settimeout(max(deadline - time.monotonic(), 0.001))
        with self.socket.makefile("rb") as stream:
            line = stream.readline().decode().strip()
            match line[:1], line[1:]:
                case "+", status:
                    return status
                case ":", number:
                    return int(number)
                case "$", length:
                    return None if length == "-1" else stream.readline().decode().strip()
                case "*", length:
                    # A transaction of this client has one command, which returns a number.
                    return None if length == "-1" else int(stream.readline()[1:])
        raise ConnectionError(line)

    def close(self) -> None:
        if self.socket:
            self.socket.close()
        self.socket = None


class Client:
    def __init__(self, variant: str, sends_valid: bool, is_leader: bool) -> None:
        self.bug = variant
        self.sends_valid = sends_valid
        self.is_leader = is_leader
        self.workload = (CORRECT | BUGS)[variant][0]
        self.nodes = [Node(address) for address in os.environ["CHAOS_NODES"].split(",")]
        if variant == "ignores-timeouts-of-one":
            self.bug = "ignores-timeouts"
            del self.nodes[1:]
        self.ttl_ms = int(os.environ["CHAOS_TTL_MS"])
        self.ttl = self.ttl_ms / 1000
        if variant == "deletes-stale-key":
            # The key outlives the lock, and is stale in the second half of its life.
            self.ttl_ms *= 2
        host, port = os.environ["CHAOS_REPORT"].rsplit(":", 1)
        self.chaos = socket.create_connection((host, int(port))).makefile("rw")
        self.owner = ""
        self.valid_until = 0.0
        self.last_hold = time.monotonic()
        self.grants = 0
        self.ticks = 0
        self.counters: list[int] = []
        self.own_tokens = itertools.count(1)
        self.is_stopping = False
        self.is_cut_off = False

    def on_sigterm(self, *_: object) -> None:
        self.is_stopping = True
        if self.bug == "release-on-term":
            self.release()
            time.sleep(10 * TICK)

    def report(self, line: str) -> None:
        print(line, file=self.chaos, flush=True)
        if self.chaos.readline() != "ok\n":
            raise SystemExit("the report was refused")

    def ask(self, *words: object, nodes: list[Node] | None = None) -> dict[Node, Reply]:
        """Sends a command to the nodes at once, and returns the replies that arrive in time."""
        nodes = self.nodes if nodes is None else nodes
        timeout, replies = self.ttl / 10, {}
        for node in nodes:
            node.send(words, timeout)
        deadline = time.monotonic() + timeout
        for node in nodes:
            try:
                replies[node] = node.receive(deadline)
            except OSError:
                node.close()
        self.is_cut_off = not replies
        return replies

    def ask_if_owner(self, *words: object) -> dict[Node, Reply]:
        """Runs a command in a transaction that fails if the key has changed since the owner check."""
        watching = having(self.ask("WATCH", KEY), "OK")
        values = self.ask("GET", KEY, nodes=watching)
        self.ask("UNWATCH", nodes=[node for node, value in values.items() if value != self.owner])

        begun = having(self.ask("MULTI", nodes=having(values, self.owner)), "OK")
        queued = having(self.ask(*words, nodes=begun), "QUEUED")
        return self.ask("EXEC", nodes=queued)

    def delete_stale_keys(self) -> None:
        stale = range(self.ttl_ms // 2)
        self.ask("DEL", KEY, nodes=[node for node, ttl in self.ask("PTTL", KEY).items() if ttl in stale])

    def is_quorum(self, count: int) -> bool:
        if self.bug == "quorum-rounds-down":
            return count >= len(self.nodes) // 2
        return count > len(self.nodes) // 2

    def now(self) -> float:
        return self.ticks * TICK if self.bug == "validity-in-ticks" else time.monotonic()

    def remaining(self) -> float:
        return max(self.valid_until - self.now(), 0)

    def acquire(self) -> bool:
        self.owner = "locked" if self.bug == "constant-owner" else os.urandom(16).hex()
        started = self.now()
        is_granted = self.vote()
        if self.bug == "validity-from-reply":
            started = self.now()
        self.valid_until = started + self.ttl * USABLE
        if is_granted and self.remaining():
            return True
        if self.bug == "cleanup-any-owner":
            self.ask("DEL", KEY)
        else:
            self.ask("EVAL", RELEASE, 1, KEY, self.owner)
        return False

    def vote(self) -> bool:
        command = ("SET", KEY, self.owner, "PX", self.ttl_ms)
        match self.bug:
            case "set-without-nx":
                replies = self.ask(*command)
            case "get-then-set":
                free = having(self.ask("GET", KEY), None)
                replies = self.ask(*command, nodes=free)
            case "setnx-then-expire":
                granted = having(self.ask("SETNX", KEY, self.owner), 1)
                return self.is_quorum(len(having(self.ask("PEXPIRE", KEY, self.ttl_ms, nodes=granted), 1)))
            case "deletes-stale-key":
                self.delete_stale_keys()
                replies = self.ask(*command, "NX")
            case "ttl-in-seconds":
                replies = self.ask("SET", KEY, self.owner, "EX", self.ttl_ms, "NX")
            case "token-not-stored":
                replies = self.ask("EVAL", SET_AND_COUNT, 2, KEY, COUNTER, self.owner, self.ttl_ms)
                self.counters = [reply for reply in replies.values() if isinstance(reply, int)]
                return self.is_quorum(len(self.counters))
            case "first-reachable-node":
                attempts = (self.ask(*command, "NX", nodes=[node]) for node in self.nodes)
                return "OK" in next(filter(None, attempts), {}).values()
            case _:
                replies = self.ask(*command, "NX")
        grants = len(having(replies, "OK"))
        match self.bug:
            case "timeout-is-grant":
                grants += len(self.nodes) - len(replies)
            case "majority-of-replies":
                return grants > len(replies) // 2
            case "fails-open" if not replies:
                return True
            case "grants-add-up":
                grants += self.grants
                self.grants = 0 if self.is_quorum(grants) else grants
        return self.is_quorum(grants)

    def next_token(self) -> int | None:
        """Reads the counters of a quorum, and raises a quorum to the highest, so the next holder sees it."""
        if self.bug == "token-per-process":
            return next(self.own_tokens)
        if self.bug == "token-not-stored":
            return max(self.counters)
        counters = [reply for reply in self.ask("INCR", COUNTER).values() if isinstance(reply, int)]
        if not self.is_quorum(len(counters)):
            return None
        token = max(counters)
        stored = having(self.ask("EVAL", RAISE, 1, COUNTER, token), 1)
        if self.bug == "token-expires":
            self.ask("PEXPIRE", COUNTER, self.ttl_ms)
        return token if self.is_quorum(len(stored)) else None

    def renew(self) -> bool:
        started = self.now()
        match self.bug:
            case "renew-any-owner":
                count = len(having(self.ask("PEXPIRE", KEY, self.ttl_ms), 1))
            case "get-then-expire":
                owned = having(self.ask("GET", KEY), self.owner)
                started = self.now()
                count = len(having(self.ask("PEXPIRE", KEY, self.ttl_ms, nodes=owned), 1))
            case "renewal-adds-ttl":
                count = len(having(self.ask("EVAL", ADD_TTL, 1, KEY, self.owner, self.ttl_ms), 1))
            case "correct-watch":
                count = len(having(self.ask_if_owner("PEXPIRE", KEY, self.ttl_ms), 1))
            case "renew-with-set":
                count = len(having(self.ask("SET", KEY, self.owner, "PX", self.ttl_ms), "OK"))
            case _:
                count = len(having(self.ask("EVAL", RENEW, 1, KEY, self.owner, self.ttl_ms), 1))
        match self.bug:
            case "renew-any-owner" | "renew-with-set" | "get-then-expire":
                is_renewed = self.is_quorum(count)
            case "renewal-from-reply":
                is_renewed, started = self.is_quorum(count), self.now()
            case "renew-on-one-node":
                is_renewed = count > 0
            case "ignores-failed-renewal":
                is_renewed = True
            case "reacquires-silently" if not self.remaining():
                while not self.acquire():
                    time.sleep(TICK)
                return True
            case _:
                is_renewed = self.is_quorum(count) and self.remaining() > 0
        if is_renewed:
            self.valid_until = started + self.ttl * USABLE
        return is_renewed

    def release(self) -> None:
        match self.bug:
            case "release-any-owner":
                self.ask("DEL", KEY)
            case "correct-watch":
                self.ask_if_owner("DEL", KEY)
            case "get-then-del":
                self.ask("DEL", KEY, nodes=having(self.ask("GET", KEY), self.owner))
            case _:
                self.ask("EVAL", RELEASE, 1, KEY, self.owner)

    def ticks_of_work(self) -> float:
        if self.is_leader:
            return math.inf

        is_long = self.workload == "mixed" and random.random() < 1 / 6
        return round(5 * self.ttl / TICK) if is_long else 1

    def ignores_expiry(self) -> bool:
        if self.bug == "ignores-timeouts":
            return self.is_cut_off
        return self.bug in ("never-steps-down", "work-outlasts-ttl", "reacquires-silently")

    def work(self, token: int | None) -> None:
        self.report(f"enter {KEY} {token}" if token else f"enter {KEY}")
        if self.bug == "release-before-work":
            self.release()
        ticks = self.ticks_of_work()
        while ticks > 0 and not (self.is_leader and self.is_stopping):
            while self.bug != "work-outlasts-ttl" and self.remaining() < self.ttl * 2 / 3 and self.renew():
                pass
            remaining_ms = int(self.remaining() * 1000)
            self.report(f"valid {remaining_ms}" if self.sends_valid else "alive")
            # The next check comes after one step of work and a renewal that may time out.
            if remaining_ms < (2 * TICK + self.ttl / 10) * 1000 and not self.ignores_expiry():
                break
            time.sleep(TICK)
            self.ticks += 1
            if remaining_ms or self.bug != "never-steps-down":
                ticks -= 1
        self.report("leave")

    def turn(self) -> None:
        token = self.next_token() if self.bug == "token-before-lock" else None
        if not self.acquire():
            return
        if self.bug == "correct-late" and self.now() - self.last_hold > self.ttl and random.random() < 1 / 2:
            time.sleep(max(self.remaining() - self.ttl / 4, 0))
        self.last_hold = self.now()
        if self.workload == "fenced" and self.bug != "token-before-lock":
            token = self.next_token()
        if self.remaining() and (token or self.workload != "fenced"):
            self.work(token)
        self.release()


def having(replies: dict[Node, Reply], value: Reply) -> list[Node]:
    return [node for node, reply in replies.items() if reply == value]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name", choices=CORRECT | BUGS, metavar="NAME", help="one of %(choices)s")
    parser.add_argument("--no-valid", action="store_true", help="send `alive` in place of `valid`")
    parser.add_argument("--leader", action="store_true", help="keep the lock until it is lost, or SIGTERM")
    options = parser.parse_args()
    client = Client(options.name, sends_valid=not options.no_valid, is_leader=options.leader)
    if options.leader or options.name in ("correct-graceful", "release-on-term"):
        signal.signal(signal.SIGTERM, client.on_sigterm)
    while not client.is_stopping:
        client.turn()
        time.sleep(random.uniform(TICK, 3 * TICK))


if __name__ == "__main__":
    main()
