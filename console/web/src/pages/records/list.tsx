import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { DecodedField, Record as LogRecord } from "../../api/schema";
import { bytesOf, hex, isBinary, isNull, keyOf, valueOf, type Field } from "../../bytes";
import { Text } from "../../components/text";
import { dateTime, numbered, plural } from "../../format";
import { readable } from "../../json";
import { RecordDetail, type Source } from "./detail";
import { recordHref, type Selection } from "./selection";

const previewChars = 240;
const previewBytes = 32;

export function Preview({ field, decoded }: { field: Field; decoded?: DecodedField }): VNode {
  if (decoded?.json) return <Text>{readable(decoded.json).slice(0, previewChars)}</Text>;
  if (isNull(field)) return <i class="muted">null</i>;
  if (isBinary(field)) return <span class="hex">{hex(bytesOf(field).subarray(0, previewBytes))}</span>;
  if (!field.text) return <i class="muted">empty</i>;
  return <Text>{(/^\s*[{["]/.test(field.text) ? readable(field.text) : field.text).slice(0, previewChars)}</Text>;
}

/** MissingPartitions says that a page or a search may lack records. */
export function MissingPartitions({ partitions = [] }: { partitions?: number[] }): VNode | null {
  if (partitions.length === 0) return null;
  const named = numbered("partition", partitions);
  return <p class="notice warning">The newest records may be missing, because there is no leader for {named}.</p>;
}

/** EndedEarly says that a page or a search may lack the records that arrived long after their time. */
export function EndedEarly({ partitions = [] }: { partitions?: number[] }): VNode | null {
  if (partitions.length === 0) return null;
  return (
    <p class="notice neutral">
      What {numbered("partition", partitions)} received more than an hour after the end time was not read. Remove the
      end time to find records that arrived that late.
    </p>
  );
}

/** TimeRange shows how the console has understood the times, including their zone. */
export function TimeRange({ sinceMs, untilMs }: Pick<Selection, "sinceMs" | "untilMs">): VNode {
  const show = (ms: number): string => {
    if (Number.isNaN(new Date(ms).getTime())) return dateTime(ms);
    const parts = new Intl.DateTimeFormat("en", { timeZoneName: "longOffset" }).formatToParts(ms);
    const zone = parts.find((part) => part.type === "timeZoneName")?.value ?? "";
    return `${dateTime(ms, ms % 1000 === 0 ? "s" : "ms")} ${zone.replace("GMT", "UTC")}`;
  };
  const ends = [];
  if (sinceMs !== undefined) ends.push(`at or after ${show(sinceMs)}`);
  if (untilMs !== undefined) ends.push(`before ${show(untilMs)}`);
  return <p class="notice neutral">This view has only records dated {ends.join(" and ")}.</p>;
}

export function SkippedRecords({ count = 0 }: { count?: number }): VNode | null {
  if (count === 0) return null;
  return (
    <p class="notice warning">{plural(count, "record was", "records were")} deleted or lost, and could not be read.</p>
  );
}

export function UncommittedNotice({ reading }: Pick<Source, "reading">): VNode | null {
  if (!reading.isolation) return null;
  return <p class="notice neutral">This view includes the records of open and aborted transactions.</p>;
}

interface Props {
  source: Source;
  records: LogRecord[];
  /** Called when the viewer expands a record. */
  onExpand?: () => void;
}

export function RecordList({ source, records, onExpand }: Props): VNode {
  return (
    <table class="records" aria-label="Records">
      <thead>
        <tr>
          <th scope="col" class="record-toggle">
            <span class="for-readers">Details</span>
          </th>
          <th scope="col" class="record-time secondary">
            Time
          </th>
          <th scope="col" class="record-position secondary">
            Partition / offset
          </th>
          <th scope="col" class="record-key">
            Key
          </th>
          <th scope="col">Value</th>
        </tr>
      </thead>
      <tbody>
        {records.map((record) => (
          <Row key={`${record.partition}/${record.offset}`} source={source} record={record} onExpand={onExpand} />
        ))}
      </tbody>
    </table>
  );
}

function Row({ source, record, onExpand }: { source: Source; record: LogRecord; onExpand?: () => void }): VNode {
  const [open, setOpen] = useState(false);
  // The whole row is a target for the pointer. Its button serves the keyboard, and its click bubbles up to here.
  const toggle = (event: MouseEvent): void => {
    if ((event.target as Element).closest("a") || (event.detail > 0 && getSelection()?.type === "Range")) return;
    setOpen(!open);
    if (!open) onExpand?.();
  };
  return (
    <>
      <tr class="record" onClick={toggle}>
        <td>
          <button
            class="chevron"
            aria-expanded={open}
            aria-label={`Details of partition ${record.partition}, offset ${record.offset}`}
          />
        </td>
        <td class="secondary muted">{dateTime(record.timestamp_ms, "ms")}</td>
        <td class="secondary">
          <a href={recordHref(source.topic, record, source.reading)}>
            {record.partition} / {record.offset}
          </a>
        </td>
        <td class="data">
          <Preview field={keyOf(record)} decoded={record.key_decoded} />
        </td>
        <td class="data">
          <Preview field={valueOf(record)} decoded={record.value_decoded} />
        </td>
      </tr>
      {open && (
        <tr class="record-open">
          <td colSpan={matchMedia("(width < 720px)").matches ? 3 : 5}>
            <RecordDetail {...source} record={record} />
          </td>
        </tr>
      )}
    </>
  );
}
