// Checks BullMQ's priorities, delays, retries, flows and events. libraries.py runs it.
import assert from 'node:assert/strict'
import {setTimeout as sleep} from 'node:timers/promises'

import {FlowProducer, Queue, QueueEvents, Worker} from 'bullmq'

// Here stand the settings of docs/redis/applications.md.

// BullMQ reports a failed command as an event and carries on.
const errors = []
const watched = (emitter) => emitter.on('error', (error) => {
  console.error(error)
  errors.push(error)
})

// Runs `check` with a queue, its events, and a function that starts a worker for it.
async function withQueue(name, check) {
  const queue = watched(new Queue(name, {connection}))
  const events = watched(new QueueEvents(name, {connection, lastEventId: '0'}))
  const workers = []
  await events.waitUntilReady()
  await check(queue, events, (processor, options) => {
    workers.push(watched(new Worker(name, processor, {connection, ...options})))
  })
  for (const each of [...workers, events]) await each.close()
  await queue.obliterate()
  assert.deepEqual(await queue.getJobs(), [])
  await queue.close()
}

const finished = (jobs, events) =>
  Promise.all(jobs.map((job) => job.waitUntilFinished(events, 60_000)))

await withQueue('priorities', async (queue, events, work) => {
  const jobs = await queue.addBulk(
    [5, 1, 3, 1].map((priority, index) => ({name: 'job', data: {index}, opts: {priority}})))
  assert.equal(await queue.getPrioritizedCount(), 4)
  const order = []
  work(async (job) => order.push(job.data.index))
  await finished(jobs, events)
  assert.deepEqual(order, [1, 3, 2, 0])
})

await withQueue('delays', async (queue, events, work) => {
  const late = await queue.add('late', {}, {delay: 3_600_000})
  const soon = await queue.add('soon', {}, {delay: 700})
  work(async () => Date.now())
  const [ranAt] = await finished([soon], events)
  assert.ok(ranAt >= soon.timestamp + 700, `it ran after ${ranAt - soon.timestamp} ms`)
  assert.equal(await late.getState(), 'delayed')
  assert.equal((await queue.getWorkers()).length, 1)
  await late.promote()
  await finished([late], events)
})

await withQueue('retries', async (queue, events, work) => {
  work(async (job) => {
    if (job.attemptsMade < job.data.failures) throw new Error(`attempt ${job.attemptsMade + 1}`)
    return job.attemptsMade
  })
  const options = {attempts: 3, backoff: {type: 'exponential', delay: 50}}
  assert.deepEqual(await finished([await queue.add('flaky', {failures: 2}, options)], events), [2])
  const hopeless = await queue.add('hopeless', {failures: 9}, options)
  await assert.rejects(finished([hopeless], events), /attempt 3/)
  assert.deepEqual(await queue.getJobCounts('completed', 'failed'), {completed: 1, failed: 1})
  assert.equal((await queue.getJob(hopeless.id)).stacktrace.length, 3)
})

await withQueue('flows', async (queue, events, work) => {
  const flows = watched(new FlowProducer({connection}))
  const node = (value, ...children) => ({name: 'sum', queueName: 'flows', data: {value}, children})
  const {job} = await flows.add(node(1, node(20, node(300), node(4_000)), node(50_000)))
  assert.equal(await job.getState(), 'waiting-children')
  work(async (each) => Object.values(await each.getChildrenValues())
    .reduce((sum, value) => sum + value, each.data.value), {concurrency: 3})
  assert.deepEqual(await finished([job], events), [54_321])
  await flows.close()
})

await withQueue('events', async (queue, events, work) => {
  const seen = []
  for (const name of ['waiting', 'active', 'progress', 'completed', 'duplicated']) {
    events.on(name, ({data, returnvalue}) => seen.push([name, data ?? returnvalue]))
  }
  const data = {text: 'zwölf', numbers: [1.5, 2 ** 40]}
  await queue.pause()
  const job = await queue.add('once', data, {jobId: 'only'})
  await queue.add('once', {}, {jobId: 'only'})
  work(async (each) => {
    await each.updateProgress(50)
    await each.log('halfway')
    return each.data
  })
  await sleep(300)
  assert.equal(await queue.getCompletedCount(), 0)
  await queue.resume()
  while (seen.length < 5) await sleep(20)
  assert.deepEqual(seen, [['waiting', undefined], ['duplicated', undefined], ['active', undefined],
    ['progress', 50], ['completed', data]])
  assert.deepEqual(await queue.getJobLogs(job.id), {logs: ['halfway'], count: 1})
})

await withQueue('many', async (queue, events, work) => {
  const runs = new Array(300).fill(0)
  for (let i = 0; i < 2; ++i) work(async (job) => ++runs[job.data.index], {concurrency: 5})
  await queue.addBulk(runs.map((_, index) => ({name: 'job', data: {index}})))
  while (await queue.getCompletedCount() < runs.length) await sleep(50)
  assert.deepEqual(runs, new Array(300).fill(1))
  assert.equal((await queue.clean(0, 1_000, 'completed')).length, 300)
})

assert.deepEqual(errors, [])
console.log('all checks passed')
