"""The command line and the output that the Python drivers share; doc.go documents both."""

import argparse
import logging
import sys
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

PAUSE_SECONDS = 0.002
"""The interval between two records of the idempotent command."""


@dataclass(frozen=True)
class Args:
    """The arguments of every command."""

    bootstrap: str
    topic: str
    count: int


class TransactionalProducer(Protocol):
    """A producer that has initialized the transactional id of the transact command."""

    def write(self, records: list[tuple[bytes, bytes]], partition: int) -> None:
        """Begin a transaction, write the records, and send the offset 1 of the partition."""

    def end(self, commit: bool) -> None:
        """Commit or abort the transaction, or raise an exception."""

    def close(self) -> None:
        """Release the producer."""


def run(
    produce: Callable[[Args, str], None],
    idempotent: Callable[[Args], None],
    consume: Callable[[Args, str], None],
    transact: Callable[[Args, list[str]], None] | None = None,
) -> None:
    """Execute the command that the command line names."""
    parser = argparse.ArgumentParser()
    parser.add_argument("command", choices=["produce", "idempotent", "consume", *(["transact"] if transact else [])])
    parser.add_argument("bootstrap")
    parser.add_argument("topic")
    parser.add_argument("count", type=int)
    parser.add_argument("operands", nargs="*", help="the codecs to produce with, the group to consume in, or the transactions to run")
    parsed = parser.parse_args()
    logging.basicConfig(level=logging.WARNING)
    args = Args(parsed.bootstrap, parsed.topic, parsed.count)
    if parsed.command == "produce":
        for codec in parsed.operands:
            produce(args, codec)
    elif parsed.command == "idempotent":
        idempotent(args)
    elif parsed.command == "transact" and transact:
        transact(args, parsed.operands)
    else:
        consume(args, parsed.operands[0])


def run_transactions(new_producer: Callable[[], TransactionalProducer], steps: list[str]) -> None:
    """Run the transactions of the transact command."""
    producer = new_producer()
    for partition, step in enumerate(steps):
        action, name = step.split(":")
        producer.write([record(name, i) for i in range(10)], partition)
        if action == "fence":
            successor = new_producer()
            _end(producer, name, commit=True)
            producer.close()
            producer = successor
        elif not _end(producer, name, commit=action == "commit"):
            break
    producer.close()


def _end(producer: TransactionalProducer, name: str, commit: bool) -> bool:
    """End a transaction, print the result, and return whether it succeeded."""
    try:
        producer.end(commit)
    except Exception as error:  # each client has its own exceptions, and the test checks the message
        produced(name.encode(), error)
        return False
    produced(name.encode())
    return True


def record(series: str, i: int) -> tuple[bytes, bytes]:
    """Return the key and the value of record i of a series."""
    key = f"{series}-{i}".encode()
    return key, key * 20


def produced(key: bytes, error: object = None) -> None:
    """Print the result of a write."""
    # A single write, because clients call this from their own threads.
    sys.stdout.write(f"acked {key.decode()}\n" if error is None else f"failed {key.decode()} {error!r}\n")


def consumed(partition: int, offset: int, key: bytes, value: bytes) -> None:
    """Print a record that was read."""
    sys.stdout.write(f"record {partition} {offset} {key.decode()} {value.decode()}\n")
