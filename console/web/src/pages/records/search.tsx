import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, toApiError } from "../../api/client";
import { useLatest } from "../../api/resource";
import type { Record as LogRecord, SearchDone, SearchProgress } from "../../api/schema";
import { Empty } from "../../components/states";
import { Text } from "../../components/text";
import { bytes, count, plural, sentence } from "../../format";
import type { Source } from "./detail";
import { Export, ExportAll } from "./export";
import { EndedEarly, MissingPartitions, RecordList, SkippedRecords } from "./list";
import { runSearch } from "./search-request";
import { isBackward, type Selection } from "./selection";

const matchesPerRequest = 200;

type Outcome = SearchDone["reason"] | "stopped" | ApiError;

/** Found is what all requests of a search have found. */
interface Found {
  matches: LogRecord[];
  cursor?: string;
  /** The progress of the latest request. */
  progress?: SearchProgress;
  examined: number;
  skipped: number;
  scannedBytes: number;
  /** The number of offsets that the search covers. */
  total?: number;
}

function summarize(outcome: Outcome | undefined, matches: number, hasGaps: boolean, backward: boolean): string {
  const found = plural(matches, "match", "matches");
  if (outcome === undefined) return "Searching…";
  if (outcome instanceof ApiError || hasGaps) return `Incomplete: ${found}`;
  return { end: found, limit: `The ${backward ? "newest" : "first"} ${found}`, stopped: `Stopped after ${found}` }[
    outcome
  ];
}

/**
 * Search runs a search on the node, and lists the matches in the node's order. Closing its stream, with the button or
 * by leaving the page, stops the scan. Whatever has ended a request, the next one resumes after its last event.
 */
export function Search({ source, selection }: { source: Source; selection: Selection }): VNode {
  const [found, setFound] = useState<Found>({ matches: [], examined: 0, skipped: 0, scannedBytes: 0 });
  const [outcome, setOutcome] = useState<Outcome>();
  const running = outcome === undefined;
  const latest = useLatest({ topic: source.topic, selection, found });

  useEffect(() => {
    if (!running) return undefined;
    const abort = new AbortController();
    const { topic, selection, found: before } = latest.current;
    const limit = matchesPerRequest - (before.matches.length % matchesPerRequest);
    runSearch({ topic, selection, limit, cursor: before.cursor }, abort.signal, ({ records, progress, cursor }) => {
      if (abort.signal.aborted) return;
      setFound((old) => ({
        matches: records.length > 0 ? [...old.matches, ...records] : old.matches,
        cursor,
        progress,
        examined: before.examined + progress.examined_records,
        skipped: before.skipped + (progress.skipped ?? 0),
        scannedBytes: before.scannedBytes + progress.scanned_bytes,
        total: before.examined + progress.total_records,
      }));
    })
      .then(({ reason }) => reason, toApiError)
      .then((result) => {
        if (!abort.signal.aborted) setOutcome(result);
      }, console.error);
    return () => abort.abort();
  }, [running, latest]);

  const { matches, progress, examined, skipped } = found;
  const hasGaps = skipped > 0 || progress?.unavailable_partitions !== undefined;
  const endedEarly = progress?.ended_early_partitions !== undefined;
  const complete = outcome === "end" && !hasGaps;
  return (
    <div class="card">
      <div class="card-head">
        <span>
          <strong role="status">{summarize(outcome, matches.length, hasGaps, isBackward(selection))}</strong>{" "}
          <span class="muted" hidden={!progress}>
            {outcome === "end" && `in ${plural(examined, "record")}`}
            {outcome === "limit" && `in at most ${plural(found.total ?? 0, "record")}`}
            {outcome !== "end" &&
              outcome !== "limit" &&
              `in ${count(examined)} of at most ${count(found.total)} records`}{" "}
            ({bytes(found.scannedBytes)} read)
          </span>
        </span>
        <div class="actions">
          <Export {...source} records={matches} partial={!complete || endedEarly} hidden={running} />
          <ExportAll
            label="Export all matches"
            topic={source.topic}
            selection={selection}
            hidden={running || (outcome === "end" && !endedEarly)}
          />
          {running && (
            <>
              <progress
                aria-label="Search progress"
                value={progress?.scanned_records ?? 0}
                max={Math.max(progress?.total_records ?? 1, 1)}
              />
              <button onClick={() => setOutcome("stopped")}>Stop</button>
            </>
          )}
        </div>
      </div>
      {outcome instanceof ApiError && (
        <p class="notice bad" role="alert">
          <Text>{sentence(outcome.message)}</Text>
        </p>
      )}
      <SkippedRecords count={skipped} />
      <MissingPartitions partitions={progress?.unavailable_partitions} />
      <EndedEarly partitions={progress?.ended_early_partitions} />
      {matches.length > 0 && <RecordList source={source} records={matches} />}
      {matches.length === 0 && complete && (
        <Empty title="No record matches">
          {selection.scope === "field" && (
            <p>The path starts at the top of the value. Names and values are case-sensitive.</p>
          )}
          {["key", "header"].includes(selection.scope) && (
            <p>Keys and headers must match exactly. Choose “Anywhere” to match a part.</p>
          )}
        </Empty>
      )}
      {outcome !== "end" && (!running || matches.length > 0) && (
        <div class="card-foot">
          {!running && outcome !== "limit" && <span class="muted">The search has not finished.</span>}
          <button disabled={running} onClick={() => setOutcome(undefined)}>
            {running || outcome === "limit" ? "More" : "Continue"}
          </button>
        </div>
      )}
    </div>
  );
}
