// Transfers with ioredis. `test_libraries.py` describes the arguments and the output.

const assert = require("node:assert/strict");
const Redis = require("ioredis");

const [mode, port, bank] = process.argv.slice(2);
const address = { host: "127.0.0.1", port: Number(port) };
const client = mode === "cluster" ? new Redis.Cluster([address]) : new Redis(address);
const [payer, payee, journal] = ["account:a", "account:b", "journal"].map((name) => bank + name);

function transfer(number, amount, entry) {
  return outcome(
    client
      .multi()
      .call("ONCE", `${bank}transfer:${number}`, 86400000)
      .decrby(payer, amount)
      .incrby(payee, amount)
      .call("ASSERT", payer, "GET", "GE", 0)
      .xadd(journal, entry, "from", "a", "to", "b", "amount", amount),
  );
}

// The two forms in docs/transactions.md, for an account that exists.
async function guardsWithPrefix() {
  const prefixed = mode === "cluster" ? new Redis.Cluster([address], { keyPrefix: bank }) : new Redis({ ...address, keyPrefix: bank });
  const guard = (key) => outcome(prefixed.multi().call("ASSERT", key, "EXISTS", "EQ", 0).get("account:a"));
  assert.equal(await guard(`${prefixed.options.keyPrefix}account:a`), "ROLLEDBACK 1 ASSERT failed");
  if (mode === "plain") {
    assert.deepEqual(await guard("account:a"), ["OK", "70"]);
  }
  prefixed.disconnect();
}

async function outcome(transaction) {
  try {
    return (await transaction.exec()).map(([error, reply]) => error?.message ?? reply);
  } catch (error) {
    return error.message;
  }
}

async function main() {
  await client.call("ONCE", `${bank}opening`, 60000, "INCRBY", payer, 100);
  const results = {
    transfer: await transfer(1, 30, "1-1"),
    retry: await transfer(1, 30, "1-1"),
    overdraft: await transfer(2, 80, "2-1"),
    "retry of the overdraft": await transfer(2, 80, "2-1"),
    "bad journal id": await transfer(3, 30, "1-1"),
    atomic: await outcome(client.multi().call("ATOMIC").incrby(payee, 5).incrby(journal, 5)),
    balances: await client.mget(payer, payee),
    journal: await client.xlen(journal),
  };
  await guardsWithPrefix();
  console.log(JSON.stringify(results));
  client.disconnect();
}

main();
