// The driver for @confluentinc/schemaregistry.
'use strict';

const protobuf = require('@bufbuild/protobuf');
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt');
const confluent = require('@confluentinc/schemaregistry');
const { agentOf, serve } = require('./serve');

const header = '__value_schema_id';
const serializers = { AVRO: confluent.AvroSerializer, JSON: confluent.JsonSerializer, PROTOBUF: confluent.ProtobufSerializer };
const deserializers = { AVRO: confluent.AvroDeserializer, JSON: confluent.JsonDeserializer, PROTOBUF: confluent.ProtobufDeserializer };

// messages holds the Protobuf types that an application would have in generated code.
let messages;

function clientOf({ login }) {
  return new confluent.SchemaRegistryClient({
    baseURLs: [login.url],
    basicAuthCredentials: { credentialsSource: 'USER_INFO', userInfo: `${login.user}:${login.secret}` },
    createAxiosDefaults: { httpsAgent: agentOf(login) },
  });
}

function registerWith(client, { type, text, references }, subject) {
  return client.register(subject, { schemaType: type, schema: text, references });
}

// Returns the serializer's settings. The Avro and JSON serializers take no schema: they derive one from the value, or
// use one that is registered.
async function settingsOf(client, { mode, schema, topic }) {
  if (mode === 'latest') {
    return { useLatestVersion: true };
  }
  if (mode === 'derive' || schema.type === 'PROTOBUF') {
    return { autoRegisterSchemas: mode !== 'lookup' };
  }
  return { useSchemaId: await registerWith(client, schema, `${topic}-value`) };
}

serve({
  async load({ data }) {
    messages = protobuf.createFileRegistry(protobuf.fromBinary(FileDescriptorSetSchema, Buffer.from(data, 'base64')));
    return {};
  },

  async register(request) {
    return { id: await registerWith(clientOf(request), request.schema, request.subject) };
  },

  async serialize(request) {
    const client = clientOf(request);
    const settings = await settingsOf(client, request);
    if (request.mode === 'header') {
      settings.schemaIdSerializer = confluent.HeaderSchemaIdSerializer;
    }
    const serializer = new serializers[request.schema.type](client, confluent.SerdeType.VALUE, settings);
    let { value } = request;
    if (request.schema.type === 'PROTOBUF') {
      const type = messages.getMessage(request.schema.message);
      serializer.registry.add(type);
      value = protobuf.fromJson(type, value);
    }
    const headers = {};
    const data = await serializer.serialize(request.topic, value, headers);
    return { data: data.toString('base64'), header: headers[header]?.toString('base64') };
  },

  async deserialize(request) {
    const { type } = request.schema;
    // Without validation, the JSON deserializer would not read the references.
    const deserializer = new deserializers[type](clientOf(request), confluent.SerdeType.VALUE, type === 'JSON' ? { validate: true } : {});
    const headers = request.header ? { [header]: Buffer.from(request.header, 'base64') } : undefined;
    const value = await deserializer.deserialize(request.topic, Buffer.from(request.data, 'base64'), headers);
    return { value: type === 'PROTOBUF' ? protobuf.toJson(deserializer.fileRegistry.getMessage(value.$typeName), value) : value };
  },
});
