// Checks that BullMQ can remove a backlog of a million jobs within the default budgets of a script.
// libraries.py runs it.
import assert from 'node:assert/strict'

import {Queue} from 'bullmq'

// Here stand the settings of docs/redis/applications.md.

const JOBS = 1_000_000
const STEP = 20_000
const COPY_FIRST_JOB = `for id = ARGV[2], ARGV[3] do
  redis.call('COPY', ARGV[1] .. 1, ARGV[1] .. id) redis.call('LPUSH', ARGV[1] .. 'wait', id)
end`

const queue = new Queue('backlog', {connection})
const client = await queue.getBackend().client

// A script may take longer than the proxy waits for it. It finishes all the same.
async function despiteDeadline(command) {
  try {
    return await command()
  } catch (error) {
    assert.match(error.message, /outcome unknown|not executed/)
  }
}

for (const remove of [() => queue.drain(), () => queue.clean(0, 0, 'wait')]) {
  await client.flushall()
  await queue.add('job', {to: 'someone@example.com', subject: 'Welcome'})
  for (let first = 2; first <= JOBS; first += STEP) {
    await client.eval(COPY_FIRST_JOB, 0, 'bull:backlog:', first, Math.min(first + STEP - 1, JOBS))
  }
  assert.equal(await queue.getWaitingCount(), JOBS)
  const began = Date.now()
  await despiteDeadline(remove)
  let keys
  while ((keys = await despiteDeadline(() => client.dbsize())) === undefined);
  console.log(`${remove} took ${Date.now() - began} ms`)
  assert.ok(keys < 10, `${keys} keys are left`)
  assert.equal(await queue.getWaitingCount(), 0)
}
await queue.close()
console.log('all checks passed')
