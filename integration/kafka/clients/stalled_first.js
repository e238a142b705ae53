// Sends three records with an idempotent KafkaJS producer. The requests of the first two are lost on their connection, and
// the third is sent once the partition has another leader: node stalled_first.js BROKER TOPIC REQUEST_TIMEOUT_MS
'use strict';

const { once } = require('node:events');
const net = require('node:net');
const { Kafka, logLevel } = require('kafkajs');

const [broker, topic, timeout] = process.argv.slice(2);
const produceKey = 0;
let stalledSocket;
let lost = 0;

function socketFactory({ host, port, onConnect }) {
  const socket = net.connect({ host, port }, onConnect);
  const write = socket.write.bind(socket);
  socket.write = (request, ...rest) => {
    const produces = request.readInt16BE(4) === produceKey;
    if (produces && !stalledSocket) {
      stalledSocket = socket;
      console.log('stalled');
    }
    if (!produces || socket !== stalledSocket || lost === 2) {
      return write(request, ...rest);
    }
    lost++;
    return true;
  };
  return socket;
}

async function main() {
  const kafka = new Kafka({ brokers: [broker], socketFactory, requestTimeout: Number(timeout), logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ idempotent: true, metadataMaxAge: 1, retry: { retries: 1000, maxRetryTime: 500 } });
  await producer.connect();
  const send = (value) => producer.send({ topic, messages: [{ value }] });
  const early = [send('first'), send('second')];
  await once(process.stdin.resume(), 'end'); // The test closes the input after the leader transfer.
  await Promise.all([...early, send('third')]);
  await producer.disconnect();
}

main();
