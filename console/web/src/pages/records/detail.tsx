import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { Record as LogRecord } from "../../api/schema";
import { bytesOf, hex, hexDump, isBinary, isNull, type Field } from "../../bytes";
import { CopyButton, Text } from "../../components/text";
import { bytes, dateTime, visible } from "../../format";
import { formatJSON } from "../../json";
import { href } from "../../router";

export const keyOf = (r: LogRecord): Field => ({ text: r.key, base64: r.key_base64 });

export const valueOf = (r: { value?: string; value_base64?: string }): Field => ({
  text: r.value,
  base64: r.value_base64,
});

export const recordHref = (topic: string, r: { partition: number; offset: string }): string =>
  href(["topics", topic, "records", r.partition, r.offset]);

/** A page with more than this many bytes of one field, or this many headers, would make the browser unresponsive. */
const shownBytes = 128 << 10;
const shownHeaders = 200;
const shownHeaderLength = 1024;

export function RecordDetail({ topic, record }: { topic: string; record: LogRecord }): VNode {
  const link = recordHref(topic, record);
  const name = `${topic}-${record.partition}-${record.offset}`;
  const complete = !record.truncated;
  return (
    <div class="record-detail">
      <div class="detail-head">
        <p class="muted">
          <a href={link}>
            Partition {record.partition}, offset {record.offset}
          </a>{" "}
          · {dateTime(record.timestamp_ms, "ms")} · {bytes(record.size_bytes)}
        </p>
        <CopyButton text={location.origin + link} label="Copy link" />
      </div>
      {!complete && (
        <p class="notice">
          This is the start of a large record. <a href={link}>Open the whole record</a>.
        </p>
      )}
      <FieldView label="Key" field={keyOf(record)} fileName={complete ? `${name}.key` : undefined} />
      <FieldView label="Value" field={valueOf(record)} fileName={complete ? `${name}.value` : undefined} />
      {record.headers.length > 0 && (
        <div>
          <strong>Headers</strong>
          <dl class="headers data" tabIndex={0} aria-label="Headers">
            {record.headers.slice(0, shownHeaders).map((header, i) => (
              <div key={i}>
                <dt>
                  <Inline field={{ text: header.key }} />
                </dt>
                <dd>
                  <Inline field={valueOf(header)} />
                </dd>
              </div>
            ))}
          </dl>
          {record.headers.length > shownHeaders && (
            <p class="muted small">Only the first {shownHeaders} headers are shown.</p>
          )}
        </div>
      )}
    </div>
  );
}

function Inline({ field }: { field: Field }): VNode {
  if (isNull(field)) return <i class="muted">null</i>;
  const content = isBinary(field) ? bytesOf(field) : (field.text ?? "");
  const start = content.slice(0, shownHeaderLength);
  return (
    <>
      {typeof start === "string" ? <Text>{start}</Text> : <span class="hex">{hex(start)}</span>}
      {content.length > start.length && <i class="muted"> (truncated)</i>}
    </>
  );
}

function download(data: Uint8Array<ArrayBuffer>, fileName: string): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([data], { type: "application/octet-stream" }));
  link.download = fileName;
  link.click();
  URL.revokeObjectURL(link.href);
}

/** FieldView shows a key or a value. fileName is absent if the field may be truncated, so it cannot be saved. */
function FieldView({ label, field, fileName }: { label: string; field: Field; fileName?: string }): VNode {
  const { text, base64 } = field;
  const data = useMemo(() => bytesOf({ text, base64 }), [text, base64]);
  const json = useMemo(
    () => (text !== undefined && data.length <= shownBytes ? formatJSON(text) : undefined),
    [text, data],
  );
  const views = [...(json ? ["JSON"] : []), ...(text === undefined ? [] : ["Text"]), "Hex"];
  const [view, setView] = useState(isBinary(field) ? "Hex" : views[0]);
  if (data.length === 0) {
    return (
      <p>
        <strong>{label}</strong> <i class="muted">{isNull(field) ? "null" : "empty"}</i>
      </p>
    );
  }
  return (
    <div role="group" aria-label={label}>
      <div class="detail-head">
        <strong>{label}</strong>
        {views.length > 1 && (
          <div class="segmented">
            {views.map((v) => (
              <button key={v} aria-pressed={v === view} onClick={() => setView(v)}>
                {v}
              </button>
            ))}
          </div>
        )}
        {fileName && text !== undefined && <CopyButton text={text} />}
        {fileName && (
          <button class="quiet" onClick={() => download(data, fileName)}>
            Download
          </button>
        )}
      </div>
      <pre class={view === "Hex" ? "dump" : ""} tabIndex={0}>
        {view === "Hex" && hexDump(data.subarray(0, shownBytes))}
        {view === "Text" && visible(new TextDecoder("utf-8", { ignoreBOM: true }).decode(data.subarray(0, shownBytes)))}
        {view === "JSON" &&
          json?.map((token, i) => (
            <span key={i} class={`json-${token.kind}`}>
              {visible(token.text)}
            </span>
          ))}
      </pre>
      {data.length > shownBytes && (
        <p class="muted small">
          The first {bytes(shownBytes)} of {bytes(data.length)} are shown. Download it to see the rest.
        </p>
      )}
    </div>
  );
}
