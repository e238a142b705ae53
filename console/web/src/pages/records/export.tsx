import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { api, ApiError, request, toApiError } from "../../api/client";
import type { Record as LogRecord } from "../../api/schema";
import { Text } from "../../components/text";
import { bytes, count, numbered, plural, sentence } from "../../format";
import { runSearch } from "./search-request";
import { readingParams, type Reading, type Selection } from "./selection";

export function download(parts: BlobPart[], fileName: string): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  link.download = fileName;
  link.click();
  URL.revokeObjectURL(link.href);
}

const lineOf = (record: LogRecord): string => `${JSON.stringify(record)}\n`;

interface ButtonProps {
  label: string;
  topic: string;
  disabled?: boolean;
  /** Hides the button unless its export is running or has failed. Unmounting it would cancel the export. */
  hidden?: boolean;
  /** Returns the content of the file, and may report how many records it has so far. */
  collect: (signal: AbortSignal, onProgress: (records: number) => void) => Promise<BlobPart[]>;
}

/** ExportButton saves a whole file or none, because nothing in a partial file would show that it is partial. */
function ExportButton({ label, topic, disabled, hidden, collect }: ButtonProps): VNode | null {
  const [abort, setAbort] = useState<AbortController>();
  const [records, setRecords] = useState(0);
  const [error, setError] = useState("");
  useEffect(() => () => abort?.abort(), [abort]);
  const start = (): void => {
    const run = new AbortController();
    setAbort(run);
    setRecords(0);
    setError("");
    collect(run.signal, setRecords)
      .then((parts) => download(parts, `${topic}.jsonl`))
      .catch((cause: unknown) => setError(run.signal.aborted ? "" : toApiError(cause).message))
      .finally(() => setAbort(undefined));
  };
  if (hidden && !abort && !error) return null;
  return (
    <>
      {error && (
        <span class="notable" role="alert">
          Nothing was exported. <Text>{sentence(error)}</Text>
        </span>
      )}
      <button class="quiet" disabled={disabled} onClick={abort ? () => abort.abort() : start}>
        {abort ? `Cancel the export (${count(records)})` : label}
      </button>
    </>
  );
}

interface ExportProps {
  topic: string;
  records: LogRecord[];
  reading: Reading;
  /** The selection has more records than these. */
  partial?: boolean;
  hidden?: boolean;
}

/** Export saves records as JSON Lines in the form of the API. It reads the truncated ones again, in full. */
export function Export({ topic, records, reading, partial, hidden }: ExportProps): VNode {
  const collect: ButtonProps["collect"] = async (abort, onProgress) => {
    const lines: string[] = [];
    for (const shown of records) {
      const params = {
        path: { topic, partition: shown.partition, offset: shown.offset },
        query: readingParams(reading),
      };
      const record = shown.truncated
        ? await request(
            (signal) => api.GET("/topics/{topic}/partitions/{partition}/records/{offset}", { params, signal }),
            abort,
          )
        : shown;
      onProgress(lines.push(lineOf(record)));
    }
    return lines;
  };
  const label = partial ? `Export the ${count(records.length)} shown` : "Export JSON Lines";
  return <ExportButton label={label} topic={topic} disabled={records.length === 0} hidden={hidden} collect={collect} />;
}

/** The browser holds the whole file before it saves it. */
const maxExportBytes = 256 << 20;
const recordsPerRequest = 1000;

interface ExportAllProps {
  label: string;
  topic: string;
  selection: Selection;
  hidden: boolean;
}

/** ExportAll is like Export, but saves every record of a selection. */
export function ExportAll({ label, topic, selection, hidden }: ExportAllProps): VNode {
  const collect: ButtonProps["collect"] = async (signal, onProgress) => {
    const parts: Blob[] = [];
    let [records, size] = [0, 0];
    let cursor: string | undefined;
    do {
      const done = await runSearch(
        { topic, selection, cursor, limit: recordsPerRequest, whole: true },
        signal,
        (event) => {
          const part = new Blob(event.records.map(lineOf));
          parts.push(part);
          size += part.size;
          records += event.records.length;
          if (size > maxExportBytes) {
            throw new ApiError(
              "REQUEST_TOO_LARGE",
              `the records exceed ${bytes(maxExportBytes)}; use streamhouse consume`,
            );
          }
          onProgress(records);
        },
      );
      if (done.skipped)
        throw new ApiError("CORRUPT_DATA", `${plural(done.skipped, "record was", "records were")} deleted or lost`);
      if (done.unavailable_partitions) {
        throw new ApiError("NO_LEADER", `there is no leader for ${numbered("partition", done.unavailable_partitions)}`);
      }
      cursor = done.next_cursor;
    } while (cursor);
    return parts;
  };
  return <ExportButton label={label} topic={topic} hidden={hidden} collect={collect} />;
}
