// The driver for @kafkajs/confluent-schema-registry.
'use strict';

const { SchemaRegistry } = require('@kafkajs/confluent-schema-registry');
const { agentOf, serve } = require('./serve');

function clientOf({ login }) {
  return new SchemaRegistry({ host: login.url, auth: { username: login.user, password: login.secret }, agent: agentOf(login) });
}

function registerWith(client, { type, text, references }, subject) {
  return client.register({ type, schema: text, references }, { subject });
}

serve({
  async register(request) {
    const { id } = await registerWith(clientOf(request), request.schema, request.subject);
    return { id };
  },

  async serialize(request) {
    const client = clientOf(request);
    const subject = `${request.topic}-value`;
    const id = request.mode === 'latest' ? await client.getLatestSchemaId(subject) : (await registerWith(client, request.schema, subject)).id;
    return { data: (await client.encode(id, request.value)).toString('base64') };
  },

  async deserialize(request) {
    return { value: await clientOf(request).decode(Buffer.from(request.data, 'base64')) };
  },
});
