"""The matrix driver for kafka-python."""

import itertools
import os
import time

import old_releases  # noqa: F401

# isort: split
from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition

import cli

# The Kafka release that the client assumes. With None, it asks the broker.
API_VERSION: tuple[int, ...] | None = tuple(int(n) for n in os.environ.get("PINNED_RELEASE", "").split(".")[:3] if n) or None


def send(producer: KafkaProducer, topic: str, series: str, i: int) -> None:
    key, value = cli.record(series, i)
    future = producer.send(topic, key=key, value=value)
    future.add_callback(lambda _: cli.produced(key))
    future.add_errback(lambda error: cli.produced(key, error))


def produce(args: cli.Args, codec: str) -> None:
    producer = KafkaProducer(bootstrap_servers=args.bootstrap, api_version=API_VERSION, compression_type=None if codec == "none" else codec)
    for i in range(args.count):
        send(producer, args.topic, codec, i)
    producer.flush()
    producer.close()


def idempotent(args: cli.Args) -> None:
    producer = KafkaProducer(bootstrap_servers=args.bootstrap, enable_idempotence=True)
    for i in range(args.count):
        send(producer, args.topic, "idempotent", i)
        if i == 0:
            producer.flush()
        time.sleep(cli.PAUSE_SECONDS)
    producer.flush()
    producer.close()


def consume(args: cli.Args, group: str, **settings: str) -> None:
    consumer = KafkaConsumer(
        args.topic, bootstrap_servers=args.bootstrap, api_version=API_VERSION, group_id=group, auto_offset_reset="earliest", **settings
    )
    for message in itertools.islice(consumer, args.count):
        cli.consumed(message.partition, message.offset, message.key, message.value)
    consumer.commit()
    consumer.close()


class TransactionalProducer:
    """Implements cli.TransactionalProducer."""

    def __init__(self, args: cli.Args) -> None:
        self.topic = args.topic
        self.producer = KafkaProducer(bootstrap_servers=args.bootstrap, transactional_id=args.topic)
        self.producer.init_transactions()

    def write(self, records: list[tuple[bytes, bytes]], partition: int) -> None:
        self.producer.begin_transaction()
        for key, value in records:
            self.producer.send(self.topic, key=key, value=value)
        self.producer.flush()
        self.producer.send_offsets_to_transaction({TopicPartition(self.topic, partition): OffsetAndMetadata(1, "", -1)}, self.topic)

    def end(self, commit: bool) -> None:
        if commit:
            self.producer.commit_transaction()
        else:
            self.producer.abort_transaction()

    def close(self) -> None:
        self.producer.close()


def transact(args: cli.Args, steps: list[str]) -> None:
    cli.run_transactions(lambda: TransactionalProducer(args), steps)
    consume(args, args.topic + "-reader", isolation_level="read_committed")


if __name__ == "__main__":
    cli.run(produce, idempotent, consume, transact)
