// Uses LangGraph.js and LangChain.js as their manuals show. See `test_libraries.py` for the input.
const assert = require("node:assert/strict");
const { Annotation, START, StateGraph } = require("@langchain/langgraph");
const { RedisSaver } = require("@langchain/langgraph-checkpoint-redis");
const { RedisStore } = require("@langchain/langgraph-checkpoint-redis/store");
const { RedisVectorStore } = require("@langchain/redis");
const { createClient } = require("redis");

const URL = process.env.REDIS_OM_URL;
const NOTES = { IT: "Will's train is late: \"again\"!", Sales: "A cup of tea, s'il vous plaît ☕" };

/**
 * Stands in for a language model, with one dimension for each topic.
 * @param {string} text
 */
async function embedQuery(text) {
  return ["tea", "train"].map((topic) => (text.includes(topic) ? 1 : 0.01));
}

/** @param {string[]} users */
async function checkpointer(users) {
  const saver = await RedisSaver.fromUrl(URL);
  const graph = new StateGraph(Annotation.Root({ text: Annotation() }))
    .addNode("ask", ({ text }) => ({ text: `${text}?` }))
    .addNode("answer", ({ text }) => ({ text: `${text} It is.` }))
    .addEdge(START, "ask")
    .addEdge("ask", "answer")
    .compile({ checkpointer: saver });
  const thread = (user) => ({ configurable: { thread_id: `Will's chat with ${user}` } });
  await graph.invoke({ text: users.at(-1) }, thread(users.at(-1)));
  for (const user of users) {
    assert.equal((await graph.getState(thread(user))).values.text, `${user}? It is.`);
    const steps = [];
    for await (const state of graph.getStateHistory(thread(user))) steps.push(state.metadata.step);
    assert.deepEqual(steps, [2, 1, 0, -1]);
  }
  await saver.end();
}

/**
 * @param {ReturnType<typeof createClient>} client
 * @param {string[]} users
 */
async function store(client, users) {
  // The library sends the parts of a namespace as bare words, so `docs/search.md` asks for this index.
  const schema = "$.prefix AS prefix TEXT NOSTEM $.key AS key TAG $.created_at AS created_at NUMERIC";
  if (users.length === 1) await client.sendCommand(`FT.CREATE store ON JSON PREFIX 1 store: STOPWORDS 0 SCHEMA ${schema}`.split(" "));
  const memories = new RedisStore(client);
  await memories.setup();
  const names = ["ann", "will", "wills", "IT", "José"];
  for (const name of names) await memories.put(["users", name], users.at(-1), { name });
  for (const name of names) {
    for (const user of users) assert.deepEqual((await memories.get(["users", name], user)).value, { name });
    assert.equal((await memories.search(["users", name])).length, users.length);
  }
}

/**
 * @param {ReturnType<typeof createClient>} redisClient
 * @param {string[]} users
 */
async function vectorStore(redisClient, users) {
  const embeddings = { embedQuery, embedDocuments: (texts) => Promise.all(texts.map(embedQuery)) };
  const customSchema = { user: { type: "TAG" }, dept: { type: "TEXT" } };
  const notes = new RedisVectorStore(embeddings, { redisClient, indexName: "notes", customSchema });
  await notes.addDocuments(Object.entries(NOTES).map(([dept, pageContent]) => ({ pageContent, metadata: { user: users.at(-1), dept } })));
  const found = await notes.similaritySearch("Is there any tea?", 99);
  assert.deepEqual(
    found.map((note) => note.pageContent),
    [NOTES.Sales, NOTES.IT].flatMap((text) => users.map(() => text)),
  );
  for (const user of users) {
    const own = await notes.similaritySearchVectorWithScoreAndMetadata(await embedQuery("tea"), 9, { user, dept: "IT" });
    assert.deepEqual(own.map(([note]) => note.pageContent), [NOTES.IT]);
  }
}

async function main() {
  const users = process.argv.slice(2);
  const client = await createClient({ url: URL }).connect();
  await checkpointer(users);
  await store(client, users);
  await vectorStore(client, users);
  await client.quit();
}

main();
