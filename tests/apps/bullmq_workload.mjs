// A BullMQ producer and worker for job_failures.py, which describes the files that they share.
// An argument sets the worker's concurrency.
import assert from 'node:assert/strict'
import {appendFileSync, existsSync} from 'node:fs'
import {setTimeout as sleep} from 'node:timers/promises'

import {Queue, Worker} from 'bullmq'

// Here stand the settings of docs/redis/applications.md.

const report = (error) => console.error(error.message)
const queue = new Queue('work', {connection}).on('error', report)
new Worker('work', async (job) => {
  await sleep(100)
  appendFileSync('bullmq.done', `${job.data.number}\n`)
  return 2 * job.data.number
}, {connection, concurrency: Number(process.argv[2] ?? 4)}).on('error', report)

const accepted = []
for (let number = 0; !existsSync('stop'); ++number) {
  try {
    await queue.add('double', {number}, {jobId: `job${number}`, delay: number % 5 ? 0 : 500})
    accepted.push(number)
    appendFileSync('bullmq.accepted', `${number}\n`)
  } catch (error) {
    report(error)
  }
  await sleep(20)
}

for (const number of accepted) {
  for (let state; (state = await queue.getJobState(`job${number}`)) !== 'completed';) {
    assert.ok(state !== 'unknown' && state !== 'failed', `job ${number} is ${state}`)
    await sleep(200)
  }
  assert.equal((await queue.getJob(`job${number}`)).returnvalue, 2 * number)
}
console.log('all checks passed')
process.exit(0)
