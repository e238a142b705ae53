import type { VNode } from "preact";
import { api, request } from "../../api/client";
import type { Queue } from "../../api/schema";
import { configColumns } from "../../components/configs";
import { Empty } from "../../components/states";
import { Table } from "../../components/table";
import { queueParams } from "./identity";

export function Configs({ queue, onChange }: { queue: Queue; onChange: () => void }): VNode {
  if (queue.configs.length === 0) return <Empty title="You do not have permission to see the configs" />;
  const params = queueParams(queue);
  const columns = configColumns(queue.actions, {
    save: (body) => request((signal) => api.PATCH("/queues/{queue}", { params, body, signal })),
    onDone: onChange,
  });
  const rows = queue.configs.toSorted((a, b) => Number(b.explicit) - Number(a.explicit));
  return (
    <div class="card configs">
      <Table label="Configs" columns={columns} rows={rows} rowKey={(c) => c.name} />
    </div>
  );
}
