// Checks that BullMQ's workers work off a backlog that has filled the store. libraries.py runs it.
import assert from 'node:assert/strict'
import {setTimeout as sleep} from 'node:timers/promises'

import {Queue, Worker} from 'bullmq'

// Here stand the settings of docs/redis/applications.md.

const queue = new Queue('backlog', {connection, defaultJobOptions: {removeOnComplete: true}})
let added = 0
await assert.rejects(async () => {
  for (;; ++added) await queue.add('job', {index: added, text: 'x'.repeat(2_000)})
}, /OOM/)
assert.ok(added > 100)

const done = new Set()
const worker = new Worker('backlog', async (job, token) => {
  // A job that takes long must be able to renew its lock while the store is still full.
  if (done.size === 0) assert.equal(await job.extendLock(token, 30_000), 1)
  done.add(job.data.index)
}, {connection})
const failures = []
worker.on('failed', (_, error) => failures.push(error))
worker.on('error', (error) => console.error(error.message))
while (done.size < added && failures.length === 0) await sleep(50)
assert.deepEqual(failures, [])
await queue.add('job', {index: added})
await worker.close()
await queue.close()
console.log('all checks passed')
