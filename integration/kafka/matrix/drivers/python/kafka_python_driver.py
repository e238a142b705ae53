"""The matrix driver for kafka-python."""

import itertools
import time

from kafka import KafkaConsumer, KafkaProducer

import cli


def send(producer: KafkaProducer, topic: str, series: str, i: int) -> None:
    key, value = cli.record(series, i)
    future = producer.send(topic, key=key, value=value)
    future.add_callback(lambda _: cli.produced(key))
    future.add_errback(lambda error: cli.produced(key, error))


def produce(args: cli.Args, codec: str) -> None:
    producer = KafkaProducer(bootstrap_servers=args.bootstrap, compression_type=None if codec == "none" else codec)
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


def consume(args: cli.Args, group: str) -> None:
    consumer = KafkaConsumer(args.topic, bootstrap_servers=args.bootstrap, group_id=group, auto_offset_reset="earliest")
    for message in itertools.islice(consumer, args.count):
        cli.consumed(message.partition, message.offset, message.key, message.value)
    consumer.commit()
    consumer.close()


if __name__ == "__main__":
    cli.run(produce, idempotent, consume)
