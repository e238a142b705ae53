import type { VNode } from "preact";
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import { api, toApiError, type ApiError } from "../../api/client";
import { Outage, useLatest } from "../../api/resource";
import type { RecordsEvent } from "../../api/schema";
import { readEvents } from "../../api/stream";
import { Empty, Failure } from "../../components/states";
import { Badge, Text } from "../../components/text";
import { clock, count, plural, sentence } from "../../format";
import { withQuery } from "../../router";
import type { Source } from "./detail";
import { Export } from "./export";
import { RecordList, SkippedRecords } from "./list";
import { commonParams, filterParams, type Selection } from "./selection";
import { advance, keptRecords, noProgress, type TailProgress } from "./tail-progress";

/** The node skips only a burst that would not fit into the list anyway, and says where its records are. */
const maxPerSecond = keptRecords;
const linkedPartitions = 12;
const reconnectMs = 2000;
/** Retrying does not fix these errors, and each denied attempt is written to the audit log. */
const finalReasons = /_NOT_FOUND$|^PERMISSION_DENIED$|^INVALID_FIELD$/;

/** Tail shows records as they are written, newest first. It holds no connection while it is paused or hidden. */
export function Tail({ source, selection }: { source: Source; selection: Selection }): VNode {
  const [seen, setSeen] = useState(noProgress);
  const [paused, setPaused] = useState(false);
  const [connected, setConnected] = useState(false);
  const [error, setError] = useState("");
  const [failure, setFailure] = useState<ApiError>();
  // A new connection starts at the end of the topic, so the viewer is told which time was not covered.
  const [gaps, setGaps] = useState<{ fromMs: number; toMs: number; count: number }>();
  const disconnectedMs = useRef(0);
  const hidden = useHidden();
  // A frozen node keeps the connection open.
  const outage = useContext(Outage);
  const query = { ...commonParams(selection), ...filterParams(selection), max_per_second: maxPerSecond };
  const params = useLatest({ path: { topic: source.topic }, query });

  useEffect(() => {
    if (paused || hidden || failure) return undefined;
    const abort = new AbortController();
    let timer: number | undefined;
    let open = false;
    const onEvent = (name: string, data: unknown): void => {
      const fromMs = disconnectedMs.current;
      if (!open && fromMs > 0) setGaps((old) => ({ fromMs, ...old, toMs: Date.now(), count: (old?.count ?? 0) + 1 }));
      open = true;
      setConnected(true);
      setError("");
      if (name === "records") setSeen((old) => advance(old, data as RecordsEvent));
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
            ) : connected && !outage ? (
              <Badge tone="good">Live</Badge>
            ) : (
              <Badge tone="warning">Connecting</Badge>
            )}
          </span>{" "}
          <span class="muted">
            {selection.search ? plural(seen.received, "new match", "new matches") : plural(seen.received, "new record")}
            {seen.unread > 0 && ` received, and up to ${plural(seen.unread, "record")} skipped`}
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
      {gaps && (
        <p class="notice neutral">
          The tail was interrupted {gaps.count > 1 && `${count(gaps.count)} times `}between {clock(gaps.fromMs)} and{" "}
          {clock(gaps.toMs)}, and lacks the records that were written meanwhile.{" "}
          <a href={withQuery({ live: undefined, from: "time", time: gaps.fromMs })}>Read from {clock(gaps.fromMs)}</a>
        </p>
      )}
      <Unread seen={seen} filtered={selection.search !== ""} />
      <SkippedRecords count={seen.lost} />
      {seen.received > seen.records.length && (
        <p class="notice neutral">
          The list keeps only the newest {count(seen.records.length)} of the {count(seen.received)} that it has
          received. <a href={withQuery({ live: undefined, from: undefined })}>Stop the tail to see older ones</a>
        </p>
      )}
      {seen.records.length > 0 ? (
        <RecordList source={source} records={seen.records} onExpand={() => setPaused(true)} />
      ) : (
        <Empty title={selection.search ? "Waiting for matching records" : "Waiting for new records"} />
      )}
    </div>
  );
}

/** Unread links to what the node has skipped. The links keep the filter, so they search those records. */
function Unread({ seen, filtered }: { seen: TailProgress; filtered: boolean }): VNode | null {
  if (seen.unread === 0) return null;
  const starts = [...seen.firstUnread].sort(([a], [b]) => a - b);
  return (
    <p class="notice warning">
      Records arrived faster than the tail can show them, so it skipped some{filtered && ", which may or may not match"}
      . {filtered ? "Search" : "Read"} them in{" "}
      {starts.slice(0, linkedPartitions).map(([partition, offset], i) => (
        <span key={partition}>
          {i > 0 && ", "}
          <a href={withQuery({ live: undefined, from: "offset", partition, offset })}>
            partition {partition} from offset {offset}
          </a>
        </span>
      ))}
      {starts.length > linkedPartitions && ` and ${plural(starts.length - linkedPartitions, "more partition")}`}.
    </p>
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
