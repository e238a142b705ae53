"""Steers the requests of Schemathesis to the resources that the test has created, so that they reach the handlers."""

import json
import os
import zlib

import schemathesis

TOKEN = os.environ["ADMIN_TOKEN"]
ADMIN = os.environ["ADMIN_USER"]
TRANSACTIONAL_ID = "billing-1"

EXISTING = {
    "topic": "orders",
    "partition": 0,
    "offset": "0",
    "group": "billing",
    "queue": "mailer",
    "user": "billing",
    "id": os.environ["DISPOSABLE_TOKEN_ID"],
    "node": "n1",
    "shard": 0,
    "move": 1,
    "subject": "orders-value",
}

# These operations would take away what the others need, so they get resources of their own.
DISPOSABLE = {
    "AlterTopic": {"topic": "altered"},
    "AlterTopicConfigs": {"topic": "altered"},
    "DeleteTopic": {"topic": "disposable"},
    "DeleteTopicPermanently": {"topic": "doomed"},
    "DeleteGroup": {"group": "disposable"},
    "UndoGroup": {"group": "disposable"},
    "PlanGroupUndo": {"group": "reset"},
    "UndeleteTopic": {"topic": "trashed"},
    "TrimTopic": {"topic": "altered"},
    "AlterQueue": {"queue": "altered-queue"},
    "DeleteQueue": {"queue": "disposable-queue"},
    "AlterSubject": {"subject": "altered-value"},
    "RegisterSchema": {"subject": "altered-value"},
    "DeleteSubject": {"subject": "disposable-value"},
    "DeleteUser": {"user": "disposable"},
}

GUARDS = ("if_id", "if_revision")

# Hardly any generated body of these operations is valid.
BODIES = {
    "CommitOffsets": {"offsets": [{"partition": 0, "offset": "1"}]},
    "DeleteTopicPermanently": {},
    "TrimTopic": {"partitions": [{"partition": 0, "log_start_offset": "0"}]},
    "UndeleteTopic": {},
}

# Schemathesis also takes values from examples and responses. These names are always replaced, so that it cannot delete
# the shared resources or revoke its own credentials.
RESERVED = ("orders", "orders-value", "billing", "mailer", "letters", ADMIN, TOKEN.split("_")[1])


@schemathesis.serializer("application/jsonl", "application/x-ndjson")
def json_lines(context, value):
    """The schema of JSON Lines describes one line."""
    return value if isinstance(value, bytes) else json.dumps(value, default=ascii).encode() + b"\n"


def cap(values, name, limit, maximum):
    """Lowers a valid but expensive number to the limit. An invalid number stays, so that the node must reject it."""
    if isinstance(values, dict) and str(values.get(name)).isdecimal() and limit < int(values[name]) <= maximum:
        values[name] = limit


@schemathesis.hook
def before_call(context, case, kwargs):
    operation = case.operation.definition.raw["operationId"]
    existing = EXISTING | DISPOSABLE.get(operation, {})
    # One request in four keeps its generated names. The choice depends only on the request, so that it can be replayed.
    steer = zlib.crc32(ascii((case.path_parameters, case.query, case.body)).encode()) % 4 != 0

    for name, value in case.path_parameters.items():
        if name in existing and (steer or value in RESERVED):
            case.path_parameters[name] = existing[name]
    if steer and case.query:  # The node rejects an empty value, and a generated id or revision matches no object.
        case.query = {name: value for name, value in case.query.items() if value != "" and name not in GUARDS}
    if steer and operation in BODIES and isinstance(case.body, dict) and not case.query:
        case.body = BODIES[operation]
    if steer and isinstance(case.body, dict):
        case.body = case.body | {name: existing[name] for name in ("topic", "node") if name in case.body}
    if steer and operation == "GetTransaction" and "id" in (case.query or {}):
        case.query["id"] = TRANSACTIONAL_ID
    if steer and operation == "AbortTransaction" and isinstance(case.body, dict) and "id" in case.body:
        case.body = case.body | {"id": TRANSACTIONAL_ID}
    if steer and operation == "ContinueRecords" and isinstance(case.body, dict) and "cursor" in case.body:
        case.body = case.body | {"cursor": os.environ["CURSOR"]}
    if steer and operation == "ContinueSearch" and isinstance(case.body, dict) and "cursor" in case.body:
        case.body = case.body | {"cursor": os.environ["SEARCH_CURSOR"]}
        case.query = {}  # The cursor fits no other filter.
    if steer and operation == "CreateQueue" and isinstance(case.body, dict) and "topics" in case.body:
        case.body = case.body | {"topics": ["orders"]}
    if steer and operation == "SettleRecords" and isinstance(case.body, dict):
        settlements = case.body.get("settlements")
        if isinstance(settlements, list) and settlements and isinstance(settlements[0], dict):
            case.body = case.body | {"settlements": [settlements[0] | {"receipt": os.environ["RECEIPT"]}]}
    if "subject" in (case.query or {}) and (steer or case.query["subject"] in RESERVED):
        case.query["subject"] = existing["subject"]
    if steer and operation in ("GetSubjectVersion", "DeleteSubject"):
        cap(case.query, "version", 1, 2**31 - 1)
    if steer and isinstance(case.body, dict) and "schema" in case.body:
        case.body = case.body | {"type": "AVRO", "schema": '"string"', "references": []}
    if operation == "CreateSession" and case.body == {}:
        case.body = {"token": TOKEN}
    if operation == "SetQuotas" and ADMIN in ascii(case.body):
        case.body = {"quotas": []}
    cap(case.query, "wait_ms", 10, 25_000)
    cap(case.body, "wait_ms", 10, 20_000)
    cap(case.body, "partitions", 16, 100_000)
