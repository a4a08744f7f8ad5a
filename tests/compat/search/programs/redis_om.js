// Uses Redis OM as its manual shows. See `test_libraries.py` for the input.
const assert = require("node:assert/strict");
const { createClient } = require("redis");
const { EntityId, Repository, Schema } = require("redis-om");

const FIELDS = {
  user: { type: "string" },
  amount: { type: "number", sortable: true },
  paid: { type: "boolean" },
  labels: { type: "string[]" },
  note: { type: "text" },
  due: { type: "date" },
};

/**
 * @param {Repository} orders
 * @param {string} user
 */
async function save(orders, user) {
  await orders.createIndex();
  await orders.save({ user, amount: 5, paid: true, labels: ["gift"], note: "green tea", due: new Date("2030-01-01") });
  await orders.save({ user, amount: 7.5, paid: false, labels: ["a b", "c"], note: "tea cups, green", due: new Date("2031-01-01") });
  const deleted = await orders.save({ user, amount: 9 });
  await orders.remove(deleted[EntityId]);
}

/**
 * @param {Repository} orders
 * @param {string} user
 */
async function find(orders, user) {
  const own = () => orders.search().where("user").equals(user);
  for (const [search, amounts] of [
    [own(), [7.5, 5]],
    [own().and("paid").is.true(), [5]],
    [own().and("amount").is.not.between(1, 6), [7.5]],
    [own().and("labels").contains("a b"), [7.5]],
    [own().and("note").matches("cup"), [7.5]],
    [own().and("note").matchesExactly("green tea"), [5]],
    [own().and("due").after(new Date("2030-06-01")), [7.5]],
  ]) {
    const found = await search.sortDescending("amount").return.all();
    assert.deepEqual([search.query, found.map((order) => order.amount)], [search.query, amounts]);
  }
}

async function main() {
  const users = process.argv.slice(2);
  const client = await createClient({ url: process.env.REDIS_OM_URL }).connect();
  for (const dataStructure of ["HASH", "JSON"]) {
    const orders = new Repository(new Schema(`order-${dataStructure}`, FIELDS, { dataStructure }), client);
    await save(orders, users.at(-1));
    for (const user of users) await find(orders, user);
    assert.equal(await orders.search().return.count(), 2 * users.length);
  }
  await client.quit();
}

main();
