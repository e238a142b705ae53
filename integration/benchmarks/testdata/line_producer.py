"""Writes each input line as a record, with librdkafka's defaults. LineProducer.java describes the interface."""

import sys
import threading

from confluent_kafka import Producer


def report(error, message):
    print(error or message.value().decode(), flush=True)


def poll(producer):
    while True:
        producer.poll(1)


def main():
    addresses, topic = sys.argv[1:]
    producer = Producer({"bootstrap.servers": addresses})
    threading.Thread(target=poll, args=(producer,), daemon=True).start()
    for line in sys.stdin:
        producer.produce(topic, line.strip(), partition=int(line.split()[0]), on_delivery=report)


if __name__ == "__main__":
    main()
