"""Runs one member with librdkafka, as doc.go specifies."""

import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, TopicPartition

PATH, NAME, TOPIC, *SETTINGS = sys.argv[1:]
JOURNAL = Path(PATH).open("ab", buffering=0)


def report(*fields):
    JOURNAL.write(" ".join(map(str, (time.time_ns() // 1000, NAME, *fields))).replace("\n", " ").encode() + b"\n")


def callback(event):
    def report_all(_, partitions):
        for p in partitions:
            report(event, p.partition)

    return report_all


def commit(consumer, message):
    end = message.offset() + 1
    try:
        results = consumer.commit(offsets=[TopicPartition(TOPIC, message.partition(), end)], asynchronous=False)
    except KafkaException as e:
        print("failed to commit:", e, flush=True)
        return
    if results[0].error is None:
        report("commit", message.partition(), end)


def main():
    consumer = Consumer(dict(setting.split("=", 1) for setting in SETTINGS))
    consumer.subscribe([TOPIC], on_assign=callback("assign"), on_revoke=callback("revoke"), on_lost=callback("lose"))
    while not Path(f"{PATH}.{NAME}").exists():
        # A batch could contain records of a partition that was revoked while the batch was collected.
        message = consumer.poll(0.1)
        if message is None:
            continue
        if message.error():
            raise KafkaException(message.error())
        report("read", message.partition(), message.offset())
        if message.offset() % 5 == 0:
            commit(consumer, message)
    consumer.close()


try:
    main()
except KafkaException as e:
    report("die", e)
    raise
