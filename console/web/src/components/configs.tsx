import type { QueueConfig, TopicConfig } from "../api/schema";
import { bytes, duration } from "../format";
import { Action } from "./dialog";
import { Input } from "./form";
import type { Column } from "./table";
import { Badge, Text } from "./text";

/** The configs of a queue lack a description and a default. */
type Config = QueueConfig & Partial<TopicConfig>;

interface Editor {
  save: (body: { set?: Record<string, string>; unset?: string[] }) => Promise<unknown>;
  onDone: () => void;
  /** Disables the buttons, and says why. */
  disabled?: string;
  /** Returns the name that the viewer must type, if a change to the config can delete records. */
  confirmName?: (config: string) => string | undefined;
}

/** inWords translates a number of milliseconds or bytes, and returns "" for other values. */
function inWords({ name, value }: Config): string {
  const n = Number(value);
  if (!/\.(ms|bytes)$/.test(name) || value === "" || Number.isNaN(n) || n === 0) return "";
  if (n < 0 || n > Number.MAX_SAFE_INTEGER) return "no limit";
  return name.endsWith(".ms") ? duration(n / 1000) : bytes(n);
}

/** configColumns returns the columns for the configs of a topic or queue that allows the given actions. */
export function configColumns(actions: string[], { save, onDone, disabled, confirmName }: Editor): Column<Config>[] {
  const columns: Column<Config>[] = [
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
  if (actions.includes("alter_configs")) {
    columns.push({
      title: "Actions",
      kind: "actions",
      cell: (c) => (
        <Action
          label="Edit"
          title={`Edit ${c.name}`}
          submitLabel="Save"
          look="quiet"
          disabled={disabled}
          confirmName={confirmName?.(c.name)}
          run={(values) =>
            save(values.text("value") === "" ? { unset: [c.name] } : { set: { [c.name]: values.text("value") } })
          }
          onDone={onDone}
        >
          {c.description !== undefined && (
            <p>
              {c.description} {confirmName?.(c.name) && <strong>Changing it can delete records permanently.</strong>}
            </p>
          )}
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
  return columns;
}
