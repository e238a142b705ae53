"""Copies the first half of each value to another topic. The arguments are a file of settings and the two topics."""

import sys
from pathlib import Path

from confluent_kafka import Consumer, Producer

path, source, destination = sys.argv[1:]
settings = dict(line.split("=", 1) for line in Path(path).read_text().splitlines())
producer, consumer = Producer(settings), Consumer(settings)
consumer.subscribe([source])
while True:
    message = consumer.poll(1)
    if message is None:
        continue
    if message.error():
        print(message.error(), flush=True)
        continue
    value = message.value()
    producer.produce(destination, value[: len(value) // 2])
    producer.flush()
