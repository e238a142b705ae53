import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request, toApiError } from "../../api/client";
import type { Record as LogRecord } from "../../api/schema";
import { Text } from "../../components/text";
import { sentence } from "../../format";
import { readingParams, type Reading } from "./selection";

export function download(parts: BlobPart[], fileName: string): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  link.download = fileName;
  link.click();
  URL.revokeObjectURL(link.href);
}

/** Export saves records as JSON Lines in the form of the API. It reads the truncated ones again, in full. */
export function Export({ topic, records, reading }: { topic: string; records: LogRecord[]; reading: Reading }): VNode {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const save = async (): Promise<void> => {
    const lines: string[] = [];
    for (const shown of records) {
      const params = {
        path: { topic, partition: shown.partition, offset: shown.offset },
        query: readingParams(reading),
      };
      const record = shown.truncated
        ? await request((signal) =>
            api.GET("/topics/{topic}/partitions/{partition}/records/{offset}", { params, signal }),
          )
        : shown;
      lines.push(`${JSON.stringify(record)}\n`);
    }
    download(lines, `${topic}.jsonl`);
  };
  const start = (): void => {
    setBusy(true);
    setError("");
    save()
      .catch((cause: unknown) => setError(toApiError(cause).message))
      .finally(() => setBusy(false));
  };
  return (
    <>
      {error && (
        <span class="notable" role="alert">
          Nothing was exported. <Text>{sentence(error)}</Text>
        </span>
      )}
      <button class="quiet" disabled={busy || records.length === 0} onClick={start}>
        Export JSON Lines
      </button>
    </>
  );
}
