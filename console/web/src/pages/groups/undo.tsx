import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { GroupChange, UndoMove } from "../../api/schema";
import { ActionForm, DialogButton } from "../../components/dialog";
import { Select } from "../../components/form";
import { Loaded } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Text } from "../../components/text";
import { dateTime, plural } from "../../format";
import { effect } from "./reset";

const actions: Record<GroupChange["action"], string> = {
  reset: "reset",
  delete_offsets: "deletion of offsets",
  delete_group: "deletion of the group",
  undo: "undo",
};

const describe = (c: GroupChange): string => `The ${actions[c.action]} at ${dateTime(c.time_ms)}`;

const columns: Column<UndoMove>[] = [
  { title: "Topic", cell: (m) => <Text>{m.topic}</Text> },
  { title: "Partition", cell: (m) => m.partition },
  { title: "From", kind: "number", cell: (m) => m.from ?? "none" },
  { title: "To", kind: "number", cell: (m) => m.to ?? "none" },
  { title: "Effect", cell: (m) => undoEffect(m) },
];

function undoEffect({ partition, from, to, saved }: UndoMove): string {
  if (to === undefined) return from === undefined ? "No change" : "Removes the offset";
  if (saved !== to) return `Retention has passed ${saved ?? ""}`;
  return from === undefined ? "Restores the offset" : effect({ partition, from, to });
}

interface UndoProps {
  group: string;
  onDone: () => void;
}

/** UndoNotice says that a change can be undone. It offers the undo unless readOnly is set. */
export function UndoNotice({
  change,
  readOnly,
  ...undo
}: UndoProps & { change: GroupChange; readOnly?: boolean }): VNode {
  return (
    <div class="notice">
      {describe(change)} can be undone until {dateTime(change.expires_ms)}.{" "}
      {!readOnly && <DialogButton label="Undo">{(close) => <Preview {...undo} onClose={close} />}</DialogButton>}
    </div>
  );
}

/** DeletedGroup offers an undo for a group that does not exist, if the cluster has saved its offsets. */
export function DeletedGroup(props: UndoProps): VNode | null {
  const params = { path: { group: props.group } };
  const plan = useResource([props.group], (signal) => api.GET("/groups/{group}/undo-plan", { params, signal }), 0);
  const change = plan.data?.changes[0];
  return change ? <UndoNotice {...props} change={change} /> : null;
}

/** Preview does not poll, so that the undo executes exactly the plan that the viewer has seen. */
function Preview({ group, onDone, onClose }: UndoProps & { onClose: () => void }): VNode {
  const [id, setId] = useState<number>();
  const path = { group };
  const resource = useResource(
    [group, id],
    (signal) => api.GET("/groups/{group}/undo-plan", { params: { path, query: { change_id: id } }, signal }),
    0,
  );
  return (
    <Loaded resource={resource}>
      {(plan) => (
        <ActionForm
          submitLabel="Restore the offsets"
          confirmName={group}
          onCancel={onClose}
          onSubmit={async () => {
            const body = { change_id: plan.change_id, revision: plan.revision };
            await request((signal) => api.POST("/groups/{group}/undo", { params: { path }, body, signal }));
            onClose();
            onDone();
          }}
        >
          {plan.members > 0 && (
            <p class="notice warning">
              The group has {plural(plan.members, "member")}. Stop its consumers before the undo.
            </p>
          )}
          <Select
            label="Go back to before"
            options={Object.fromEntries(plan.changes.map((c) => [String(c.id), describe(c)]))}
            value={String(plan.change_id)}
            onChange={(value) => setId(Number(value))}
          />
          <div class="plan">
            <Table label="Plan" columns={columns} rows={plan.moves} rowKey={(m) => `${m.topic}/${m.partition}`} />
          </div>
        </ActionForm>
      )}
    </Loaded>
  );
}
