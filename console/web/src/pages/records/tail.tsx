import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { api, toApiError, type ApiError } from "../../api/client";
import { useLatest } from "../../api/resource";
import type { Record as LogRecord, RecordsEvent } from "../../api/schema";
import { readEvents } from "../../api/stream";
import { Empty, Failure } from "../../components/states";
import { Badge, Text } from "../../components/text";
import { clock, count, plural, sentence } from "../../format";
import type { Source } from "./detail";
import { Export } from "./export";
import { RecordList } from "./list";
import { commonParams, filterParams, type Selection } from "./selection";

/** Nobody can read faster than this, so the node skips the other records and sends only their number. */
const maxPerSecond = 50;
const keptRecords = 100;
const reconnectMs = 2000;
/** Retrying does not fix these errors, and each denied attempt is written to the audit log. */
const finalReasons = /_NOT_FOUND$|^PERMISSION_DENIED$|^INVALID_FIELD$/;

/** Tail shows records as they are written, newest first. It holds no connection while it is paused or hidden. */
export function Tail({ source, selection }: { source: Source; selection: Selection }): VNode {
  const [seen, setSeen] = useState({ records: [] as LogRecord[], total: 0, skipped: 0 });
  const [paused, setPaused] = useState(false);
  const [connected, setConnected] = useState(false);
  const [error, setError] = useState("");
  const [failure, setFailure] = useState<ApiError>();
  // A new connection starts at the end of the topic, so the viewer is told which time was not covered.
  const [gap, setGap] = useState("");
  const disconnectedMs = useRef(0);
  const hidden = useHidden();
  const query = { ...commonParams(selection), ...filterParams(selection), max_per_second: maxPerSecond };
  const params = useLatest({ path: { topic: source.topic }, query });

  useEffect(() => {
    if (paused || hidden || failure) return undefined;
    const abort = new AbortController();
    let timer: number | undefined;
    let open = false;
    const onEvent = (name: string, data: unknown): void => {
      if (!open && disconnectedMs.current > 0) setGap(`${clock(disconnectedMs.current)} and ${clock(Date.now())}`);
      open = true;
      setConnected(true);
      setError("");
      if (name !== "records") return;
      const { records, skipped = 0 } = data as RecordsEvent;
      setSeen((old) => ({
        records: [...records.toReversed().sort((a, b) => b.timestamp_ms - a.timestamp_ms), ...old.records].slice(
          0,
          keptRecords,
        ),
        total: old.total + records.length + skipped,
        skipped: old.skipped + skipped,
      }));
    };
    const disconnected = (): void => {
      if (open) disconnectedMs.current = Date.now();
      open = false;
      setConnected(false);
    };
    const retry = (message: string): void => {
      if (abort.signal.aborted) return;
      disconnected();
      setError(message);
      timer = window.setTimeout(connect, reconnectMs);
    };
    const connect = (): void => {
      readEvents(
        (signal) => api.GET("/topics/{topic}/tail", { params: params.current, parseAs: "stream", signal }),
        abort.signal,
        onEvent,
      ).then(
        () => retry("the node closed the connection"),
        (cause: unknown) => {
          const failed = toApiError(cause);
          if (finalReasons.test(failed.reason)) setFailure(failed);
          else retry(failed.message);
        },
      );
    };
    connect();
    return () => {
      abort.abort();
      disconnected();
      clearTimeout(timer);
    };
  }, [paused, hidden, failure, params]);

  if (failure) return <Failure error={failure} onRetry={() => setFailure(undefined)} />;
  return (
    <div class="card">
      <div class="card-head">
        <span>
          <span role="status">
            {paused ? (
              <Badge tone="neutral">Paused</Badge>
            ) : connected ? (
              <Badge tone="good">Live</Badge>
            ) : (
              <Badge tone="warning">Connecting</Badge>
            )}
          </span>{" "}
          <span class="muted">
            {plural(seen.total, "new record")}
            {seen.skipped > 0 && `, of which ${count(seen.skipped)} are not shown`}
            {paused && ". Records that are written during the pause will not appear."}
          </span>
        </span>
        <div class="actions">
          <Export {...source} records={seen.records} />
          <button onClick={() => setPaused(!paused)}>{paused ? "Resume" : "Pause"}</button>
        </div>
      </div>
      {error && !paused && (
        <p class="notice warning" role="alert">
          <Text>{sentence(error)}</Text> Retrying. Records that are written until then will not appear.
        </p>
      )}
      {gap && (
        <p class="notice neutral">The tail was not running between {gap}, and lacks the records from that time.</p>
      )}
      {seen.records.length > 0 ? (
        <RecordList source={source} records={seen.records} onExpand={() => setPaused(true)} />
      ) : (
        <Empty title={selection.search ? "Waiting for matching records" : "Waiting for new records"} />
      )}
    </div>
  );
}

function useHidden(): boolean {
  const [hidden, setHidden] = useState(document.hidden);
  useEffect(() => {
    const update = (): void => setHidden(document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  return hidden;
}
