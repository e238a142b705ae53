import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { api, ApiError, toApiError } from "../../api/client";
import { useLatest } from "../../api/resource";
import type { Record as LogRecord, RecordsEvent, SearchDone, SearchProgress } from "../../api/schema";
import { readEvents } from "../../api/stream";
import { Empty } from "../../components/states";
import { Text } from "../../components/text";
import { bytes, count, plural, sentence } from "../../format";
import type { Source } from "./detail";
import { Export } from "./export";
import { MissingPartitions, RecordList, SkippedRecords } from "./list";
import { commonParams, filterParams, positionParams, type Selection } from "./selection";

const maxMatches = 200;

type Outcome = SearchDone["reason"] | "stopped" | ApiError;

/** inOrder sorts matches by time. The node orders them only within each partition. */
function inOrder(matches: LogRecord[], { from }: Selection): LogRecord[] {
  return matches.toSorted((a, b) => (a.timestamp_ms - b.timestamp_ms) * (from === "end" ? -1 : 1));
}

/** Search runs one search on the node. Closing its stream, with the button or by leaving the page, stops the scan. */
export function Search({ source, selection }: { source: Source; selection: Selection }): VNode {
  const [matches, setMatches] = useState<LogRecord[]>([]);
  const [progress, setProgress] = useState<SearchProgress>();
  const [outcome, setOutcome] = useState<Outcome>();
  const running = outcome === undefined;
  const query = {
    ...commonParams(selection),
    ...positionParams(selection),
    ...filterParams(selection),
    limit: maxMatches,
  };
  const params = useLatest({ path: { topic: source.topic }, query });

  useEffect(() => {
    if (!running) return undefined;
    const abort = new AbortController();
    const finish = (result: Outcome): void => setOutcome((first) => first ?? result);
    readEvents(
      (signal) => api.GET("/topics/{topic}/search", { params: params.current, parseAs: "stream", signal }),
      abort.signal,
      (name, data) => {
        if (name === "records") setMatches((old) => [...old, ...(data as RecordsEvent).records]);
        if (name === "progress" || name === "done") setProgress(data as SearchProgress);
        if (name === "done") finish((data as SearchDone).reason);
      },
    ).then(
      () => finish(new ApiError("UNREACHABLE", "the connection closed before the search had finished")),
      (cause: unknown) => finish(toApiError(cause)),
    );
    return () => abort.abort();
  }, [running, params]);

  const scanned = progress?.scanned_records ?? 0;
  const examined = progress?.examined_records ?? scanned;
  const found = plural(matches.length, "match", "matches");
  const summaries = { end: found, limit: `The first ${found}`, stopped: `Stopped after ${found}` };
  return (
    <div class="card">
      <div class="card-head">
        <span>
          <strong role="status">
            {typeof outcome === "string" ? summaries[outcome] : running ? "Searching…" : "Incomplete"}
          </strong>{" "}
          <span class="muted" hidden={!progress}>
            in{" "}
            {outcome === "end"
              ? plural(examined, "record")
              : `${count(examined)} of at most ${count(progress?.total_records)} records`}{" "}
            ({bytes(progress?.scanned_bytes ?? 0)})
          </span>
        </span>
        {!running && <Export {...source} records={inOrder(matches, selection)} />}
        {running && (
          <div class="actions">
            <progress aria-label="Search progress" value={scanned} max={Math.max(progress?.total_records ?? 1, 1)} />
            <button onClick={() => setOutcome("stopped")}>Stop</button>
          </div>
        )}
      </div>
      {outcome instanceof ApiError && (
        <p class="notice bad" role="alert">
          <Text>{sentence(outcome.message)}</Text>
        </p>
      )}
      <SkippedRecords count={progress?.skipped} />
      <MissingPartitions partitions={progress?.unavailable_partitions} />
      {matches.length > 0 && <RecordList source={source} records={inOrder(matches, selection)} />}
      {matches.length === 0 && outcome === "end" && (
        <Empty title="No record matches">
          {selection.scope === "field" && (
            <p>The path starts at the top of the value. Names and values are case-sensitive.</p>
          )}
          {["key", "header"].includes(selection.scope) && (
            <p>Keys and headers must match exactly. Choose “Anywhere” to match a part.</p>
          )}
        </Empty>
      )}
    </div>
  );
}
