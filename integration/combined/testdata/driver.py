"""Runs the librdkafka clients of the combined fault test, as doc.go specifies."""

import faulthandler
import itertools
import os
import signal
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer, TopicPartition

PARTITIONS = 3
INTERVAL = 0.25
DIRECTORY = Path(sys.argv[1])
JOURNAL = (DIRECTORY / "librdkafka.journal").open("ab", buffering=0)
NUMBERS = itertools.count()


def ticks(seconds):
    """Counts at the given interval until the test stops the writers."""
    for n in itertools.count():
        if (DIRECTORY / "stop").exists():
            return
        yield n
        time.sleep(seconds)


def record_id(message):
    return message.headers()[0][1].decode()


class Client:
    def __init__(self, role):
        self.name = f"librdkafka/{role}"

    def report(self, event, *fields):
        JOURNAL.write(" ".join(map(str, (event, self.name, *fields))).replace("\n", " ").encode() + b"\n")

    def report_read(self, m):
        self.report("read", record_id(m), m.topic(), m.partition(), m.key().decode(), "-" if m.value() is None else m.value().decode(), m.offset())

    def run(self, role):
        while True:
            try:
                role(self)
                self.report("done")
                return
            except KafkaException as e:
                self.report("error", "restarting:", e)
                time.sleep(INTERVAL)

    def config(self):
        config = {"bootstrap.servers": (DIRECTORY / "servers").read_text(), "client.id": self.name, "error_cb": lambda e: self.report("error", e.name())}
        if debug := os.environ.get("LIBRDKAFKA_DEBUG"):
            config["debug"] = debug
        return config

    def producer(self):
        return Producer({**self.config(), "enable.idempotence": True})

    def transactional_producer(self):
        producer = Producer({**self.config(), "transactional.id": self.name})
        self.retry(producer.init_transactions)
        return producer

    def consumer(self, rack, auto_commit):
        settings = {"group.id": self.name.replace("/", "-"), "client.rack": rack, "auto.offset.reset": "earliest", "enable.auto.commit": auto_commit}
        return Consumer({**self.config(), **settings})

    def retry(self, call, *args):
        while True:
            try:
                return call(*args)
            except KafkaException as e:
                if not e.args[0].retriable():
                    raise
                self.report("error", "retrying", call.__name__, e)

    def poll(self, consumer, seconds):
        message = consumer.poll(seconds)
        if message is not None and message.error():
            self.report("error", message.error())
            return None
        return message

    def send(self, producer, topic, partition, key, value, instance=""):
        name = f"{self.name}{instance}#{next(NUMBERS)}"

        def delivered(error, message):
            if error:
                self.report("fail", name, error)
            else:
                self.report("ack", name, -1 if message.offset() is None else message.offset())

        self.report("send", name, topic, partition, key, value)
        try:
            producer.produce(topic, None if value == "-" else value, key, partition, on_delivery=delivered, headers={"id": name})
        except KafkaException as e:
            delivered(e, None)
            raise

    def send_step(self, producer, n):
        key = n // 16 + n % 5
        self.send(producer, "events", n % PARTITIONS, "k", f"v{n}")
        self.send(producer, "table", key % PARTITIONS, f"k{key}", "-" if n % 7 == 0 else f"v{n}")

    def begin(self, producer):
        producer.begin_transaction()
        self.report("begin")

    def end(self, producer, commit):
        """Ends the transaction, and returns whether it is committed."""
        if commit:
            self.report("committing")
            try:
                self.retry(producer.commit_transaction)
                self.report("committed")
                return True
            except KafkaException as e:
                if not e.args[0].txn_requires_abort():
                    raise
                self.report("error", "aborting:", e)
        else:
            producer.flush()
        self.retry(producer.abort_transaction)
        self.report("aborted")
        return False


def writer(client):
    producer = client.producer()
    try:
        for n in ticks(INTERVAL):
            client.send_step(producer, n)
            producer.poll(0)
    finally:
        producer.flush()


def newcomer(client):
    def write(instance):
        producer = client.producer()
        try:
            for n in range(3):
                for partition in range(PARTITIONS):
                    client.send(producer, "events", partition, "k", f"v{n}", instance)
                time.sleep(INTERVAL)
        finally:
            producer.flush()

    threads = []
    for instance in ticks(1):
        threads.append(threading.Thread(target=write, args=[instance]))
        threads[-1].start()
    for thread in threads:
        thread.join()


def transactor(client):
    producer = client.transactional_producer()
    for n in ticks(INTERVAL):
        client.begin(producer)
        client.send_step(producer, 2 * n)
        time.sleep(INTERVAL)
        client.send_step(producer, 2 * n + 1)
        client.end(producer, n % 4 != 1)


def relay(client):
    producer, consumer, batch = client.transactional_producer(), client.consumer("c", auto_commit=False), []
    try:
        # After a rebalance, the consumer delivers the uncommitted records again.
        consumer.subscribe(["events"], on_revoke=lambda *_: batch.clear())
        for n in itertools.count():
            time.sleep(2 * INTERVAL)
            batch.clear()
            while (message := client.poll(consumer, 0 if batch else 1)) is not None or not batch:
                if message is not None:
                    batch.append(message)
            client.begin(producer)
            for message in batch:
                client.send(producer, "relayed", message.partition(), "k", record_id(message))
            ends = {m.partition(): TopicPartition("events", m.partition(), m.offset() + 1) for m in batch}
            client.retry(producer.send_offsets_to_transaction, list(ends.values()), consumer.consumer_group_metadata())
            if not client.end(producer, n % 10 != 1):
                for partition, offset in {m.partition(): m.offset() for m in reversed(batch)}.items():
                    consumer.seek(TopicPartition("events", partition, offset))
    finally:
        consumer.close()


def reader(client):
    consumer = client.consumer("b", auto_commit=True)
    try:
        consumer.subscribe(["events", "table"])
        while True:
            if (m := client.poll(consumer, 1)) is not None:
                client.report_read(m)
    finally:
        consumer.close()


def worker(client):
    with ShareConsumer({**client.config(), "group.id": client.name.replace("/", "-")}) as consumer:
        consumer.subscribe(["events", "table"])
        while True:
            for m in consumer.poll(1):
                if m.error():
                    client.report("error", m.error())
                else:
                    client.report_read(m)
            time.sleep(INTERVAL / PARTITIONS)


if __name__ == "__main__":
    faulthandler.register(signal.SIGQUIT)
    for role in (writer, newcomer, transactor, relay, reader, worker):
        threading.Thread(target=Client(role.__name__).run, args=[role]).start()
    threading.Event().wait()  # Python starts no threads after the main thread has ended.
