// `multi()` of node-redis with keys in several slots.
'use strict';

const { createClient } = require('redis');
const { url, logErrors, runStore } = require('./roles');

const client = logErrors(createClient({ url }));

function transact(number, addCommand) {
  const transaction = client.multi();
  for (let index = 0; index < 5; index += 1) addCommand(transaction, `node-redis:${number}:${index}`);
  return transaction.exec();
}

function write(number) {
  return transact(number, (transaction, key) => transaction.set(key, number));
}

async function isStored(number) {
  const values = await transact(number, (transaction, key) => transaction.get(key));
  return values.every((value) => value === String(number));
}

client.connect().then(() => runStore(write, isStored));
