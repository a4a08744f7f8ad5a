// Adds jobs to a BullMQ queue, one call each, and ends when a worker has completed them all:
//
//     node bullmq.js PORT JOBS
"use strict";

const { Queue, Worker } = require("bullmq");

const [port, jobsCount] = process.argv.slice(2).map(Number);
const connection = { host: "127.0.0.1", port, maxRetriesPerRequest: null };
const CONCURRENCY = 20;
const OPTIONS = { attempts: 3, backoff: { type: "exponential", delay: 1000 }, removeOnComplete: 100 };

async function main() {
  const queue = new Queue("mail", { connection });
  const worker = new Worker("mail", async (job) => ({ sent: job.data.id }), { connection, concurrency: CONCURRENCY });
  const completed = new Promise((resolve, reject) => {
    let left = jobsCount;
    worker.on("completed", () => --left === 0 && resolve());
    worker.on("failed", (_, error) => reject(error));
    worker.on("error", reject);
  });
  let added = 0;
  const produce = async () => {
    while (added < jobsCount) await queue.add("welcome", { id: added++, to: "a@example.org" }, OPTIONS);
  };
  await Promise.all([completed, ...Array.from({ length: CONCURRENCY }, produce)]);
  await Promise.all([worker.close(), queue.close()]);
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
