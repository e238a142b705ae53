import type { VNode } from "preact";
import { api, request } from "../../api/client";
import type { Topic } from "../../api/schema";
import { Action } from "../../components/dialog";
import { readOnlyReason } from "../mirrors/states";
import { topicParams } from "./identity";

/** Protection switches the config deletion.protection.enable. */
export function Protection({ topic, onDone }: { topic: Topic; onDone: () => void }): VNode {
  const body = { set: { "deletion.protection.enable": String(!topic.protected) } };
  return (
    <Action
      label={topic.protected ? "Remove protection" : "Protect"}
      confirmName={topic.protected ? topic.name : undefined}
      disabled={readOnlyReason(topic)}
      run={() =>
        request((signal) => api.PATCH("/topics/{topic}/configs", { params: topicParams(topic), body, signal }))
      }
      onDone={onDone}
    >
      <p>
        {topic.protected ? "The cluster then accepts" : "The cluster then rejects"} the deletion of this topic, trims,
        and the config changes that can delete records. Retention and compaction apply either way.
      </p>
    </Action>
  );
}
