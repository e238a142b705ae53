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
import { topicParams } from "./identity";

export function DeleteTopic({ topic }: { topic: Topic }): VNode {
  const params = topicParams(topic);
  const remove = async (permanent: boolean): Promise<void> => {
    const [path, body] = [params.path, { id: topic.uuid }];
    await request((signal) =>
      permanent
        ? api.POST("/topics/{topic}/delete-permanently", { params: { path }, body, signal })
        : api.DELETE("/topics/{topic}", { params, signal }),
    );
    const restorable = !permanent && topic.undelete_window_ms > 0;
    navigate(href(["topics"], { deleted: restorable ? topic.name : undefined }), "replace");
  };
  return (
    <Action
      label="Delete topic"
      confirmName={topic.name}
      disabled={topic.protected ? "Remove the protection of the topic first." : undefined}
      run={(values) => remove(values.checked("permanent"))}
    >
      <Consequences topic={topic} />
    </Action>
  );
}

function Consequences({ topic }: { topic: Topic }): VNode {
  const [skipWindow, setSkipWindow] = useState(false);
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
      {hasWindow && isAdmin && <Checkbox label="Delete it permanently" name="permanent" onChange={setSkipWindow} />}
    </>
  );
}
