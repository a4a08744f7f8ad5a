// The cluster clients of ioredis and node-redis at default settings. Arguments: the library, a key, and the ports.

const assert = require("node:assert/strict");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");
const nodeRedis = require("redis");

const PAUSE_MS = 20;
const [library, key, ...ports] = process.argv.slice(2);
const addresses = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));

// Both libraries report every lost connection as an `error` event, even if no command fails.
async function connect() {
  if (library === "ioredis") return new Redis.Cluster(addresses).on("error", () => {});
  const client = nodeRedis.createCluster({ rootNodes: addresses.map((socket) => ({ socket })) });
  await client.on("error", () => {}).connect();
  return client;
}

async function main() {
  let isStopping = false;
  process.stdin.on("end", () => (isStopping = true)).resume();
  const client = await connect();
  await client.multi().set(`{${key}}a`, "1").incr(`{${key}}a`).exec();
  assert.equal(await client.get(`{${key}}a`), "2");

  let [last, acknowledged, failed] = [0, 0, 0];
  while (!isStopping) {
    await sleep(PAUSE_MS);
    const count = await client.incr(key).catch(() => null);
    if (count === null) {
      failed += 1;
      continue;
    }
    assert.ok(count > last, `${count} came after ${last}`);
    last = count;
    acknowledged += 1;
  }
  process.stdout.write(`${acknowledged} ${failed}\n`, () => process.exit(0));
}

main();
