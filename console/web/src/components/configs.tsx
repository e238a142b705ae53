import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ApiError } from "../api/client";
import type { QueueConfig, TopicConfig } from "../api/schema";
import { bytes, duration, sentence } from "../format";
import { ActionForm, DialogButton } from "./dialog";
import { Input, type Values } from "./form";
import type { Column } from "./table";
import { Badge, Text } from "./text";

/** The configs of a queue lack a description and a default. */
type Config = QueueConfig & Partial<TopicConfig>;

interface Change {
  set?: Record<string, string>;
  unset?: string[];
  confirm?: boolean;
}

interface Editor {
  save: (body: Change) => Promise<unknown>;
  onDone: () => void;
  /** Disables the buttons, and says why. */
  disabled?: string;
  /** The name that the viewer must type to confirm a change that can delete records. */
  confirmName?: string;
}

/** inWords translates a number of milliseconds or bytes, and returns "" for other values. */
function inWords(name: string, value: string): string {
  const n = Number(value);
  if (!/\.(ms|bytes)$/.test(name) || value === "" || Number.isNaN(n) || n === 0) return "";
  if (n < 0 || n > Number.MAX_SAFE_INTEGER) return "no limit";
  return name.endsWith(".ms") ? duration(n / 1000) : bytes(n);
}

/** Value never shows a setting as if it applied when it does not. A note names both the setting and what applies. */
function Value({ config: c }: { config: Config }): VNode {
  const ignored = c.note !== undefined || c.has_effect === false;
  const applies = c.note === undefined ? c.value : (c.applied_value ?? "");
  return (
    <>
      <Text>{applies}</Text>{" "}
      {c.explicit && <Badge tone={ignored ? "warning" : "neutral"}>{ignored ? "setting ignored" : "set"}</Badge>}
      {c.has_effect !== false && <p class="muted small">{inWords(c.name, applies)}</p>}
      {c.note !== undefined && (
        <p class="small">
          <Text>{c.note}</Text>
        </p>
      )}
    </>
  );
}

/** EditSteps saves a config. If that can delete records, it shows the cluster's description of the effect first. */
function EditSteps({ config: c, editor, onClose }: { config: Config; editor: Editor; onClose: () => void }): VNode {
  const [unconfirmed, setUnconfirmed] = useState<{ change: Change; effect: string }>();
  const save = async (change: Change): Promise<void> => {
    await editor.save(change);
    onClose();
    editor.onDone();
  };

  if (unconfirmed) {
    return (
      <ActionForm
        key="confirm"
        submitLabel="Save"
        confirmName={editor.confirmName}
        onSubmit={() => save({ ...unconfirmed.change, confirm: true })}
        onCancel={onClose}
      >
        <p class="notice bad" role="alert">
          <Text>{sentence(unconfirmed.effect)}</Text>
        </p>
      </ActionForm>
    );
  }

  const attempt = async (values: Values): Promise<void> => {
    const change = values.text("value") === "" ? { unset: [c.name] } : { set: { [c.name]: values.text("value") } };
    try {
      await save(change);
    } catch (cause) {
      if (!(cause instanceof ApiError) || cause.reason !== "CONFIRMATION_REQUIRED") throw cause;
      setUnconfirmed({ change, effect: cause.message });
    }
  };
  const liftsProtection = c.name === "deletion.protection.enable" && c.value === "true";
  return (
    <ActionForm
      key="edit"
      submitLabel="Save"
      confirmName={liftsProtection ? editor.confirmName : undefined}
      onSubmit={attempt}
      onCancel={onClose}
    >
      {c.description !== undefined && <p>{c.description}</p>}
      {c.note !== undefined && (
        <p class="notice warning">
          <Text>{c.note}</Text>
        </p>
      )}
      <Input
        label="Value"
        name="value"
        initial={c.explicit ? c.value : ""}
        hint={`Leave it empty for the default${c.default ? `, which is ${c.default}` : ""}.`}
      />
    </ActionForm>
  );
}

/** configColumns returns the columns for the configs of a topic or queue that allows the given actions. */
export function configColumns(actions: string[], editor: Editor): Column<Config>[] {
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
    { title: "Value", cell: (c) => <Value config={c} /> },
  ];
  if (actions.includes("alter_configs")) {
    columns.push({
      title: "Actions",
      kind: "actions",
      cell: (c) => (
        <DialogButton label="Edit" title={`Edit ${c.name}`} look="quiet" disabled={editor.disabled}>
          {(close) => <EditSteps config={c} editor={editor} onClose={close} />}
        </DialogButton>
      ),
    });
  }
  return columns;
}
