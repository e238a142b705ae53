import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, ApiError, request } from "../../api/client";
import type { Group, Move, ResetPlan } from "../../api/schema";
import { ActionForm, DialogButton, focusOnMount } from "../../components/dialog";
import { NumberInput, Select, type Values } from "../../components/form";
import { Table, type Column } from "../../components/table";
import { plural } from "../../format";
import { OffsetInput, TimeInput } from "../records/toolbar";

export const targets = { start: "The oldest record", end: "The end", timestamp: "A time", offset: "An offset" };

export function effect({ from, to }: Move): string {
  if (from === undefined) return "First commit";
  const moved = BigInt(to) - BigInt(from);
  if (moved === 0n) return "No change";
  return moved > 0n ? `Skips ${moved.toLocaleString("en-US")}` : `Reads ${(-moved).toLocaleString("en-US")} again`;
}

const columns: Column<Move>[] = [
  { title: "Partition", cell: (m) => m.partition },
  { title: "From", kind: "number", cell: (m) => m.from ?? "none" },
  { title: "To", kind: "number", cell: (m) => m.to },
  { title: "Effect", cell: effect },
];

export function ResetOffsets({ group, onDone }: { group: Group; onDone: () => void }): VNode {
  return (
    <DialogButton label="Reset offsets">
      {(close) => <Steps group={group} onClose={close} onDone={onDone} />}
    </DialogButton>
  );
}

/** Steps first requests a plan, and then commits exactly the offsets that the viewer has seen. */
function Steps({ group, onClose, onDone }: { group: Group; onClose: () => void; onDone: () => void }): VNode {
  const topics = Object.fromEntries(group.partitions.map((p) => [p.topic, p.topic]));
  const [topic, setTopic] = useState(group.partitions[0]?.topic ?? "");
  const [to, setTo] = useState<keyof typeof targets>("start");
  const [plan, setPlan] = useState<ResetPlan>();
  const memberCount = plan?.members ?? group.members.length;
  const members = memberCount > 0 && (
    <p class="notice warning">
      The group has {plural(memberCount, "member")}. Stop its consumers before you apply a reset.
    </p>
  );

  if (!plan) {
    const preview = async (values: Values): Promise<void> => {
      const body = {
        topic,
        to,
        partition: values.number("partition"),
        offset: to === "offset" ? values.text("offset") : undefined,
        timestamp_ms: to === "timestamp" ? new Date(values.text("time")).getTime() : undefined,
      };
      const params = { path: { group: group.name } };
      const planned = await request((signal) => api.POST("/groups/{group}/reset-plan", { params, body, signal }));
      if (!planned.allowed) throw new ApiError("PERMISSION_DENIED", `a reset needs the permission to read ${topic}`);
      setPlan(planned);
    };
    return (
      <ActionForm key="choose" submitLabel="Show the plan" onSubmit={preview} onCancel={onClose}>
        {members}
        <Select label="Topic" options={topics} value={topic} onChange={setTopic} />
        <NumberInput label="Partition" name="partition" min={0} placeholder="All" />
        <Select label="Move to" options={targets} value={to} onChange={setTo} />
        {to === "timestamp" && <TimeInput />}
        {to === "offset" && <OffsetInput />}
      </ActionForm>
    );
  }

  const apply = async (): Promise<void> => {
    const query = { reset: true, if_id: plan.topic_uuid, if_revision: plan.group_revision };
    const params = { path: { group: group.name, topic: plan.topic }, query };
    const body = { offsets: plan.moves.map((m) => ({ partition: m.partition, offset: m.to })) };
    await request((signal) => api.PUT("/groups/{group}/offsets/{topic}", { params, body, signal }));
    onClose();
    onDone();
  };
  return (
    <ActionForm key="apply" submitLabel="Apply the plan" confirmName={group.name} onSubmit={apply} onCancel={onClose}>
      {members}
      <p tabIndex={-1} ref={focusOnMount}>
        Nothing has changed yet. This is the plan for the topic <code>{plan.topic}</code>:
      </p>
      <div class="plan">
        <Table label="Plan" columns={columns} rows={plan.moves} rowKey={(m) => m.partition} />
      </div>
    </ActionForm>
  );
}
