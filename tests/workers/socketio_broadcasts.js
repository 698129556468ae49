// Two Socket.IO servers that share the Redis adapter. `node socketio_broadcasts.js producer` broadcasts,
// and `node socketio_broadcasts.js worker` has the client that must receive every broadcast.
// See ../README.md for the environment variables and the files that it writes.
'use strict';

const { once } = require('node:events');
const { appendFileSync } = require('node:fs');
const { createServer } = require('node:http');
const { join } = require('node:path');
const { setTimeout: sleep } = require('node:timers/promises');
const { createAdapter } = require('@socket.io/redis-adapter');
const { Redis } = require('ioredis');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');

const INTERVAL_MS = 20;

const sentinels = process.env.SENTINELS?.split(',').map((address) => {
  const [host, port] = address.split(':');
  return { host, port: Number(port) };
});
const connection = sentinels ? { name: 'mymaster', sentinels } : process.env.REDIS_URL;

function record(name, line) {
  appendFileSync(join(process.env.JOURNAL, name), `${line}\n`);
}

function connectToPrimary() {
  return new Redis(connection).on('error', (error) => console.error(error));
}

function startServer(http) {
  return new Server(http, { adapter: createAdapter(connectToPrimary(), connectToPrimary()) });
}

async function receive() {
  const http = createServer();
  startServer(http);
  await once(http.listen(0, '127.0.0.1'), 'listening');
  const client = connect(`http://127.0.0.1:${http.address().port}`, { transports: ['websocket'] });
  client.on('number', (number) => record('completed', number));
}

async function broadcast() {
  const server = startServer(createServer());
  // The adapter does not handle a rejected PUBLISH.
  process.on('unhandledRejection', (error) => record('errors', error.message));
  // The query times out if the other server is still starting.
  while ((await server.fetchSockets().catch(() => [])).length === 0) {
    await sleep(INTERVAL_MS);
  }
  for (let number = 1; ; number += 1) {
    server.emit('number', number);
    record('accepted', number);
    await sleep(INTERVAL_MS);
  }
}

({ worker: receive, producer: broadcast })[process.argv[2]]();
