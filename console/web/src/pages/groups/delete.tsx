import type { VNode } from "preact";
import { api, request } from "../../api/client";
import type { Group } from "../../api/schema";
import { Action } from "../../components/dialog";
import { duration } from "../../format";
import { href, navigate } from "../../router";

export function DeleteGroup({ group }: { group: Group }): VNode {
  const params = { path: { group: group.name }, query: { if_revision: group.revision } };
  return (
    <Action
      label="Delete group"
      confirmName={group.name}
      run={() => request((signal) => api.DELETE("/groups/{group}", { params, signal }))}
      onDone={() => navigate(href(["groups"], { deleted: group.name }), "replace")}
    >
      <p>This deletes the group and its committed offsets. Its consumers must be stopped first.</p>
      {group.undelete_window_ms > 0 ? (
        <p class="notice">The deletion can be undone for {duration(group.undelete_window_ms / 1000)}.</p>
      ) : (
        <p class="notice bad">The deletion is permanent, and cannot be undone.</p>
      )}
    </Action>
  );
}
