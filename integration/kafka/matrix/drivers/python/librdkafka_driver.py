"""The matrix driver for librdkafka.

It calls the C API of the library that a confluent-kafka wheel bundles, which has the wheel's version. It does not use the wheel's Python
module, because old releases have none for current interpreters.
"""

import ctypes
import importlib.metadata
import time
from ctypes import POINTER, c_char_p, c_int, c_int32, c_int64, c_size_t, c_void_p

import cli

# Constants of rdkafka.h.
PRODUCER, CONSUMER = 0, 1
UNASSIGNED_PARTITION = -1
COPY_PAYLOAD = 2
FLUSH_TIMEOUT_MS = 600_000
DEFAULT_TIMEOUT = -1
ERR_NO_OFFSET = -168


class Message(ctypes.Structure):
    """The leading fields of rd_kafka_message_t."""

    _fields_ = [
        ("err", c_int),
        ("topic", c_void_p),
        ("partition", c_int32),
        ("payload", c_void_p),
        ("len", c_size_t),
        ("key", c_void_p),
        ("key_len", c_size_t),
        ("offset", c_int64),
    ]


DeliveryCallback = ctypes.CFUNCTYPE(None, c_void_p, POINTER(Message), c_void_p)

# The result and parameter types of each function, without the prefix rd_kafka_.
SIGNATURES = {
    "conf_new": (c_void_p,),
    "conf_set": (c_int, c_void_p, c_char_p, c_char_p, c_char_p, c_size_t),
    "conf_set_dr_msg_cb": (None, c_void_p, DeliveryCallback),
    "new": (c_void_p, c_int, c_void_p, c_char_p, c_size_t),
    "destroy": (None, c_void_p),
    "err2str": (c_char_p, c_int),
    "last_error": (c_int,),
    "topic_new": (c_void_p, c_void_p, c_char_p, c_void_p),
    "topic_destroy": (None, c_void_p),
    "produce": (c_int, c_void_p, c_int32, c_int, c_char_p, c_size_t, c_char_p, c_size_t, c_void_p),
    "flush": (c_int, c_void_p, c_int),
    "topic_partition_list_new": (c_void_p, c_int),
    "topic_partition_list_add": (c_void_p, c_void_p, c_char_p, c_int32),
    "poll_set_consumer": (c_int, c_void_p),
    "subscribe": (c_int, c_void_p, c_void_p),
    "consumer_poll": (POINTER(Message), c_void_p, c_int),
    "message_destroy": (None, POINTER(Message)),
    "commit": (c_int, c_void_p, c_void_p, c_int),
    "consumer_close": (c_int, c_void_p),
    "topic_partition_list_set_offset": (c_int, c_void_p, c_char_p, c_int32, c_int64),
    "consumer_group_metadata_new": (c_void_p, c_char_p),
    "error_string": (c_char_p, c_void_p),
    "init_transactions": (c_void_p, c_void_p, c_int),
    "begin_transaction": (c_void_p, c_void_p),
    "send_offsets_to_transaction": (c_void_p, c_void_p, c_void_p, c_void_p, c_int),
    "commit_transaction": (c_void_p, c_void_p, c_int),
    "abort_transaction": (c_void_p, c_void_p, c_int),
}


class Library:
    """The functions in SIGNATURES, as attributes."""

    def __init__(self) -> None:
        path = next(f.locate() for f in importlib.metadata.files("confluent-kafka") if f.name.startswith("librdkafka"))
        library = ctypes.CDLL(str(path))
        for name, (result, *parameters) in SIGNATURES.items():
            setattr(self, name, ctypes.CFUNCTYPE(result, *parameters)(("rd_kafka_" + name, library)))


rd = Library()


def check(code: int) -> None:
    if code != 0:
        raise RuntimeError(rd.err2str(code).decode())


def check_error(error: int | None) -> None:
    if error:
        raise RuntimeError(rd.error_string(error).decode())


@DeliveryCallback
def delivered(_client, pointer, _opaque) -> None:
    message = pointer.contents
    cli.produced(ctypes.string_at(message.key, message.key_len), rd.err2str(message.err) if message.err else None)


def new_client(kind: int, args: cli.Args, settings: dict[str, str]) -> int:
    conf, error = rd.conf_new(), ctypes.create_string_buffer(512)
    for name, value in {"bootstrap.servers": args.bootstrap, **settings}.items():
        if rd.conf_set(conf, name.encode(), value.encode(), error, len(error)) != 0:
            raise RuntimeError(error.value.decode())
    if kind == PRODUCER and "transactional.id" not in settings:
        rd.conf_set_dr_msg_cb(conf, delivered)
    client = rd.new(kind, conf, error, len(error))
    if not client:
        raise RuntimeError(error.value.decode())
    return client


def write(args: cli.Args, series: str, settings: dict[str, str], paced: bool) -> None:
    producer = new_client(PRODUCER, args, settings)
    topic = rd.topic_new(producer, args.topic.encode(), None)
    for i in range(args.count):
        key, value = cli.record(series, i)
        if rd.produce(topic, UNASSIGNED_PARTITION, COPY_PAYLOAD, value, len(value), key, len(key), None) != 0:
            check(rd.last_error())
        if paced:
            if i == 0:
                check(rd.flush(producer, FLUSH_TIMEOUT_MS))
            time.sleep(cli.PAUSE_SECONDS)
    check(rd.flush(producer, FLUSH_TIMEOUT_MS))
    rd.topic_destroy(topic)
    rd.destroy(producer)


def produce(args: cli.Args, codec: str) -> None:
    write(args, codec, {"compression.type": codec}, paced=False)


def idempotent(args: cli.Args) -> None:
    write(args, "idempotent", {"enable.idempotence": "true"}, paced=True)


def consume(args: cli.Args, group: str) -> None:
    consumer = new_client(CONSUMER, args, {"group.id": group, "auto.offset.reset": "earliest"})
    check(rd.poll_set_consumer(consumer))
    topics = rd.topic_partition_list_new(1)
    rd.topic_partition_list_add(topics, args.topic.encode(), UNASSIGNED_PARTITION)
    check(rd.subscribe(consumer, topics))
    read = 0
    while read < args.count:
        if pointer := rd.consumer_poll(consumer, 1000):
            m = pointer.contents
            check(m.err)
            cli.consumed(m.partition, m.offset, ctypes.string_at(m.key, m.key_len), ctypes.string_at(m.payload, m.len))
            rd.message_destroy(pointer)
            read += 1
    if (code := rd.commit(consumer, None, 0)) != ERR_NO_OFFSET:  # the automatic commit may have come first
        check(code)
    check(rd.consumer_close(consumer))
    rd.destroy(consumer)


class TransactionalProducer:
    """Implements cli.TransactionalProducer."""

    def __init__(self, args: cli.Args) -> None:
        self.name = args.topic.encode()
        self.producer = new_client(PRODUCER, args, {"transactional.id": args.topic})
        self.topic = rd.topic_new(self.producer, self.name, None)
        check_error(rd.init_transactions(self.producer, DEFAULT_TIMEOUT))

    def write(self, records: list[tuple[bytes, bytes]], partition: int) -> None:
        check_error(rd.begin_transaction(self.producer))
        for key, value in records:
            if rd.produce(self.topic, UNASSIGNED_PARTITION, COPY_PAYLOAD, value, len(value), key, len(key), None) != 0:
                check(rd.last_error())
        check(rd.flush(self.producer, FLUSH_TIMEOUT_MS))
        offsets = rd.topic_partition_list_new(1)
        rd.topic_partition_list_add(offsets, self.name, partition)
        check(rd.topic_partition_list_set_offset(offsets, self.name, partition, 1))
        check_error(rd.send_offsets_to_transaction(self.producer, offsets, rd.consumer_group_metadata_new(self.name), DEFAULT_TIMEOUT))

    def end(self, commit: bool) -> None:
        check_error((rd.commit_transaction if commit else rd.abort_transaction)(self.producer, DEFAULT_TIMEOUT))

    def close(self) -> None:
        rd.topic_destroy(self.topic)
        rd.destroy(self.producer)


def transact(args: cli.Args, steps: list[str]) -> None:
    cli.run_transactions(lambda: TransactionalProducer(args), steps)
    consume(args, args.topic + "-reader")  # librdkafka reads committed records by default


if __name__ == "__main__":
    cli.run(produce, idempotent, consume, transact)
