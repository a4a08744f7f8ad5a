// ioredis and node-redis clients, and a BullMQ producer and worker, at default settings. `applications.py` has the protocol.

const fs = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");
const nodeRedis = require("redis");

const trial = JSON.parse(process.env.TRIAL);
// Loading blocks the event loop, so it must end before any connection timeout starts.
const { Queue, Worker } = trial.mode === "pinned" ? require("bullmq") : {};
const addresses = trial.ports.map((port) => ({ host: "127.0.0.1", port }));
const MESSAGE_PAUSE_MS = 100;
const JOB_PAUSE_MS = 200;
const CATCH_UP_MS_MAX = 10_000;
const ONCE_TTL_MS = "120000";

let isStopping = false;

// What the clients below need from each library. A Sentinel client reports every lost connection as an
// `error` event, even if no command fails, so only pinned clients count these events.
const libraries = {
  ioredis: {
    async connect(report) {
      if (trial.mode !== "pinned") return new Redis({ sentinels: addresses, name: "mymaster" }).on("error", () => {});
      const client = new Redis(addresses[0]);
      client.on("error", (error) => report.errors.push(String(error)));
      return client.on("close", () => report.errors.push("the connection was closed"));
    },
    send: (client, command) => client.call(...command),
    async transact(client, commands) {
      const pipeline = client.multi();
      for (const command of commands) pipeline.call(...command);
      const [error, reply] = (await pipeline.exec()).at(-1);
      if (error) throw error;
      return reply;
    },
    subscribe: (client, channel, hear) => client.on("message", (_, message) => hear(message)).subscribe(channel),
  },
  "node-redis": {
    async connect(report) {
      const isPinned = trial.mode === "pinned";
      const client = isPinned
        ? nodeRedis.createClient({ socket: addresses[0] })
        : nodeRedis.createSentinel({ name: "mymaster", sentinelRootNodes: addresses });
      client.on("error", (error) => isPinned && report.errors.push(String(error)));
      await client.connect();
      return client;
    },
    send: (client, command) => client.sendCommand(...withRouting(command)),
    async transact(client, commands) {
      const multi = client.multi();
      for (const command of commands) multi.addCommand(...withRouting(command));
      return (await multi.exec()).at(-1);
    },
    subscribe: (client, channel, hear) => client.subscribe(channel, hear),
  },
};

// The Sentinel client of node-redis takes `isReadonly` before a command.
function withRouting(command) {
  return trial.mode === "pinned" ? [command] : [false, command];
}

// Runs the first step, and then returns a client whose `done` resolves after the last one.
async function repeat(report, pauseMs, step, finish = async () => {}) {
  const attempt = (action) => action.catch((error) => report.errors.push(String(error)));
  await attempt(step(0));
  const rest = async () => {
    for (let number = 1; !isStopping; number++) {
      if (pauseMs > 0) await sleep(pauseMs);
      await attempt(step(number));
    }
    await attempt(finish());
  };
  return { report, done: rest() };
}

async function catchUp(isDone) {
  const deadline = Date.now() + CATCH_UP_MS_MAX;
  while (!isDone() && Date.now() < deadline) await sleep(10);
}

// Increments a key of its own, in every third step within a transaction.
async function counter(name, library) {
  const key = `${trial.name}:${name}`;
  const report = { client: `${name}, ${trial.mode}`, errors: [], key, acknowledged: 0, retried: 0 };
  const client = await library.connect(report);
  const increment = (number, prefix) =>
    number % 3 === 2
      ? library.transact(client, [prefix.length > 0 ? prefix : ["GET", key], ["INCR", key]])
      : library.send(client, [...prefix, "INCR", key]);
  const incrementOnce = async (number) => {
    for (let attempt = 0; ; attempt++) {
      try {
        const value = await increment(number, ["ONCE", `${key}:${number}`, ONCE_TTL_MS]);
        if (attempt > 0) report.retried++;
        if (value !== number + 1) report.errors.push("an increment returned the wrong count");
        return;
      } catch (error) {
        if (isStopping) throw error;
        await sleep(50);
      }
    }
  };
  return repeat(report, trial.pause_ms, async (number) => {
    await (trial.mode === "once" ? incrementOnce(number) : increment(number, []));
    report.acknowledged++;
  });
}

// Publishes numbered messages, and listens to them on another connection.
async function subscriber(name, library) {
  const channel = `${trial.name}:${name}`;
  const report = { client: `${name}, subscriber`, errors: [], published: 0, heard: [] };
  // A crash of the leader closes the listener, and its library subscribes again.
  const [publisher, listener] = [await library.connect(report), await library.connect({ errors: [] })];
  listener.on("reconnecting", () => report.heard.push(null));
  await library.subscribe(listener, channel, (message) => report.heard.push(Number(message)));
  const publish = () => library.send(publisher, ["PUBLISH", channel, String(++report.published)]);
  return repeat(report, MESSAGE_PAUSE_MS, publish, async () => {
    await publish();
    await catchUp(() => report.heard.includes(report.published));
  });
}

// Enqueues numbered jobs and runs them.
async function bullmq() {
  const name = `${trial.name}-bullmq`;
  const report = { client: "BullMQ jobs", errors: [], queue: name, enqueued: [] };
  const fail = (error) => report.errors.push(String(error));
  const options = { connection: addresses[0] };
  const completed = new Set();
  const queue = new Queue(name, options).on("error", fail);
  new Worker(name, async (job) => fs.appendFileSync(name, `${job.data.number}\n`), options)
    .on("error", fail)
    .on("failed", (_, error) => fail(error))
    .on("completed", (job) => completed.add(job.data.number));
  const enqueue = async (number) => {
    await queue.add("record", { number });
    report.enqueued.push(number);
  };
  return repeat(report, JOB_PAUSE_MS, enqueue, async () => {
    await catchUp(() => report.enqueued.every((number) => completed.has(number)));
    if ((await queue.getWorkersCount()) !== 1) fail("the queue does not find its worker");
  });
}

async function main() {
  const kinds = trial.mode === "pinned" ? [counter, subscriber] : [counter];
  const starting = kinds.flatMap((kind) => Object.entries(libraries).map((entry) => kind(...entry)));
  const clients = await Promise.all(trial.mode === "pinned" ? [...starting, bullmq()] : starting);
  console.log("ready");
  await new Promise((resolve) => process.stdin.on("end", resolve).resume());
  isStopping = true;
  await Promise.all(clients.map((client) => client.done));
  process.stdout.write(`${JSON.stringify(clients.map((client) => client.report))}\n`, () => process.exit(0));
}

main();
