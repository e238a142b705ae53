import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import type { Queue, QueueMove, QueueReset, QueueResetRequest } from "../../api/schema";
import { ActionForm, DialogButton, focusOnMount } from "../../components/dialog";
import { NumberInput, Select, type Values } from "../../components/form";
import { Table, type Column } from "../../components/table";
import { Text } from "../../components/text";
import { count, plural } from "../../format";
import { targets } from "../groups/reset";
import { OffsetInput, TimeInput } from "../records/toolbar";
import { queueParams } from "./identity";

function effect({ from, to }: QueueMove): string {
  const moved = BigInt(to) - BigInt(from);
  if (moved === 0n) return "Restarts";
  return moved > 0n ? `Skips ${moved.toLocaleString("en-US")}` : `Goes back ${(-moved).toLocaleString("en-US")}`;
}

const columns: Column<QueueMove>[] = [
  { title: "Partition", cell: (m) => <Text>{`${m.topic} / ${m.partition}`}</Text> },
  { title: "From", kind: "number", cell: (m) => m.from },
  { title: "To", kind: "number", cell: (m) => m.to },
  { title: "Effect", secondary: true, cell: effect },
  { title: "Dropped", kind: "number", cell: (m) => count(m.skipped) },
];

export function Reset({ queue, onDone }: { queue: Queue; onDone: () => void }): VNode {
  return (
    <DialogButton label="Reset">{(close) => <Steps queue={queue} onClose={close} onDone={onDone} />}</DialogButton>
  );
}

/** Steps shows a dry run, and then repeats its request. */
function Steps({ queue, onClose, onDone }: { queue: Queue; onClose: () => void; onDone: () => void }): VNode {
  const topics: Record<string, string> = { "": "All topics", ...Object.fromEntries(queue.topics.map((t) => [t, t])) };
  const [topic, setTopic] = useState(queue.topics[0] ?? "");
  const [to, setTo] = useState<keyof typeof targets>("start");
  const [plan, setPlan] = useState<QueueReset & { body: QueueResetRequest }>();
  const reset = (body: QueueResetRequest): Promise<QueueReset> =>
    request((signal) => api.POST("/queues/{queue}/reset", { params: queueParams(queue), body, signal }));
  const members = queue.members.length > 0 && (
    <p class="notice warning">
      The queue has {plural(queue.members.length, "member")}. Stop its Kafka consumers before you apply a reset.
    </p>
  );

  if (!plan) {
    const preview = async (values: Values): Promise<void> => {
      const body = {
        topic: topic || undefined,
        to,
        partition: values.number("partition"),
        offset: to === "offset" ? values.text("offset") : undefined,
        timestamp_ms: to === "timestamp" ? new Date(values.text("time")).getTime() : undefined,
      };
      setPlan({ ...(await reset({ ...body, dry_run: true })), body });
    };
    return (
      <ActionForm key="choose" submitLabel="Show the plan" onSubmit={preview} onCancel={onClose}>
        {members}
        <Select label="Topic" options={topics} value={topic} onChange={setTopic} />
        {topic && <NumberInput label="Partition" name="partition" min={0} placeholder="All" />}
        <Select label="Move to" options={targets} value={to} onChange={setTo} />
        {to === "timestamp" && <TimeInput />}
        {to === "offset" && <OffsetInput />}
      </ActionForm>
    );
  }

  const apply = async (): Promise<void> => {
    await reset(plan.body);
    onClose();
    onDone();
  };
  return (
    <ActionForm key="apply" submitLabel="Apply the plan" confirmName={queue.name} onSubmit={apply} onCancel={onClose}>
      {members}
      <p tabIndex={-1} ref={focusOnMount}>
        Nothing has changed yet. These partitions will forget their locks and delivery counts, skip all records before
        the new offset, and deliver all others, even those that were accepted.{" "}
        {to === "end" && <strong>Records that arrive before you apply the plan are skipped too.</strong>}
      </p>
      <div class="plan">
        <Table label="Plan" columns={columns} rows={plan.moves} rowKey={(m) => `${m.topic}/${m.partition}`} />
      </div>
    </ActionForm>
  );
}
