// Checks rate-limiter-flexible's limits, blocks and expiry. libraries.py runs it.
import assert from 'node:assert/strict'
import {setTimeout as sleep} from 'node:timers/promises'

import {Redis} from 'ioredis'
import {RateLimiterRedis, RateLimiterRes} from 'rate-limiter-flexible'

// Here stand the settings of docs/redis/applications.md.

// A limiter rejects both for an exceeded limit and for an error of the store.
const allowed = (attempt) => attempt.then(() => true, (reason) => {
  if (reason instanceof RateLimiterRes) return false
  throw reason
})

const otherClient = storeClient.duplicate()
const other = new RateLimiterRedis({storeClient: otherClient, points: 10, duration: 60})
const verdicts = await Promise.all(
  [...Array(100).keys()].map((i) => allowed((i % 2 ? limiter : other).consume('shared'))))
assert.equal(verdicts.filter(Boolean).length, 10)
const state = await limiter.get('shared')
assert.equal(state.consumedPoints, 100)
assert.ok(state.msBeforeNext > 0 && state.msBeforeNext <= 60_000, `${state.msBeforeNext} ms`)

assert.equal((await limiter.consume('user', 4)).remainingPoints, 6)
assert.equal((await other.penalty('user', 3)).remainingPoints, 3)
assert.equal((await limiter.reward('user', 5)).remainingPoints, 8)
await limiter.block('user', 600)
assert.equal(await allowed(other.consume('user')), false)
assert.ok((await other.get('user')).msBeforeNext > 60_000)
assert.equal(await limiter.delete('user'), true)
assert.equal(await other.get('user'), null)

const brief = new RateLimiterRedis({storeClient, keyPrefix: 'brief', points: 2, duration: 1})
assert.equal(await allowed(brief.consume('user', 3)), false)
await sleep(1_300)
assert.equal((await brief.consume('user')).remainingPoints, 1)

await Promise.all([storeClient.quit(), otherClient.quit()])
console.log('all checks passed')
