// Uses the client-side cache of node-redis. libraries.py runs it.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from 'redis';

// Here stand the settings of docs/redis/caching.md.

const writer = client.duplicate({ clientSideCache: undefined });
await Promise.all([client.connect(), writer.connect()]);

async function becomes(value) {
  for (const end = Date.now() + 20000; await client.get('k') !== value; await sleep(5)) {
    assert.ok(Date.now() < end, `the cache never shows ${value}`);
  }
}

await writer.set('k', 'first');
for (let i = 0; i < 100; i++) assert.equal(await client.get('k'), 'first');
assert.ok(client.clientSideCache.stats().hitCount >= 90);
for (let i = 0; i < 50; i++) {
  await writer.set('k', `other${i}`);
  await becomes(`other${i}`);
  await client.set('k', `own${i}`);
  assert.equal(await client.get('k'), `own${i}`);
}
await writer.pExpire('k', 300);
await becomes(null);
await writer.set('k', 'last');
await becomes('last');
await writer.flushAll();
await becomes(null);
await Promise.all([client.close(), writer.close()]);
console.log('all checks passed');
