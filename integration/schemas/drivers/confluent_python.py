"""The driver for confluent-kafka. driver_test.go documents its requests."""

import base64
import importlib
import json
import os
import sys
import traceback

from confluent_kafka import schema_registry
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, SchemaRegistryError, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from grpc_tools import protoc

HEADER = "__value_schema_id"
MODES = {
    "": {},
    "header": {"schema.id.serializer": header_schema_id_serializer},
    "latest": {"auto.register.schemas": False, "use.latest.version": True},
    "lookup": {"auto.register.schemas": False},
}
# The client has these files only in compiled form. Each comes after its imports.
BUILTIN_FILES = [
    "google/protobuf/descriptor.proto",
    "google/protobuf/timestamp.proto",
    "google/type/money.proto",
    "confluent/meta.proto",
    "confluent/type/decimal.proto",
]


def encode(data):
    return base64.b64encode(data).decode()


def client_of(request):
    login = request["login"]
    return SchemaRegistryClient({"url": login["url"], "ssl.ca.location": login["ca"], "basic.auth.user.info": f"{login['user']}:{login['secret']}"})


def schema_of(request):
    schema = request["schema"]
    return Schema(schema["text"], schema["type"], [SchemaReference(**reference) for reference in schema.get("references", [])])


def message_class(request):
    return message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName(request["schema"]["message"]))


def compile_protos(request):
    """Generates and imports Python modules as an application does, and returns the descriptors for other drivers."""
    directory, files = request["directory"], request["files"]
    builtin, compiled = os.path.join(directory, "builtin.pb"), os.path.join(directory, "compiled.pb")
    descriptors = descriptor_pb2.FileDescriptorSet()
    for name in BUILTIN_FILES:
        descriptor_pool.Default().FindFileByName(name).CopyToProto(descriptors.file.add())
    with open(builtin, "wb") as file:
        file.write(descriptors.SerializeToString())
    options = ["--proto_path=testdata", f"--descriptor_set_in={builtin}", f"--python_out={directory}", f"--descriptor_set_out={compiled}", "--include_imports"]
    if protoc.main(["protoc", *options, *files]) != 0:
        raise RuntimeError("protoc failed")
    # Generated code imports the package confluent, which is in the client's directory.
    sys.path += [directory, *schema_registry.__path__]
    for name in files:
        importlib.import_module(name.replace("/", ".").removesuffix(".proto") + "_pb2")
    with open(compiled, "rb") as file:
        return {"data": encode(file.read())}


def register(request):
    return {"id": client_of(request).register_schema(request["subject"], schema_of(request))}


def serialize(request):
    client, value, conf = client_of(request), request["value"], MODES[request["mode"]]
    match request["schema"]["type"]:
        case "AVRO":
            serializer = AvroSerializer(client, schema_of(request), conf=conf)
        case "JSON":
            serializer = JSONSerializer(schema_of(request), client, conf=conf)
        case _:
            serializer = ProtobufSerializer(message_class(request), client, conf)
            value = json_format.ParseDict(value, message_class(request)())
    headers = {}
    data = serializer(value, SerializationContext(request["topic"], MessageField.VALUE, headers))
    return {"data": encode(data), "header": encode(headers[HEADER]) if headers else None}


def deserialize(request):
    client, data = client_of(request), base64.b64decode(request["data"])
    headers = [(HEADER, base64.b64decode(request["header"]))] if request["header"] else None
    context = SerializationContext(request["topic"], MessageField.VALUE, headers)
    match request["schema"]["type"]:
        case "AVRO":
            return {"value": AvroDeserializer(client)(data, context)}
        case "JSON":
            return {"value": JSONDeserializer(None, schema_registry_client=client)(data, context)}
        case _:
            return {"value": json_format.MessageToDict(ProtobufDeserializer(message_class(request), None, client)(data, context))}


def respond(request):
    operations = {"compile": compile_protos, "register": register, "serialize": serialize, "deserialize": deserialize}
    try:
        return operations[request["operation"]](request)
    except SchemaRegistryError as error:
        return {"error": {"status": error.http_status_code, "code": error.error_code, "message": error.error_message}}
    except Exception:
        return {"error": {"message": traceback.format_exc()}}


if __name__ == "__main__":
    for line in sys.stdin:
        print(json.dumps(respond(json.loads(line))), flush=True)
