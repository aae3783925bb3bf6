// A producer of BullMQ flows, and the workers of their two queues. The argument names the queues
// and the files, which job_failures.py describes.
import assert from 'node:assert/strict'
import {appendFileSync, existsSync} from 'node:fs'
import {setTimeout as sleep} from 'node:timers/promises'

import {FlowProducer, Worker} from 'bullmq'

// Here stand the settings of docs/redis/failover.md.

const name = process.argv[2]
const report = (error) => console.error(error.message)
const sums = new Map()
new Worker(`${name}-parts`, async (job) => job.data.value, {connection, concurrency: 4})
  .on('error', report)
new Worker(name, async (job) => {
  const values = Object.values(await job.getChildrenValues())
  sums.set(job.data.number, values.reduce((sum, value) => sum + value, 0))
  appendFileSync(`${name}.done`, `${job.data.number}\n`)
}, {connection, concurrency: 4}).on('error', report)

const flows = new FlowProducer({connection}).on('error', report)
const accepted = []
for (let number = 0; !existsSync('stop'); ++number) {
  const children = [number, 7].map(
    (value) => ({name: 'part', queueName: `${name}-parts`, data: {value}}))
  try {
    await flows.add({name: 'sum', queueName: name, data: {number}, children})
    accepted.push(number)
    appendFileSync(`${name}.accepted`, `${number}\n`)
  } catch (error) {
    report(error)
  }
  await sleep(200)
}

for (const number of accepted) {
  while (!sums.has(number)) await sleep(200)
  assert.equal(sums.get(number), number + 7)
}
console.log('all checks passed')
process.exit(0)
