import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Topic } from "../../api/schema";
import { Field, NumberInput, Select, Values } from "../../components/form";
import { dateTime } from "../../format";
import { href, navigate, withQuery } from "../../router";
import {
  avroEncodings,
  formats,
  isolations,
  isTimed,
  parseReading,
  scopes,
  starts,
  type Reading,
  type Selection,
} from "./selection";

const placeholders = {
  text: "Text in the key, value or headers",
  key: "The whole key",
  header: "name or name=value",
  field: "customer.city=Berlin or total>100",
};

interface TimeInputProps {
  label?: string;
  name?: string;
  initialMs?: number;
  /** An optional time starts empty, and a required one five minutes ago. */
  optional?: boolean;
}

/** TimeInput edits a local time. Its value parses with new Date. */
export function TimeInput({ label = "Local time", name = "time", initialMs, optional }: TimeInputProps): VNode {
  const [initial] = useState(() =>
    optional && initialMs === undefined ? "" : dateTime(initialMs ?? Date.now() - 5 * 60_000).replace(" ", "T"),
  );
  return (
    <Field label={label}>
      {(link) => (
        <input {...link} type="datetime-local" name={name} step={1} defaultValue={initial} required={!optional} />
      )}
    </Field>
  );
}

export function OffsetInput({ initial }: { initial?: string }): VNode {
  return (
    <Field label="Offset">
      {(link) => (
        <input
          {...link}
          type="text"
          name="offset"
          inputMode="numeric"
          pattern="\s*\d+\s*"
          size={12}
          defaultValue={initial}
          required
        />
      )}
    </Field>
  );
}

export function Toolbar({
  topic,
  selection,
  onSubmit,
}: {
  topic: Topic;
  selection: Selection;
  onSubmit: () => void;
}): VNode {
  const [scope, setScope] = useState(selection.scope);
  const [from, setFrom] = useState(selection.from);
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const values = new Values(new FormData(event.currentTarget as HTMLFormElement, event.submitter));
    const live = values.checked("live");
    const time = (name: string): number | undefined =>
      live || values.text(name) === "" ? undefined : new Date(values.text(name)).getTime();
    const url = href(["topics", topic.name, "records"], {
      q: scope === "text" ? values.text("q") : values.raw("q"),
      in: scope === "text" ? undefined : scope,
      from: from === "end" || live ? undefined : from,
      partition: values.number("partition"),
      offset: live ? undefined : values.text("offset"),
      time: time("time"),
      until: time("until"),
      live: live ? 1 : undefined,
      ...selection.reading,
    });
    if (url !== location.pathname + location.search + location.hash) navigate(url);
    onSubmit();
  };
  return (
    <form class="toolbar" role="search" aria-label="Records" onSubmit={submit}>
      <div class="grow">
        <Field label="Search">
          {(link) => (
            <input {...link} type="search" name="q" placeholder={placeholders[scope]} defaultValue={selection.search} />
          )}
        </Field>
      </div>
      <Select label="Match" options={scopes} value={scope} onChange={setScope} />
      <Select label="Order" options={starts} value={from} onChange={setFrom} />
      {from === "offset" && <OffsetInput initial={selection.offset} />}
      {isTimed(from) && (
        <>
          <TimeInput label="Start time" initialMs={selection.sinceMs} optional={from === "before"} />
          <TimeInput label="End time" name="until" initialMs={selection.untilMs} optional={from === "time"} />
        </>
      )}
      <NumberInput
        key={from === "offset"}
        label="Partition"
        name="partition"
        placeholder="All"
        initial={selection.partition ?? (from === "offset" ? 0 : undefined)}
        min={0}
        required={from === "offset"}
      />
      <button type="submit" class={selection.live ? undefined : "primary"}>
        Show
      </button>
      <button type="submit" name="live" value="1" class={selection.live ? "primary" : undefined}>
        Live tail
      </button>
    </form>
  );
}

/** ReadingOptions applies a change immediately. It starts collapsed unless the URL has chosen an option. */
export function ReadingOptions({ reading }: { reading: Reading }): VNode {
  const [open, setOpen] = useState(Object.values(reading).some(Boolean));
  const set =
    (name: keyof Reading) =>
    (value: string): void =>
      navigate(withQuery({ [name]: parseReading(() => value)[name] }));
  return (
    <details class="reading" open={open} onToggle={(e) => setOpen(e.currentTarget.open)}>
      <summary class="muted small">Decoders and transactions</summary>
      <div class="toolbar">
        <Select
          label="Key decoder"
          options={formats}
          value={reading.key_format ?? "auto"}
          onChange={set("key_format")}
        />
        <Select
          label="Value decoder"
          options={formats}
          value={reading.value_format ?? "auto"}
          onChange={set("value_format")}
        />
        <Select
          label="Avro bytes"
          options={avroEncodings}
          value={reading.avro_bytes ?? "bare"}
          onChange={set("avro_bytes")}
        />
        <Select
          label="Transactions"
          options={isolations}
          value={reading.isolation ?? "read_committed"}
          onChange={set("isolation")}
        />
      </div>
    </details>
  );
}
