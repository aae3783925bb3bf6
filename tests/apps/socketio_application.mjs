// Checks that two socket.io servers act as one through the Redis adapter. libraries.py runs it.
import assert from 'node:assert/strict'
import {once} from 'node:events'
import {createServer} from 'node:http'

import {createAdapter} from '@socket.io/redis-adapter'
import {Redis} from 'ioredis'
import {Server} from 'socket.io'
import {io as connect} from 'socket.io-client'

const next = (emitter, event) => new Promise((resolve) => emitter.once(event, resolve))

async function startServer() {
  // Here stand the settings of docs/redis/applications.md.
  const http = createServer().listen(0, '127.0.0.1')
  await once(http, 'listening')
  io.attach(http)
  io.on('connection', (socket) => socket.join(socket.handshake.auth.room))
  await subscriber.ping()  // Its subscriptions were sent before this.
  return {io, port: http.address().port}
}

async function startClient(server, room) {
  const socket = connect(`http://127.0.0.1:${server.port}`, {auth: {room}, forceNew: true})
  const news = []
  socket.on('news', (item) => news.push(item))
  socket.on('question', (answer) => answer(room))
  await next(socket, 'connect')
  return {socket, news}
}

const [first, second] = [await startServer(), await startServer()]
const near = await startClient(first, 'red')
const far = await startClient(second, 'red')
const other = await startClient(second, 'blue')

const numbers = [...Array(200).keys()]
const bytes = Buffer.from([0, 13, 10, 255])
const ends = [near, far, other].map(({socket}) => next(socket, 'end'))
for (const number of numbers) first.io.to('red').emit('news', number)
first.io.except('red').emit('news', bytes)
first.io.emit('end')
await Promise.all(ends)
assert.deepEqual(near.news, numbers)
assert.deepEqual(far.news, numbers)
assert.deepEqual(other.news, [bytes])

// Requests count the servers with PUBSUB NUMSUB and wait for an answer from each.
assert.equal(await first.io.of('/').adapter.serverCount(), 2)
const idsIn = async (room) => (await first.io.in(room).fetchSockets()).map(({id}) => id).sort()
assert.deepEqual(await idsIn('red'), [near.socket.id, far.socket.id].sort())
first.io.in('blue').socketsJoin('green')
assert.deepEqual(await idsIn('green'), [other.socket.id])
assert.deepEqual((await first.io.timeout(30_000).emitWithAck('question')).sort(),
  ['blue', 'red', 'red'])
first.io.on('double', (number, answer) => answer(2 * number))
assert.deepEqual(await second.io.serverSideEmitWithAck('double', 21), [42])

const gone = next(other.socket, 'disconnect')
first.io.in('blue').disconnectSockets()
assert.equal(await gone, 'io server disconnect')

console.log('all checks passed')
process.exit(0)
