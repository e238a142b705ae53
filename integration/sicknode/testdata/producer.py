"""Writes records with librdkafka. The arguments are the topic and settings of the form NAME=VALUE.

An input line has a record's id, partition, key and value. An output line has the id, the offset and any error.
"""

import functools
import sys
import threading

from confluent_kafka import Producer


def report(record_id, error, message):
    print(record_id, -1 if error else message.offset(), error or "", flush=True)


def poll(producer):
    while True:
        producer.poll(1)


def main():
    producer = Producer(dict(setting.split("=", 1) for setting in sys.argv[2:]))
    threading.Thread(target=poll, args=(producer,), daemon=True).start()
    for line in sys.stdin:
        record_id, partition, key, value = line.split()
        producer.produce(sys.argv[1], value, key, int(partition), on_delivery=functools.partial(report, record_id))


if __name__ == "__main__":
    main()
