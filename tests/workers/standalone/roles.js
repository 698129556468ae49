// The two processes of a Node.js application. The first argument, `worker` or `producer`, selects one.
'use strict';

const { appendFileSync, readFileSync } = require('node:fs');
const { join } = require('node:path');
const { setTimeout: sleep } = require('node:timers/promises');

const INTERVAL_MS = 100;

function record(name, line) {
  appendFileSync(join(process.env.JOURNAL, name), `${line}\n`);
}

async function produce(enqueue) {
  for (let number = 1; ; number += 1) {
    try {
      await enqueue(number);
      record('accepted', number);
    } catch (error) {
      record('errors', error.message);
    }
    await sleep(INTERVAL_MS);
  }
}

// Checks each acknowledged write once, and repeats only the reads that throw.
async function readBack(isStored) {
  for (let checked = 0; ; await sleep(INTERVAL_MS)) {
    const accepted = readFileSync(join(process.env.JOURNAL, 'accepted'), { encoding: 'utf8', flag: 'a+' });
    try {
      for (const number of accepted.split('\n').slice(checked, -1).map(Number)) {
        if (await isStored(number)) record('completed', number);
        checked += 1;
      }
    } catch (error) {
      record('errors', error.message);
    }
  }
}

// Runs the worker or the producer of a job queue.
function runQueue(work, enqueue) {
  return process.argv[2] === 'worker' ? work() : produce(enqueue);
}

// Runs an application without a queue. A job is a write, which is complete when the worker has read it back.
function runStore(write, isStored) {
  return runQueue(() => readBack(isStored), write);
}

// Without a listener, a closed connection terminates the process.
function logErrors(emitter) {
  return emitter.on('error', (error) => console.error(error));
}

module.exports = { url: process.env.REDIS_URL, logErrors, record, runQueue, runStore };
