// ioredis or node-redis, as the first argument says. `../workload.py` has the protocol.

const readline = require("node:readline");

const [library, key, mode, ...ports] = process.argv.slice(2);
const addresses = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));

// Both libraries emit `error` for each lost connection, even if no command fails.
const libraries = {
  async ioredis() {
    const Redis = require("ioredis");
    const client = new Redis(mode === "sentinel" ? { sentinels: addresses, name: "mymaster" } : addresses[0]);
    client.on("error", console.error);
    client.defineCommand("book", { numberOfKeys: 1, lua: "return redis.call('RPUSH', KEYS[1], ARGV[1])" });
    return {
      command: (debit, credit) => client.rpush(key, debit, credit),
      async transaction(debit, credit) {
        for (const [error] of await client.multi().book(key, debit).rpush(key, credit).exec()) {
          if (error) throw error;
        }
      },
    };
  },
  async "node-redis"() {
    const { createClient, createSentinel } = require("redis");
    const client =
      mode === "sentinel"
        ? createSentinel({ name: "mymaster", sentinelRootNodes: addresses })
        : createClient({ socket: addresses[0] });
    await client.on("error", console.error).connect();
    return {
      command: (debit, credit) => client.rPush(key, [debit, credit]),
      transaction: (debit, credit) => client.multi().rPush(key, debit).rPush(key, credit).exec(),
    };
  },
};

async function main() {
  const { command, transaction } = await libraries[library]();
  for await (const number of readline.createInterface({ input: process.stdin })) {
    try {
      await (number % 2 ? command : transaction)(`-${number}`, number);
      console.log("ok");
    } catch (error) {
      console.log(`error ${error}`);
    }
  }
}

main();
