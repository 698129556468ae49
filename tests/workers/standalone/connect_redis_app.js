// connect-redis, the session store of Express.
'use strict';

const { RedisStore } = require('connect-redis');
const { createClient } = require('redis');
const { url, logErrors, runStore } = require('./roles');

const client = logErrors(createClient({ url }));
const store = new RedisStore({ client });

function write(number) {
  return store.set(String(number), { cookie: {}, number });
}

// `all` uses SCAN and MGET.
async function isStored(number) {
  const sessions = number % 20 === 0 ? await store.all() : [await store.get(String(number))];
  return sessions.some((session) => session?.number === number);
}

client.connect().then(() => runStore(write, isStored));
