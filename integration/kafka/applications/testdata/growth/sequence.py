"""Writes and reads numbered records with librdkafka in the topic "librdkafka", as sequence_test.go specifies."""

import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

TOPIC = "librdkafka"


class Sequence:
    """A producer and a group member, which take turns in one thread."""

    def __init__(self, servers: str, partitions: int, record_bytes: int) -> None:
        # Without idempotence, which is off by default, a retry may store a record twice in any Kafka cluster.
        self.producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
        self.consumer = Consumer({"bootstrap.servers": servers, "group.id": TOPIC, "auto.offset.reset": "earliest"})
        self.consumer.subscribe([TOPIC])
        self.record_bytes = record_bytes
        self.next_offsets = [0] * partitions
        self.written = 0
        self.slowest_seconds = 0.0

    def value(self, number: int) -> bytes:
        return str(number).ljust(self.record_bytes).encode()

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        if error:
            raise KafkaException(error)
        self.slowest_seconds = max(self.slowest_seconds, message.latency() or 0)

    def produce(self) -> None:
        for partition in range(len(self.next_offsets)):
            self.producer.produce(TOPIC, self.value(self.written), partition=partition, on_delivery=self.delivered)
        self.written += 1

    def consume(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            self.producer.poll(0)
            if (message := self.consumer.poll(left)) is None:
                continue
            if message.error():
                raise KafkaException(message.error())
            want = self.next_offsets[message.partition()]
            if message.offset() != want or message.value() != self.value(want):
                raise AssertionError(f"partition {message.partition()} delivered {message.value().strip()} at offset {message.offset()}; expected {want}")
            self.next_offsets[message.partition()] += 1


def main(servers: str, stop_file: str, partitions: str, record_bytes: str, interval_ms: str) -> None:
    sequence, interval = Sequence(servers, int(partitions), int(record_bytes)), int(interval_ms) / 1000
    while not Path(stop_file).exists():
        sequence.produce()
        sequence.consume(interval)
        if sequence.written % 3 == 0:
            print("progress", TOPIC, min(sequence.next_offsets), flush=True)
    sequence.producer.flush()
    while min(sequence.next_offsets) < sequence.written:
        sequence.consume(interval)
    sequence.consumer.close()
    print("done", TOPIC, sequence.written, round(sequence.slowest_seconds * 1000), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
