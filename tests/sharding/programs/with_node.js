// The cluster clients of ioredis and node-redis at default settings. The argument is the library.
// `libraries.py` describes the input and the reports.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");
const nodeRedis = require("redis");

const PAUSE_MS = 100;
const trial = JSON.parse(process.env.TRIAL);
const addresses = trial.ports.map((port) => ({ host: trial.host, port }));
const ca = trial.authority && fs.readFileSync(trial.authority);
const report = { acknowledged: Object.fromEntries(trial.keys.map((key) => [key, 0])), errors: [], stale: [], heard: [] };
const hear = (message) => report.heard.push(message);
let isStopping = false;

// Both libraries report every lost connection as an `error` event, even if no command fails.
const libraries = {
  ioredis: {
    async connect(options = {}) {
      // Unless told not to, ioredis replaces host names by addresses, which the certificate does not cover.
      const tls = ca ? { redisOptions: { tls: { ca } }, dnsLookup: (host, done) => done(null, host) } : {};
      return new Redis.Cluster(addresses, { ...tls, ...options }).on("error", () => {});
    },
    async subscribe() {
      const [plain, sharded] = [await this.connect(), await this.connect({ shardedSubscribers: true })];
      await plain.on("message", (_, message) => hear(message)).subscribe(trial.channel);
      await sharded.on("smessage", (_, message) => hear(message)).ssubscribe(trial.channel);
    },
  },
  "node-redis": {
    async connect() {
      const tls = ca ? { defaults: { socket: { tls: true, ca } } } : {};
      const client = nodeRedis.createCluster({ rootNodes: addresses.map((socket) => ({ socket })), ...tls });
      await client.on("error", () => {}).connect();
      return client;
    },
    async subscribe() {
      const client = await this.connect();
      await client.subscribe(trial.channel, hear);
      await client.sSubscribe(trial.channel, hear);
    },
  },
};

async function count(client, key) {
  let last = 0;
  while (!isStopping) {
    await sleep(PAUSE_MS);
    try {
      const value = await client.incr(key);
      if (value <= last) report.stale.push(`${key}: ${value} came after ${last}`);
      last = value;
      report.acknowledged[key] += 1;
    } catch (error) {
      report.errors.push(`${error.constructor.name}: ${error.message}`);
    }
  }
}

async function main() {
  const library = libraries[process.argv[2]];
  const client = await library.connect();
  const other = `${trial.keys.at(-1)}:other`;
  await client.multi().set(other, "1").incr(other).exec();
  assert.equal(await client.get(other), "2");
  if (trial.channel) await library.subscribe();

  const counters = trial.keys.map((key) => count(client, key));
  const input = readline.createInterface({ input: process.stdin });
  await new Promise((resolve) => input.on("line", () => console.log(JSON.stringify(report))).on("close", resolve));
  isStopping = true;
  await Promise.all(counters);
  process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit(0));
}

main();
