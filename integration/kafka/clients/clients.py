"""Writes and reads a topic with confluent-kafka (librdkafka) and aiokafka: python clients.py ADDRESS."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

RECORDS = 500


def librdkafka(addr: str) -> None:
    admin = AdminClient({"bootstrap.servers": addr})
    for created in admin.create_topics([NewTopic("python", 3, 3)]).values():
        created.result()
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        producer = Producer({"bootstrap.servers": addr, "enable.idempotence": True, "compression.type": codec})
        for i in range(RECORDS // 5):
            producer.produce("python", key=str(i), value=codec, headers=[("raw", b"\xff\xfe")])
        assert producer.flush(30) == 0, codec
    consumer = Consumer({"bootstrap.servers": addr, "group.id": "any name/1", "auto.offset.reset": "earliest"})
    consumer.subscribe(["python"])
    seen: list[bytes] = []
    while len(seen) < RECORDS:
        message = consumer.poll(30)
        assert message is not None and message.error() is None, (len(seen), message and message.error())
        seen.append(message.value())
    consumer.commit(asynchronous=False)
    consumer.close()
    assert {seen.count(codec) for codec in set(seen)} == {RECORDS // 5}, "each codec"


def transactions(addr: str) -> None:
    """Copies the topic "python" in transactions, and aborts the first attempt."""
    settings = {"bootstrap.servers": addr, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({**settings, "group.id": "copy"})
    consumer.subscribe(["python"])
    messages = consumer.consume(RECORDS, 60)
    producer = Producer({"bootstrap.servers": addr, "transactional.id": "copy"})
    producer.init_transactions(60)
    for attempt, end, committed in (("aborted", producer.abort_transaction, 0), ("committed", producer.commit_transaction, RECORDS)):
        producer.begin_transaction()
        for message in messages:
            producer.produce("python-copy", key=message.key(), value=attempt)
        assert producer.flush(60) == 0, attempt
        producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata(), 60)
        end(60)
        offsets = consumer.committed(consumer.assignment(), 60)
        assert sum(max(p.offset, 0) for p in offsets) == committed, (attempt, offsets)
    consumer.close()
    reader = Consumer({**settings, "group.id": "copy-reader"})
    reader.subscribe(["python-copy"])
    assert [message.value() for message in reader.consume(RECORDS, 60)] == [b"committed"] * RECORDS
    reader.close()


async def aio(addr: str) -> None:
    producer = AIOKafkaProducer(bootstrap_servers=addr, enable_idempotence=True)
    await producer.start()
    for i in range(50):
        await producer.send_and_wait("aio", b"%d" % i)  # the topic is created for it
    await producer.stop()
    consumer = AIOKafkaConsumer("aio", bootstrap_servers=addr, group_id="aio", auto_offset_reset="earliest")
    await consumer.start()
    for i in range(50):
        assert (await consumer.getone()).value == b"%d" % i
    await consumer.commit()
    await consumer.stop()


librdkafka(sys.argv[1])
transactions(sys.argv[1])
asyncio.run(aio(sys.argv[1]))
print("ok")
