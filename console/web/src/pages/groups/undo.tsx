import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, ApiError, request } from "../../api/client";
import { pollMs, useResource } from "../../api/resource";
import type { GroupChange, UndoMove, UndoPreview } from "../../api/schema";
import { ActionForm, DialogButton } from "../../components/dialog";
import { Select } from "../../components/form";
import { Loaded, Unchecked } from "../../components/states";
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

/**
 * UndoNotice says that the latest change of a group can be undone, if there is one. The group need not exist. Only the
 * plan shows whether the viewer may execute it, which also depends on its topics.
 */
export function UndoNotice({ group, named, onDone }: UndoProps & { named?: boolean }): VNode | null {
  const params = { path: { group } };
  const plan = useResource(
    [group],
    (signal) => api.GET("/groups/{group}/undo-plan", { params, signal }),
    (found) => (found ? pollMs : 0),
  );
  const done = (): void => {
    plan.reload();
    onDone();
  };
  if (plan.error && nothingToOffer.includes(plan.error.reason)) return null;
  const change = plan.data?.changes[0];
  if (!change) return <Unchecked resource={plan} what="whether a change can be undone" />;
  return (
    <div class="notice">
      {named && (
        <>
          Group <Text>{group}</Text>:{" "}
        </>
      )}
      {describe(change)} can be undone until {dateTime(change.expires_ms)}.{" "}
      {plan.data?.allowed ? (
        <DialogButton label="Undo">{(close) => <Preview group={group} onDone={done} onClose={close} />}</DialogButton>
      ) : (
        "That needs the permission to read the group and its topics."
      )}
    </div>
  );
}

const nothingToOffer = ["NOTHING_TO_UNDO", "FEATURE_LEVEL_TOO_LOW", "PERMISSION_DENIED", "INVALID_FIELD"];
const stalePlan = ["STALE_COMMIT", "PRECONDITION_FAILED"];

/** Preview does not poll, so that the undo executes exactly the plan that the viewer has seen. */
function Preview({ group, onDone, onClose }: UndoProps & { onClose: () => void }): VNode {
  const [id, setId] = useState<number>();
  const [rejections, setRejections] = useState(0);
  const path = { group };
  const resource = useResource(
    [group, id, rejections],
    (signal) => api.GET("/groups/{group}/undo-plan", { params: { path, query: { change_id: id } }, signal }),
    0,
  );
  const undo = async (plan: UndoPreview): Promise<void> => {
    const params = { path, query: { if_revision: plan.group_revision } };
    const body = { change_id: plan.change_id, revision: plan.revision };
    try {
      await request((signal) => api.POST("/groups/{group}/undo", { params, body, signal }));
    } catch (cause) {
      if (!(cause instanceof ApiError) || !stalePlan.includes(cause.reason)) throw cause;
      setId(plan.change_id); // The latest change is now another one than the viewer chose to undo.
      setRejections(rejections + 1);
      return;
    }
    onClose();
    onDone();
  };
  return (
    <Loaded resource={resource}>
      {(plan) => (
        <ActionForm
          submitLabel="Restore the offsets"
          confirmName={group}
          onCancel={onClose}
          onSubmit={() => undo(plan)}
        >
          {rejections > 0 && (
            <p class="notice bad" role="alert">
              Nothing was undone, because the offsets had changed. This is the new plan.
            </p>
          )}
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
