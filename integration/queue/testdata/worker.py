"""The librdkafka worker, as doc.go specifies."""

import os
import signal
import sys

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer


def report(*fields):
    """Writes a whole line at once, because librdkafka logs to the same file."""
    os.write(1, " ".join(map(str, fields)).encode() + b"\n")


def work(consumer):
    accepted = []
    for message in consumer.poll(1):
        if message.error():
            report("error", message.error())
            continue
        report("delivered", message.key().decode(), message.delivery_count())
        action = message.value().decode() if message.delivery_count() == 1 else "accept"
        if action == "hang":
            signal.pause()
        consumer.acknowledge(message, AcknowledgeType[action.upper()])
        if action == "accept":
            accepted.append(message)
    for partition, error in consumer.commit_sync().items():
        if error:
            report("error", error)
            continue
        for message in accepted:
            if message.partition() == partition.partition:
                report("confirmed", message.key().decode())


if __name__ == "__main__":
    servers, queue = sys.argv[1:]
    with ShareConsumer({"bootstrap.servers": servers, "group.id": queue, "share.acknowledgement.mode": "explicit"}) as consumer:
        consumer.subscribe([queue])
        while True:
            try:
                work(consumer)
            except KafkaException as e:
                if e.args[0].fatal():
                    raise
                report("error", e)
