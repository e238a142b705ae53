import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { DecodedField, Record as LogRecord } from "../../api/schema";
import { bytesOf, hex, hexDump, isBinary, isNull, keyOf, valueOf, type Field } from "../../bytes";
import { CopyButton, Text } from "../../components/text";
import { bytes, dateTime, sentence, visible } from "../../format";
import { formatJSON, readable } from "../../json";
import { languages, SubjectLink } from "../schemas/names";
import { download } from "./export";
import { recordHref, type Reading } from "./selection";
import { WriteRecord } from "./write";

/** A page with more than this many bytes of one field, or this many headers, would make the browser unresponsive. */
const shownBytes = 128 << 10;
const shownHeaders = 200;
const shownHeaderLength = 1024;

/** Source is the topic that records were read from, and how. */
export interface Source {
  topic: string;
  reading: Reading;
  writable: boolean;
}

export function RecordDetail({ topic, reading, writable, record }: Source & { record: LogRecord }): VNode {
  const link = recordHref(topic, record, reading);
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
        {writable && complete && <WriteRecord topic={topic} original={record} reading={reading} />}
      </div>
      {!complete && (
        <p class="notice">
          This is the start of a large record. <a href={link}>Open the whole record</a>
          {writable && " to write it again"}.
        </p>
      )}
      <FieldView
        label="Key"
        field={keyOf(record)}
        decoded={record.key_decoded}
        fileName={complete ? `${name}.key` : undefined}
      />
      <FieldView
        label="Value"
        field={valueOf(record)}
        decoded={record.value_decoded}
        fileName={complete ? `${name}.value` : undefined}
      />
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

/** SchemaNote names the schema of a key or a value, and says why it was not decoded. */
function SchemaNote({ decoded }: { decoded: DecodedField }): VNode {
  const { type, schema_id: id, subject, version, error } = decoded;
  return (
    <p class="record-schema muted small">
      {type && (
        <>
          {languages[type]}, schema ID {id}
          {subject && (
            <>
              {" · "}
              <SubjectLink subject={subject} version={version} />
            </>
          )}
          {error && " · "}
        </>
      )}
      {error && (
        <>
          <span class={type && "notable"}>Not decoded.</span> <Text>{sentence(error)}</Text>
        </>
      )}
    </p>
  );
}

interface FieldProps {
  label: string;
  field: Field;
  decoded?: DecodedField;
  /** It is absent if the field may be truncated, so it cannot be saved. */
  fileName?: string;
}

/** FieldView shows a key or a value. */
function FieldView({ label, field, decoded, fileName }: FieldProps): VNode {
  const { text, base64 } = field;
  const decodedText = decoded?.json;
  const raw = useMemo(() => bytesOf({ text, base64 }), [text, base64]);
  const decodedData = useMemo(() => bytesOf({ text: decodedText }), [decodedText]);
  const jsonText = decodedText ?? text;
  const json = useMemo(
    () => (jsonText !== undefined && jsonText.length <= shownBytes ? formatJSON(jsonText) : undefined),
    [jsonText],
  );
  const views = [...(decodedText ? ["Decoded"] : json ? ["JSON"] : []), ...(text === undefined ? [] : ["Text"]), "Hex"];
  const [view, setView] = useState(isBinary(field) && !decodedText ? "Hex" : views[0]);
  if (raw.length === 0 && !decoded) {
    return (
      <p>
        <strong>{label}</strong> <i class="muted">{isNull(field) ? "null" : "empty"}</i>
      </p>
    );
  }
  const data = view === "Decoded" ? decodedData : raw;
  const copied = view === "Decoded" ? decodedText : text;
  const tokens = view === "Decoded" || view === "JSON" ? json : undefined;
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
        {fileName && copied !== undefined && <CopyButton text={copied} />}
        {fileName && (
          <button class="quiet" onClick={() => download([data], view === "Decoded" ? `${fileName}.json` : fileName)}>
            Download
          </button>
        )}
      </div>
      {decoded && (decoded.type ?? decoded.error) && <SchemaNote decoded={decoded} />}
      <pre class={view === "Hex" ? "dump" : ""} tabIndex={0}>
        {view === "Hex"
          ? hexDump(data.subarray(0, shownBytes))
          : (tokens?.map((token, i) => (
              <span key={i} class={`json-${token.kind}`}>
                {visible(readable(token.text))}
              </span>
            )) ?? visible(new TextDecoder("utf-8", { ignoreBOM: true }).decode(data.subarray(0, shownBytes))))}
      </pre>
      {data.length > shownBytes && !tokens && (
        <p class="muted small">
          The first {bytes(shownBytes)} of {bytes(data.length)} are shown. Download it to see the rest.
        </p>
      )}
    </div>
  );
}
