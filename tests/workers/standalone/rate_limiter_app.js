// rate-limiter-flexible on ioredis.
'use strict';

const { Redis } = require('ioredis');
const { RateLimiterRedis } = require('rate-limiter-flexible');
const { url, logErrors, runStore } = require('./roles');

const limiter = new RateLimiterRedis({ storeClient: logErrors(new Redis(url)), points: 10, duration: 3600 });

runStore(
  (number) => limiter.consume(number),
  async (number) => (await limiter.get(number))?.consumedPoints > 0,
);
