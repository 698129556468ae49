// The BullMQ programs of `cargo xtask regions`: `node bullmq_regions.js worker|producer|caller PORT JOBS EVENTS_PORT`.
// The worker appends the data of each job to the file `completed` in the directory JOURNAL.
'use strict';

const { appendFileSync } = require('node:fs');
const { join } = require('node:path');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, QueueEvents, Worker } = require('bullmq');

const INTERVAL_MS = 1;
const CONCURRENCY = 20;
const CALL_INTERVAL_MS = 20;
const RESULT_TIMEOUT_MS = 10000;

const [role, port, count, eventsPort] = process.argv.slice(2);
const connection = { host: '127.0.0.1', port: Number(port) };

function work() {
  const journal = join(process.env.JOURNAL, 'completed');
  const record = async (job) => {
    appendFileSync(journal, `${JSON.stringify(job.data)}\n`);
    return job.data.number;
  };
  const worker = new Worker('jobs', record, { connection, concurrency: CONCURRENCY });
  worker.on('error', (error) => console.error(error));
}

async function produce() {
  const queue = new Queue('jobs', { connection });
  await queue.waitUntilReady();
  const start = performance.now();
  for (let number = 1; number <= Number(count); number += 1) {
    await queue.add('complete', { number }, { removeOnComplete: true });
    const ahead = start + number * INTERVAL_MS - performance.now();
    if (ahead > 0) await sleep(ahead);
  }
  await queue.close();
}

// Adds jobs in its own region, and waits for their results in the events of the workers' region.
async function call() {
  const queue = new Queue('jobs', { connection });
  const events = new QueueEvents('jobs', { connection: { ...connection, port: Number(eventsPort) } });
  events.setMaxListeners(0);
  await events.waitUntilReady();
  const calls = [];
  for (let number = 1; number <= Number(count); number += 1) {
    const job = await queue.add('complete', { number });
    const check = (result) => {
      if (result !== number) throw new Error(`job ${number} has returned ${result}`);
    };
    calls.push(job.waitUntilFinished(events, RESULT_TIMEOUT_MS).then(check));
    await sleep(CALL_INTERVAL_MS);
  }
  await Promise.all(calls);
  await Promise.all([queue.close(), events.close()]);
}

({ worker: work, producer: produce, caller: call })[role]();
