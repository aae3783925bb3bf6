// Sessions in connect-redis, caches in keyv and cache-manager. Usage: node FILE PORT
import assert from 'node:assert/strict'
import {setTimeout as sleep} from 'node:timers/promises'

import {createKeyv} from '@keyv/redis'
import {createCache} from 'cache-manager'
import {RedisStore} from 'connect-redis'
import express from 'express'
import session from 'express-session'
import {createClient} from 'redis'

const app = express()
// Here stand the settings of docs/redis/applications.md.

async function checkKeyv() {
  await keyv.set('a b', {list: [1, 'two']}, 1_500)
  await keyv.set('kept', 'ü', 60_000)
  assert.deepEqual(await keyv.get('a b'), {list: [1, 'two']})
  await keyv.setMany([{key: 'one', value: 1}, {key: 'two', value: 2}])
  assert.deepEqual(await keyv.getMany(['one', 'none', 'two']), [1, undefined, 2])
  await sleep(1_600)
  assert.equal(await keyv.get('a b'), undefined)
  assert.equal(await keyv.has('kept'), true)
  assert.equal(await keyv.delete('one'), true)
  assert.equal(await keyv.has('one'), false)
  await client.set('not of keyv', '1')
  await keyv.clear()
  assert.equal(await keyv.get('kept'), undefined)
  assert.equal(await client.del('not of keyv'), 1)
}

async function checkCacheManager() {
  await cache.set('short', [1], 1_500)
  await cache.set('long', 'value', 60_000)
  assert.deepEqual(await cache.get('short'), [1])
  await cache.mset([{key: 'one', value: 1}, {key: 'two', value: 2, ttl: 60_000}])
  assert.deepEqual(await cache.mget(['one', 'two']), [1, 2])
  let computed = 0
  for (let i = 0; i < 3; ++i) assert.equal(await cache.wrap('sum', async () => ++computed), 1)
  await sleep(1_600)
  assert.equal(await cache.get('short'), undefined)
  assert.equal(await cache.get('long'), 'value')
  await cache.del('long')
  assert.equal(await cache.get('long'), undefined)
  await cache.clear()
  assert.equal(await cache.get('two'), undefined)
}

async function checkStore() {
  const store = new RedisStore({client, prefix: 'other:', ttl: 3})
  await store.set('id', {cookie: {}, cart: ['tea']})
  assert.deepEqual(await store.get('id'), {cookie: {}, cart: ['tea']})
  await sleep(1_600)
  await store.touch('id', {cookie: {}})
  await sleep(1_600)
  assert.equal(await store.length(), 1)
  await sleep(1_600)
  assert.deepEqual(await store.all(), [])
}

app.get('/cache', async (request, response) => {
  await Promise.all([checkKeyv(), checkStore()])
  await checkCacheManager()
  response.send('works')
})
app.get('/login', (request, response) => {
  request.session.user = request.query.user
  response.send(request.session.user)
})
app.get('/user', (request, response) => response.send(request.session.user ?? 'nobody'))
app.get('/logout', (request, response, next) => {
  request.session.destroy((error) => error ? next(error) : response.send('nobody'))
})
app.listen(process.argv[2], '127.0.0.1')
