// Sends two records with an idempotent KafkaJS producer. The request of the first one is lost on its connection, and the
// second one is sent once the partition has another leader: node stalled_first.js BROKER TOPIC
'use strict';

const { once } = require('node:events');
const net = require('node:net');
const { Kafka, logLevel } = require('kafkajs');

const [broker, topic] = process.argv.slice(2);
const produceKey = 0;
let stalled = false;

function socketFactory({ host, port, onConnect }) {
  const socket = net.connect({ host, port }, onConnect);
  const write = socket.write.bind(socket);
  socket.write = (request, ...rest) => {
    if (stalled || request.readInt16BE(4) !== produceKey) {
      return write(request, ...rest);
    }
    stalled = true;
    console.log('stalled');
    return true;
  };
  return socket;
}

async function main() {
  // The timeout and the backoff are shorter than the defaults, but still allow retries for longer than five seconds.
  const kafka = new Kafka({ brokers: [broker], socketFactory, requestTimeout: 12000, logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ idempotent: true, metadataMaxAge: 1, retry: { retries: 1000, maxRetryTime: 500 } });
  await producer.connect();
  const first = producer.send({ topic, messages: [{ value: 'first' }] });
  await once(process.stdin.resume(), 'end'); // The test closes the input after the leader transfer.
  await Promise.all([first, producer.send({ topic, messages: [{ value: 'second' }] })]);
  await producer.disconnect();
}

main();
