import type { VNode } from "preact";
import { useContext, useState } from "preact/hooks";
import { api, request } from "../../api/client";
import type { Record as LogRecord } from "../../api/schema";
import { keyOf, valueOf } from "../../bytes";
import { Action } from "../../components/dialog";
import { Checkbox, Input, NumberInput, TextArea, type Values } from "../../components/form";
import { plural } from "../../format";
import { ShownTopic } from "../topics/identity";
import { PartInput, readPart } from "./part";
import { recordHref, type Reading } from "./selection";

interface Props {
  topic: string;
  /** The record to start from, which must not be truncated. */
  original?: LogRecord;
  /** How the page reads records. A new record gets the same encoding of Avro bytes. */
  reading?: Reading;
  /** Why the topic accepts no records. */
  disabled?: string;
  onDone?: () => void;
}

export function WriteRecord({ topic, original, reading, disabled, onDone }: Props): VNode {
  const [written, setWritten] = useState<{ topic: string; partition: number; offset: string }>();
  const shown = useContext(ShownTopic);
  const oldKey = original && { field: keyOf(original), decoded: original.key_decoded };
  const oldValue = original && { field: valueOf(original), decoded: original.value_decoded };
  const oldHeaders = original?.headers ?? [];
  const write = async (values: Values): Promise<void> => {
    setWritten(undefined); // After a failure, the notice of an earlier write would pass for the result.
    const key = readPart(values, "key", oldKey);
    const value = readPart(values, "value", oldValue);
    // The node names a schema in a prefix, which a reader would take for data if a header named one too.
    const replaced = [key.subject && "__key_schema_id", value.subject && "__value_schema_id"];
    const kept = values.checked("keep-headers") ? oldHeaders.filter((h) => !replaced.includes(h.key)) : [];
    const target = values.text("topic") || topic;
    // The producer may have used any partitioner, and a tombstone works only in the partition of its key.
    const samePartition = target === topic && key === oldKey?.field ? original?.partition : undefined;
    const record = {
      key: key.text,
      key_base64: key.base64,
      value: value.text,
      value_base64: value.base64,
      headers: [...kept, ...values.pairs("headers").map(([name, text]) => ({ key: name, value: text }))],
      partition: values.number("partition") ?? samePartition,
    };
    const query = {
      key_subject: key.subject,
      key_version: key.version,
      key_message: key.message,
      value_subject: value.subject,
      value_version: value.version,
      value_message: value.message,
      avro_bytes: reading?.avro_bytes,
      if_id: target === shown?.name ? shown.uuid : undefined,
    };
    const params = { path: { topic: target }, query };
    const { records } = await request((signal) =>
      api.POST("/topics/{topic}/records", { params, body: { records: [record] }, signal }),
    );
    setWritten(records[0] && { ...records[0], topic: target });
  };
  return (
    <>
      <Action
        label={original ? "Write again" : "Write a record"}
        look={original && "quiet"}
        submitLabel="Write"
        disabled={disabled}
        run={write}
        onDone={onDone}
      >
        <p>Consumers of the topic receive the record like any other.</p>
        {original && <Input label="Topic" name="topic" initial={topic} required />}
        <PartInput part="key" topic={topic} original={oldKey} />
        <PartInput part="value" topic={topic} original={oldValue} />
        {oldHeaders.length > 0 && (
          <Checkbox label={`Keep ${plural(oldHeaders.length, "original header")}`} name="keep-headers" initial />
        )}
        <TextArea label="Headers" name="headers" rows={2} hint="Optional. One name=value on each line." />
        <NumberInput
          label="Partition"
          name="partition"
          min={0}
          hint={
            original
              ? `Leave it empty for partition ${original.partition}. If you change the topic or the key, the key decides.`
              : "Leave it empty to choose the partition by the key."
          }
        />
      </Action>
      <div class="full-row" role="status">
        {written && (
          <p class="notice good">
            The record was written to{" "}
            <a href={recordHref(written.topic, written)}>
              partition {written.partition} at offset {written.offset}
            </a>
            {written.topic !== topic && ` of ${written.topic}`}.
          </p>
        )}
      </div>
    </>
  );
}
