// ioredis, node-redis or express-session, as the first argument says. `../workload.py` has the protocol.

const { createHmac } = require("node:crypto");
const { once } = require("node:events");
const http = require("node:http");
const readline = require("node:readline");

const [library, key, mode, ...ports] = process.argv.slice(2);
const addresses = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));

// A stopping node closes a connection that has been silent for this long, even between a request's read and its save.
const SILENCE_MS = 65;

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
    const client = await connectNodeRedis();
    return {
      command: (debit, credit) => client.rPush(key, [debit, credit]),
      transaction: (debit, credit) => client.multi().rPush(key, debit).rPush(key, credit).exec(),
    };
  },
  // Each booking is an HTTP request on the same session. The status is sent before the session is saved.
  async "express-session"() {
    const session = require("express-session");
    // By its name it can only be imported, and `import` ignores NODE_PATH.
    const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis`);
    const secret = "made up for this test";
    const { ErrorReply } = require("redis");
    // A save that fails sooner after its read, or with a reply, stays silent and counts as lost.
    class TimedStore extends RedisStore {
      get(id, done) {
        this.readAt = performance.now();
        this.hasStalled = false;
        return super.get(id, done);
      }
      set(id, data, done) {
        return super.set(id, data, (error) => {
          this.hasStalled = error && !(error instanceof ErrorReply) && performance.now() - this.readAt >= SILENCE_MS;
          done(error);
        });
      }
    }
    const store = new TimedStore({ client: await connectNodeRedis() });
    const withSession = session({ store, secret, genid: () => key, resave: false, saveUninitialized: false });
    const server = http.createServer((request, response) =>
      withSession(request, response, (error) => {
        if (error) console.error(error);
        if (response.headersSent) return;
        if (error) response.statusCode = 500;
        else request.session.ledger = `${request.session.ledger ?? ""} ${request.headers.entries}`;
        response.end(String(error ?? ""));
      }),
    );
    await once(server.listen(0, "127.0.0.1"), "listening");
    // A browser keeps its cookie when the application restarts.
    const signature = createHmac("sha256", secret).update(key).digest("base64").replace(/=+$/, "");
    const cookie = `connect.sid=${encodeURIComponent(`s:${key}.${signature}`)}`;
    const book = async (debit, credit) => {
      const options = { host: "127.0.0.1", port: server.address().port, headers: { cookie, entries: `${debit} ${credit}` } };
      const [response] = await once(http.get(options), "response");
      const text = (await response.toArray()).join("");
      if (response.statusCode !== 200) throw new Error(`HTTP ${response.statusCode}: ${text}`);
      if (store.hasStalled) throw new Error("cut off in a stall");
    };
    return { command: book, transaction: book };
  },
};

async function connectNodeRedis() {
  const { createClient, createSentinel } = require("redis");
  const client =
    mode === "sentinel"
      ? createSentinel({ name: "mymaster", sentinelRootNodes: addresses })
      : createClient({ socket: addresses[0] });
  await client.on("error", console.error).connect();
  return client;
}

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
