// BullMQ with plain jobs, delayed jobs, and flows across two queues.
'use strict';

const { FlowProducer, Queue, Worker } = require('bullmq');
const { url, logErrors, record, runQueue } = require('./roles');

const connection = { url };
const queue = logErrors(new Queue('jobs', { connection }));
const flows = logErrors(new FlowProducer({ connection }));

function work() {
  // A job whose fetch received no reply stays locked until the check for stalled jobs finds it.
  const options = { connection, concurrency: 5, lockDuration: 5000, stalledInterval: 3000, maxStalledCount: 3 };
  logErrors(new Worker('jobs', async (job) => record('completed', job.data.number), options));
  logErrors(new Worker('children', async () => {}, options));
}

function enqueue(number) {
  const children = [{ name: 'prepare', queueName: 'children' }];
  if (number % 3 === 0) return flows.add({ name: 'complete', queueName: 'jobs', data: { number }, children });
  return queue.add('complete', { number }, { delay: number % 3 === 1 ? 100 : 0 });
}

runQueue(work, enqueue);
