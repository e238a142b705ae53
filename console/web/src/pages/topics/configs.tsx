import type { VNode } from "preact";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Topic, TopicConfig } from "../../api/schema";
import { Action } from "../../components/dialog";
import { Input, type Values } from "../../components/form";
import { Loaded } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { bytes, duration } from "../../format";
import { readOnlyReason } from "../mirrors/states";

/** A change to one of these configs can delete records. */
const deletesRecords = /retention\.|cleanup\.policy|compaction\.lag/;

/** inWords translates a number of milliseconds or bytes, and returns "" for other values. */
export function inWords({ name, value }: Pick<TopicConfig, "name" | "value">): string {
  const n = Number(value);
  if (!/\.(ms|bytes)$/.test(name) || value === "" || Number.isNaN(n) || n === 0) return "";
  if (n < 0 || n > Number.MAX_SAFE_INTEGER) return "no limit";
  return name.endsWith(".ms") ? duration(n / 1000) : bytes(n);
}

/** Configs that are set come first. Those that are only stored for Kafka's tools come last, and are hidden at first. */
function rank(c: TopicConfig): number {
  if (c.explicit) return 0;
  return c.has_effect ? 1 : 2;
}

export function Configs({ topic, onChange }: { topic: Topic; onChange: () => void }): VNode {
  const params = { path: { topic: topic.name } };
  const configs = useResource([params], (signal) => api.GET("/topics/{topic}/configs", { params, signal }));
  const save = (name: string, values: Values): Promise<unknown> => {
    const body = values.text("value") === "" ? { unset: [name] } : { set: { [name]: values.text("value") } };
    return request((signal) => api.PATCH("/topics/{topic}/configs", { params, body, signal }));
  };
  const columns: Column<TopicConfig>[] = [
    {
      title: "Config",
      cell: (c) => (
        <>
          <code>{c.name}</code>
          <p class="muted small">{c.description}</p>
        </>
      ),
    },
    {
      title: "Value",
      cell: (c) => (
        <>
          <Text>{c.value}</Text> {c.explicit && <Badge tone="neutral">set</Badge>}
          <p class="muted small">{inWords(c)}</p>
        </>
      ),
    },
  ];
  if (topic.actions.includes("alter_configs")) {
    columns.push({
      title: "Actions",
      kind: "actions",
      cell: (c) => (
        <Action
          label="Edit"
          title={`Edit ${c.name}`}
          submitLabel="Save"
          look="quiet"
          disabled={readOnlyReason(topic)}
          confirmName={deletesRecords.test(c.name) ? topic.name : undefined}
          run={(values) => save(c.name, values)}
          onDone={() => {
            configs.reload();
            onChange();
          }}
        >
          <p>
            {c.description}{" "}
            {deletesRecords.test(c.name) && <strong>Changing it can delete records permanently.</strong>}
          </p>
          <Input
            label="Value"
            name="value"
            initial={c.explicit ? c.value : ""}
            hint={`Leave it empty for the default${c.default ? `, which is ${c.default}` : ""}.`}
          />
        </Action>
      ),
    });
  }
  return (
    <div class="card">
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
