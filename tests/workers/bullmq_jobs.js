// A BullMQ worker (`node bullmq_jobs.js worker`) or producer (`node bullmq_jobs.js producer`) that uses Sentinel.
// See ../README.md for the environment variables and the files that it writes.
'use strict';

const { appendFileSync } = require('node:fs');
const { join } = require('node:path');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');

const INTERVAL_MS = 40;

const sentinels = process.env.SENTINELS.split(',').map((address) => {
  const [host, port] = address.split(':');
  return { host, port: Number(port) };
});
const connection = { name: 'mymaster', sentinels };

function record(name, line) {
  appendFileSync(join(process.env.JOURNAL, name), `${line}\n`);
}

function work() {
  // A job whose fetch received no reply stays locked until the check for stalled jobs finds it.
  const options = { connection, concurrency: 5, lockDuration: 5000, stalledInterval: 3000 };
  const worker = new Worker('jobs', async (job) => record('completed', job.data.number), options);
  worker.on('error', (error) => console.error(error));
}

async function produce() {
  const queue = new Queue('jobs', { connection });
  queue.on('error', (error) => console.error(error));
  for (let number = Number(process.env.FIRST_JOB); ; number += 1) {
    try {
      await queue.add('complete', { number }, { removeOnComplete: true });
      record('accepted', number);
    } catch (error) {
      record('errors', error.message);
    }
    await sleep(INTERVAL_MS);
  }
}

({ worker: work, producer: produce })[process.argv[2]]();
