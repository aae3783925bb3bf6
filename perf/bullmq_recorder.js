// Lets BullMQ add and complete jobs on one queue, and prints each call of a script with its reply,
// both in Base64. perf/script_loads.py replays them on many queues.
// usage: node bullmq_recorder.js PACKAGES PORT QUEUE JOBS
const assert = require('node:assert/strict')
const {once} = require('node:events')
const net = require('node:net')

const [packages, port, name, jobs] = process.argv.slice(2)
const {Queue, Worker} = require(require.resolve('bullmq', {paths: [packages]}))
const host = '127.0.0.1'
const exchanges = []

// Only one script is outstanding at a time, so bytes that follow a reply begin the next command.
function relay(client) {
  const server = net.connect({host, port, noDelay: true})
  let exchange
  client.on('data', (bytes) => {
    if (!exchange || exchange.reply.length) exchanges.push(exchange = {command: [], reply: []})
    exchange.command.push(bytes)
  })
  server.on('data', (bytes) => exchange.reply.push(bytes))
  client.pipe(server).pipe(client)
}

async function record() {
  const recorder = net.createServer({noDelay: true}, relay).listen(0, host)
  await once(recorder, 'listening')
  const connection = {host, port: recorder.address().port}
  const queue = new Queue(name, {connection})
  // The locks must outlast a replay in Valgrind.
  const worker = new Worker(name, null, {connection, lockDuration: 3_600_000})
  await Promise.all([queue.isPaused(), worker.waitUntilReady()])
  await queue.isPaused()  // This reply follows those to the commands of the queue's setup.
  exchanges.length = 0

  const add = (number) => queue.add('double', {number, text: 'x'.repeat(200)})
  await add(0)
  let job = await worker.getNextJob('token', {block: false})
  for (let number = 1; number <= jobs; ++number) {
    await add(number)
    // As in a busy worker, the script that completes a job also takes the next one.
    job = worker.createJob(...await job.moveToCompleted(2 * job.data.number, 'token'))
    assert.equal(job.data.number, number)
  }
  const text = (chunks) => Buffer.concat(chunks).toString('base64')
  const lines = exchanges.map(({command, reply}) => `${text(command)} ${text(reply)}\n`)
  process.stdout.write(lines.join(''), () => process.exit(0))
}

record()
