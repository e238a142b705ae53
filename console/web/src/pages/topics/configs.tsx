import type { VNode } from "preact";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Topic, TopicConfig } from "../../api/schema";
import { configColumns } from "../../components/configs";
import { Loaded } from "../../components/states";
import { Table } from "../../components/table";
import { readOnlyReason } from "../mirrors/states";
import { topicParams } from "./identity";

/** Configs that are set come first. Those that are only stored for Kafka's tools come last, and are hidden at first. */
function rank(c: TopicConfig): number {
  if (c.explicit) return 0;
  return c.has_effect ? 1 : 2;
}

export function Configs({ topic, onChange }: { topic: Topic; onChange: () => void }): VNode {
  const params = { path: { topic: topic.name } };
  const configs = useResource([params, topic.protected], (signal) =>
    api.GET("/topics/{topic}/configs", { params, signal }),
  );
  const columns = configColumns(topic.actions, {
    save: (body) =>
      request((signal) => api.PATCH("/topics/{topic}/configs", { params: topicParams(topic), body, signal })),
    onDone: () => {
      configs.reload();
      onChange();
    },
    disabled: readOnlyReason(topic),
    confirmName: topic.name,
  });
  return (
    <div class="card configs">
      <Loaded resource={configs}>
        {(list) => (
          <Table
            label="Configs"
            columns={columns}
            rows={list.configs.toSorted((a, b) => rank(a) - rank(b))}
            rowKey={(c) => c.name}
            initialRows={list.configs.filter((c) => c.explicit || c.has_effect).length}
          />
        )}
      </Loaded>
    </div>
  );
}
