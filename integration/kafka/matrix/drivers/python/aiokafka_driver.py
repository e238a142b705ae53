"""The matrix driver for aiokafka."""

import asyncio

import old_releases  # noqa: F401

# isort: split
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

import cli


async def send(producer: AIOKafkaProducer, topic: str, series: str, i: int) -> None:
    key, value = cli.record(series, i)
    future = await producer.send(topic, key=key, value=value)
    future.add_done_callback(lambda done: cli.produced(key, done.exception()))


async def produce(args: cli.Args, codec: str) -> None:
    compression = None if codec == "none" else codec
    producer = AIOKafkaProducer(bootstrap_servers=args.bootstrap, compression_type=compression)
    async with producer:
        for i in range(args.count):
            await send(producer, args.topic, codec, i)
        await producer.flush()


async def idempotent(args: cli.Args) -> None:
    producer = AIOKafkaProducer(bootstrap_servers=args.bootstrap, enable_idempotence=True)
    async with producer:
        for i in range(args.count):
            await send(producer, args.topic, "idempotent", i)
            if i == 0:
                await producer.flush()
            await asyncio.sleep(cli.PAUSE_SECONDS)
        await producer.flush()


async def consume(args: cli.Args, group: str) -> None:
    consumer = AIOKafkaConsumer(args.topic, bootstrap_servers=args.bootstrap, group_id=group, auto_offset_reset="earliest")
    async with consumer:
        for _ in range(args.count):
            message = await consumer.getone()
            cli.consumed(message.partition, message.offset, message.key, message.value)
        await consumer.commit()


if __name__ == "__main__":
    cli.run(
        lambda args, codec: asyncio.run(produce(args, codec)),
        lambda args: asyncio.run(idempotent(args)),
        lambda args, group: asyncio.run(consume(args, group)),
    )
