"""The command line and the output that the Python drivers share; doc.go documents both."""

import argparse
import logging
import sys
from collections.abc import Callable
from dataclasses import dataclass

PAUSE_SECONDS = 0.002
"""The interval between two records of the idempotent command."""


@dataclass(frozen=True)
class Args:
    """The arguments of every command."""

    bootstrap: str
    topic: str
    count: int


def run(
    produce: Callable[[Args, str], None],
    idempotent: Callable[[Args], None],
    consume: Callable[[Args, str], None],
) -> None:
    """Execute the command that the command line names."""
    parser = argparse.ArgumentParser()
    parser.add_argument("command", choices=["produce", "idempotent", "consume"])
    parser.add_argument("bootstrap")
    parser.add_argument("topic")
    parser.add_argument("count", type=int)
    parser.add_argument("operands", nargs="*", help="the codecs to produce with, or the group to consume in")
    parsed = parser.parse_args()
    logging.basicConfig(level=logging.WARNING)
    args = Args(parsed.bootstrap, parsed.topic, parsed.count)
    if parsed.command == "produce":
        for codec in parsed.operands:
            produce(args, codec)
    elif parsed.command == "idempotent":
        idempotent(args)
    else:
        consume(args, parsed.operands[0])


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
