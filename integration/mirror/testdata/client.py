"""Reads or writes with librdkafka. kafkaPrograms in clients_test.go describes the arguments and the output."""

import sys

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer


def to_hex(data):
    return "null" if data is None else data.hex()


def read(servers, group, *topics):
    consumer = Consumer({"bootstrap.servers": servers, "group.id": group, "auto.offset.reset": "earliest", "enable.partition.eof": True, "check.crcs": True})
    consumer.subscribe(list(topics))
    finished = set()
    while not finished or len(finished) < len(consumer.assignment()):
        m = consumer.poll()
        if m.error() is None:
            headers = [f"{key}={to_hex(value)}" for key, value in m.headers() or []]
            print(m.topic(), m.partition(), m.offset(), m.timestamp()[1], to_hex(m.key()), to_hex(m.value()), *headers)
        elif m.error().code() == KafkaError._PARTITION_EOF:
            finished.add((m.topic(), m.partition()))
        else:
            raise KafkaException(m.error())
    consumer.close()


def write(servers, topic, count):
    def report(error, _):
        if error:
            print(error)

    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, "batch.num.messages": 1000})
    for i in range(int(count)):
        producer.produce(topic, str(i), on_delivery=report)
    print("sent", flush=True)
    producer.flush()


{"read": read, "write": write}[sys.argv[1]](*sys.argv[2:])
