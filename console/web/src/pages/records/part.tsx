// The controls for the key or the value of a new record.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { DecodedField } from "../../api/schema";
import { base64Of, isNull, type Field } from "../../bytes";
import { Input, NumberInput, rejectInvisible, Select, TextArea, type Values } from "../../components/form";
import { invisibleIn } from "../../format";

export type Part = "key" | "value";

/** Original is the key or the value of a record that is written again. */
export interface Original {
  field: Field;
  decoded?: DecodedField;
}

const encodings = { text: "Text", schema: "JSON with a schema", base64: "Base64", null: "Null" };

interface Draft {
  encoding: keyof typeof encodings;
  text: string;
  subject?: string;
  version?: number;
  message?: string;
}

/** draftOf returns what the form starts with. A text area would alter carriage returns, and hide control characters. */
function draftOf(part: Part, original?: Original): Draft {
  if (!original) return { encoding: "text", text: "" };
  const { field, decoded } = original;
  if (isNull(field)) return { encoding: "null", text: "" };
  if (decoded?.json && decoded.subject) {
    return { encoding: "schema", text: decoded.json, subject: decoded.subject, version: decoded.version };
  }
  const { text } = field;
  if (text !== undefined && !(part === "key" ? invisibleIn(text) : /(?![\t\n])\p{Cc}/u.test(text)))
    return { encoding: "text", text };
  return { encoding: "base64", text: base64Of(field) };
}

/** readPart returns what to send. An unchanged part keeps its bytes, which encoding it again would not guarantee. */
export function readPart(values: Values, part: Part, original?: Original): Field & Omit<Draft, "encoding" | "text"> {
  const draft: Draft = {
    encoding: values.raw(`${part}-encoding`) as Draft["encoding"],
    text: values.raw(part),
    subject: values.text(`${part}-subject`) || undefined,
    version: values.number(`${part}-version`),
    message: values.text(`${part}-message`) || undefined,
  };
  if (original && JSON.stringify(draft) === JSON.stringify(draftOf(part, original))) return original.field;
  if (draft.encoding === "null" || (part === "key" && draft.text === "")) return {};
  if (part === "key" && draft.encoding === "text") {
    rejectInvisible("the key", draft.text, "remove it, or use the encoding Base64 if it belongs to the key");
  }
  return draft.encoding === "base64" ? { base64: draft.text.replace(/\s/g, "") } : draft;
}

export function PartInput({ part, topic, original }: { part: Part; topic: string; original?: Original }): VNode {
  const [first] = useState(() => draftOf(part, original));
  const [encoding, setEncoding] = useState(first.encoding);
  const isKey = part === "key";
  const label = isKey ? "Key" : "Value";
  return (
    <>
      <Select
        label={`${label} encoding`}
        name={`${part}-encoding`}
        options={isKey ? encodings : { ...encodings, null: "Null (tombstone)" }}
        hint={
          !isKey && encoding === "null" ? "In a compacted topic, this deletes the key from its partition." : undefined
        }
        value={encoding}
        onChange={setEncoding}
      />
      {encoding === "schema" && (
        <div class="field-row">
          <Input
            label={`${label} subject`}
            name={`${part}-subject`}
            initial={first.subject ?? `${topic}-${part}`}
            required
          />
          <NumberInput label="Version" name={`${part}-version`} initial={first.version} placeholder="Latest" min={1} />
          <Input label="Protobuf message" name={`${part}-message`} placeholder="First" />
        </div>
      )}
      {encoding !== "null" && (
        <TextArea
          label={label}
          name={part}
          initial={first.text}
          rows={isKey ? (encoding === "schema" ? 3 : 1) : 5}
          placeholder={isKey && original?.field.text !== "" ? "No key" : undefined}
        />
      )}
    </>
  );
}
