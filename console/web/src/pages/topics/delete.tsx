import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import type { Topic } from "../../api/schema";
import { Action } from "../../components/dialog";
import { Checkbox } from "../../components/form";
import { duration } from "../../format";
import { href, navigate } from "../../router";
import { useCan } from "../../session";
import { RecentUsers } from "./clients";

export function DeleteTopic({ topic }: { topic: Topic }): VNode {
  const params = { path: { topic: topic.name } };
  const remove = (permanent: boolean, id: string): Promise<unknown> =>
    permanent
      ? request((signal) => api.POST("/topics/{topic}/delete-permanently", { params, body: { id }, signal }))
      : request((signal) => api.DELETE("/topics/{topic}", { params, signal }));
  return (
    <Action
      label="Delete topic"
      confirmName={topic.name}
      disabled={topic.protected ? "The topic is protected by the config deletion.protection.enable." : undefined}
      run={(values) => remove(values.checked("permanent"), values.text("uuid"))}
      onDone={() => navigate(href(["topics"]), "replace")}
    >
      <Consequences topic={topic} />
    </Action>
  );
}

function Consequences({ topic }: { topic: Topic }): VNode {
  const [skipWindow, setSkipWindow] = useState(false);
  // The page keeps polling, and a restore may replace the topic while the dialog is open.
  const [uuid] = useState(topic.uuid);
  const isAdmin = useCan("alter_cluster");
  const hasWindow = topic.undelete_window_ms > 0;
  return (
    <>
      <p>
        This deletes the topic, all of its records, and the offsets that groups have committed for it.
        {topic.mirror && " Its mirror will not copy it again."}
      </p>
      <RecentUsers topic={topic.name} />
      {hasWindow && !skipWindow ? (
        <p class="notice" role="status">
          {isAdmin ? "You" : "An administrator"} can restore it from the deleted topics for{" "}
          {duration(topic.undelete_window_ms / 1000)}.
        </p>
      ) : (
        <p class="notice bad" role="status">
          The deletion is permanent, and cannot be undone.
        </p>
      )}
      <input type="hidden" name="uuid" value={uuid} />
      {hasWindow && isAdmin && <Checkbox label="Delete it permanently" name="permanent" onChange={setSkipWindow} />}
    </>
  );
}
