// A client in JavaScript, which locks with node-redlock.

import { connect } from "node:net";
import { env } from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import Redis from "ioredis";
import Redlock from "redlock";

const [host, port] = env.CHAOS_REPORT.split(":");
const chaos = connect(Number(port), host);
const replies = createInterface({ input: chaos })[Symbol.asyncIterator]();

async function report(line) {
  chaos.write(`${line}\n`);
  if ((await replies.next()).value !== "ok") throw new Error("the report was refused");
}

const nodes = env.REDLOCK_NODES.split(",").map((url) => new Redis(url));
const locks = new Redlock(nodes, { retryCount: 0 });

for (;;) {
  const lock = await locks.acquire(["job"], Number(env.CHAOS_TTL_MS)).catch(() => null);
  if (lock) {
    await report("enter job");
    await sleep(50);
    await report("leave");
    await lock.release().catch(console.error);
  }
  await sleep(50);
}
