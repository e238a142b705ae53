import type { VNode } from "preact";
import { api, request } from "../../api/client";
import type { Queue, QueueConfig } from "../../api/schema";
import { Action } from "../../components/dialog";
import { Input } from "../../components/form";
import { Empty } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { inWords } from "../topics/configs";

export function Configs({ queue, onChange }: { queue: Queue; onChange: () => void }): VNode {
  if (queue.configs.length === 0) return <Empty title="You do not have permission to see the configs" />;
  const save = (name: string, value: string): Promise<unknown> => {
    const body = value === "" ? { unset: [name] } : { set: { [name]: value } };
    return request((signal) => api.PATCH("/queues/{queue}", { params: { path: { queue: queue.name } }, body, signal }));
  };
  const columns: Column<QueueConfig>[] = [
    { title: "Config", cell: (c) => <code>{c.name}</code> },
    {
      title: "Value",
      cell: (c) => (
        <>
          <Text>{c.value}</Text> <span class="muted small">{inWords(c) && `(${inWords(c)})`}</span>{" "}
          {c.explicit && <Badge tone="neutral">set</Badge>}
        </>
      ),
    },
  ];
  if (queue.actions.includes("alter_configs")) {
    columns.push({
      title: "Actions",
      kind: "actions",
      cell: (c) => (
        <Action
          label="Edit"
          title={`Edit ${c.name}`}
          submitLabel="Save"
          look="quiet"
          run={(values) => save(c.name, values.text("value"))}
          onDone={onChange}
        >
          <Input
            label="Value"
            name="value"
            initial={c.explicit ? c.value : ""}
            hint="Leave it empty for the default."
          />
        </Action>
      ),
    });
  }
  const rows = queue.configs.toSorted((a, b) => Number(b.explicit) - Number(a.explicit));
  return (
    <div class="card">
      <Table label="Configs" columns={columns} rows={rows} rowKey={(c) => c.name} />
    </div>
  );
}
