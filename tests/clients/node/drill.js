// The guide's ioredis samples for Sentinel and for a cluster, extended into a loop that writes through a failover.
//
// Writes numbered values, records which were acknowledged, and at the end reads every one of them
// back from the current primary. The options given to `new Redis` are the sample's; only
// addresses and passwords come from the command line. In a cluster the label must contain a hash tag, so that several keys
// can be read at once. See ../README.md for the lines it prints.

'use strict';

const { readFileSync } = require('node:fs');
const { join } = require('node:path');
const { parseArgs } = require('node:util');
const { setTimeout: pause } = require('node:timers/promises');

const RETRY_MS = 50;
const READ_BACK_KEYS = 500;
const READ_BACK_MS = 30000;

const { values: given } = parseArgs({
  options: {
    help: { type: 'boolean' },
    sentinels: { type: 'string', default: '127.0.0.1:26379' },
    cluster: { type: 'string' },
    server: { type: 'string' },
    name: { type: 'string', default: 'mymaster' },
    user: { type: 'string' },
    password: { type: 'string' },
    'sentinel-password': { type: 'string' },
    tls: { type: 'string' },
    defaults: { type: 'boolean' },
    label: { type: 'string', default: 'ioredis' },
    seconds: { type: 'string' },
    'pause-ms': { type: 'string', default: '1' },
    'gap-ms': { type: 'string', default: '300' },
  },
});

const Redis = require('ioredis');

if (given.help) {
  console.log('drill.js --sentinels host:port,... [--name mymaster] [--user U] [--password X]');
  console.log('  or --cluster host:port,... in the place of --sentinels and --name');
  console.log('  [--sentinel-password Y] [--tls DIRECTORY] [--label L] [--seconds N] [--pause-ms 1]');
  console.log('  [--gap-ms 300] [--defaults]');
  process.exit(0);
}

const state = { tried: 0, acknowledged: 0, longestGap: 0, errors: {}, stopped: false };

function address(item) {
  const colon = item.lastIndexOf(':');
  return { host: item.slice(0, colon), port: Number(item.slice(colon + 1)) };
}

// Returns the TLS options for servers and sentinels, with the certificates in a directory.
function encryption() {
  if (given.tls === undefined) return {};
  const read = (name) => readFileSync(join(given.tls, name));
  const tls = { ca: read('ca.crt'), cert: read('client.crt'), key: read('client.key') };
  return { tls, sentinelTLS: tls, enableTLSForSentinelMode: true };
}

function connectToCluster() {
  const { tls } = encryption();
  const redis = new Redis.Cluster(given.cluster.split(',').map(address), {
    redisOptions: { tls, username: given.user, password: given.password, connectTimeout: 10000 },
  });
  redis.on('error', (err) => console.error('Redis error:', err.message));
  return redis;
}

function connect() {
  if (given.cluster !== undefined) return connectToCluster();
  if (given.server !== undefined) {
    const redis = new Redis({ ...address(given.server), password: given.password });
    redis.on('error', (err) => console.error('Redis error:', err.message));
    return redis;
  }
  const nodes = given.sentinels.split(',').map(address);
  if (given.defaults) {
    const redis = new Redis({ sentinels: nodes, name: given.name });
    redis.on('error', (err) => console.error('Redis error:', err.message));
    return redis;
  }
  const redis = new Redis({
    ...encryption(),
    sentinels: nodes,
    name: given.name,
    username: given.user,
    password: given.password,
    sentinelPassword: given['sentinel-password'],
    db: 0,
    retryStrategy(times) {
      const delay = Math.min(times * 200, 5000);
      return delay;
    },
    reconnectOnError(err) {
      const targetError = 'READONLY';
      if (err.message.includes(targetError)) {
        return true; // Reconnect on READONLY error (failover happened)
      }
      return false;
    },
    maxRetriesPerRequest: 3,
    enableReadyCheck: true,
    connectTimeout: 10000,
    lazyConnect: false,
  });
  redis.on('connect', () => console.error('Connected to Redis master'));
  redis.on('error', (err) => console.error('Redis error:', err.message));
  redis.on('+switch-master', (msg) => {
    console.error('Master switched:', msg);
  });
  return redis;
}

const key = (number) => `drill:${given.label}:${number}`;

function noteError(error) {
  const text = `${error.name}: ${error.message}`;
  state.errors[text] = (state.errors[text] ?? 0) + 1;
}

function noteGap(last, now) {
  state.longestGap = Math.max(state.longestGap, now - last);
  if (now - last >= Number(given['gap-ms'])) {
    console.log(`gap ${last} ${now}`);
  }
}

// Writes 1, 2, 3, ...; a rejected number is retried until it is accepted.
async function write(redis) {
  let last = null;
  while (!state.stopped) {
    const number = state.acknowledged + 1;
    state.tried += 1;
    try {
      await redis.set(key(number), number);
    } catch (error) {
      noteError(error);
      await pause(RETRY_MS);
      continue;
    }
    state.acknowledged = number;
    const now = Date.now();
    if (last === null) {
      console.log('ready');
    } else {
      noteGap(last, now);
    }
    last = now;
    await pause(Number(given['pause-ms']));
  }
}

// Counts the acknowledged numbers that are missing on the current primary.
async function countLost(redis) {
  const deadline = Date.now() + READ_BACK_MS;
  let lost = 0;
  let first = 1;
  while (first <= state.acknowledged) {
    const length = Math.min(READ_BACK_KEYS, state.acknowledged - first + 1);
    const numbers = Array.from({ length }, (_, index) => first + index);
    let values;
    try {
      values = await redis.mget(numbers.map(key));
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await pause(RETRY_MS);
      continue;
    }
    lost += numbers.filter((number, index) => values[index] !== String(number)).length;
    first += length;
  }
  return lost;
}

async function main() {
  if (given.seconds === undefined) {
    process.stdin.on('end', () => { state.stopped = true; }).resume();
  } else {
    setTimeout(() => { state.stopped = true; }, Number(given.seconds) * 1000);
  }
  const redis = connect();
  await write(redis);
  const lost = await countLost(redis);
  redis.disconnect();
  console.log(JSON.stringify({
    client: 'ioredis',
    tried: state.tried,
    acknowledged: state.acknowledged,
    lost,
    longest_gap_ms: state.longestGap,
    errors: state.errors,
  }));
  process.exit(0);
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
