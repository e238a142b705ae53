import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import type { Topic } from "../../api/schema";
import { Action } from "../../components/dialog";
import { Input, NumberInput, TextArea, type Values } from "../../components/form";
import { recordHref } from "./detail";

export function WriteRecord({ topic, onDone }: { topic: Topic; onDone: () => void }): VNode {
  const [written, setWritten] = useState<{ partition: number; offset: string }>();
  const write = async (values: Values): Promise<void> => {
    const record = {
      key: values.raw("key") || undefined,
      value: values.raw("value"),
      headers: values.pairs("headers").map(([key, value]) => ({ key, value })),
      partition: values.number("partition"),
    };
    const params = { path: { topic: topic.name } };
    const result = await request((signal) =>
      api.POST("/topics/{topic}/records", { params, body: { records: [record] }, signal }),
    );
    setWritten(result.records[0]);
  };
  return (
    <>
      <Action label="Write a record" submitLabel="Write" run={write} onDone={onDone}>
        <p>Consumers of this topic receive the record like any other.</p>
        <Input label="Key" name="key" hint="Leave it empty for a record without a key." />
        <TextArea label="Value" name="value" rows={5} />
        <TextArea label="Headers" name="headers" rows={2} hint="Optional. One name=value on each line." />
        <NumberInput
          label="Partition"
          name="partition"
          min={0}
          hint="Leave it empty to choose the partition by the key."
        />
      </Action>
      <div class="full-row" role="status">
        {written && (
          <p class="notice good">
            The record was written to{" "}
            <a href={recordHref(topic.name, written)}>
              partition {written.partition} at offset {written.offset}
            </a>
            .
          </p>
        )}
      </div>
    </>
  );
}
