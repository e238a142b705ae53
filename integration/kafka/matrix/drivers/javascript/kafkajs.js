// The matrix driver for KafkaJS; doc.go documents its commands.
'use strict';

const { setTimeout: pause } = require('node:timers/promises');
const { Kafka, CompressionCodecs, CompressionTypes } = require('kafkajs');

// KafkaJS includes only gzip. Its plug-ins for lz4 and zstd are native add-ons, which download Node's headers to compile.
CompressionCodecs[CompressionTypes.Snappy] = require('kafkajs-snappy');

const compressions = { none: CompressionTypes.None, gzip: CompressionTypes.GZIP, snappy: CompressionTypes.Snappy };
const [command, bootstrap, topic, countText, ...operands] = process.argv.slice(2);
const count = Number(countText);
const logCreator = () => ({ log }) => console.error(JSON.stringify(log)); // the default logger writes to stdout
const kafka = new Kafka({ brokers: [bootstrap], logCreator });

// Writes the records from first up to end in one request, and prints their results.
async function send(producer, series, first, end, compression) {
  const keys = Array.from({ length: end - first }, (_, i) => `${series}-${first + i}`);
  try {
    await producer.send({ topic, compression, messages: keys.map((key) => ({ key, value: key.repeat(20) })) });
    keys.forEach((key) => console.log(`acked ${key}`));
  } catch (error) {
    keys.forEach((key) => console.log(`failed ${key} ${error}`));
  }
}

async function produce() {
  const producer = kafka.producer();
  await producer.connect();
  for (const codec of operands) {
    await send(producer, codec, 0, count, compressions[codec]);
  }
  await producer.disconnect();
}

// KafkaJS does not batch, and its idempotent producer supports one send at a time, so this sends ten records in each request.
async function idempotent() {
  const producer = kafka.producer({ idempotent: true, maxInFlightRequests: 1 });
  await producer.connect();
  for (let i = 0; i < count; i += 10) {
    await send(producer, 'idempotent', i, Math.min(i + 10, count));
    await pause(2);
  }
  await producer.disconnect();
}

async function newTransactionalProducer() {
  const producer = kafka.producer({ transactionalId: topic, idempotent: true, maxInFlightRequests: 1 });
  await producer.connect();
  await (await producer.transaction()).abort(); // KafkaJS initializes the id, which fences others, in its first transaction
  return producer;
}

// Ends a transaction, prints the result, and returns whether it succeeded.
async function end(name, commitOrAbort) {
  try {
    await commitOrAbort();
    console.log(`acked ${name}`);
    return true;
  } catch (error) {
    console.log(`failed ${name} ${error}`);
    return false;
  }
}

async function transact() {
  let producer = await newTransactionalProducer();
  for (const [partition, step] of operands.entries()) {
    const [action, name] = step.split(':');
    const transaction = await producer.transaction();
    const keys = Array.from({ length: 10 }, (_, i) => `${name}-${i}`);
    await transaction.send({ topic, messages: keys.map((key) => ({ key, value: key.repeat(20) })) });
    await transaction.sendOffsets({ consumerGroupId: topic, topics: [{ topic, partitions: [{ partition, offset: '1' }] }] });
    if (action === 'fence') {
      const successor = await newTransactionalProducer();
      await end(name, () => transaction.commit());
      await producer.disconnect();
      producer = successor;
    } else if (!(await end(name, () => transaction[action]()))) {
      break;
    }
  }
  await producer.disconnect();
  await consume(`${topic}-reader`); // KafkaJS reads committed records by default
}

async function consume(groupId = operands[0]) {
  const consumer = kafka.consumer({ groupId });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  let read = 0;
  await new Promise((resolve, reject) => {
    // KafkaJS commits after each batch, and disconnect waits for the batch in progress.
    const eachMessage = async ({ partition, message }) => {
      console.log(`record ${partition} ${message.offset} ${message.key} ${message.value}`);
      if (++read === count) {
        resolve();
      }
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
}

({ produce, idempotent, consume, transact })[command]().catch((error) => {
  console.error(error);
  process.exit(1);
});
