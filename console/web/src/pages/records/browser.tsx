import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { api, type Result } from "../../api/client";
import { useResource } from "../../api/resource";
import type { RecordPage, Topic } from "../../api/schema";
import { FirstSteps } from "../../components/first-steps";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { clock, plural } from "../../format";
import { withQuery } from "../../router";
import { readOnlyReason } from "../mirrors/states";
import type { Source } from "./detail";
import { Export, ExportAll } from "./export";
import { EndedEarly, MissingPartitions, RecordList, SkippedRecords, TimeRange, UncommittedNotice } from "./list";
import { Search } from "./search";
import { commonParams, hasRange, isBackward, parseSelection, positionParams, type Selection } from "./selection";
import { Tail } from "./tail";
import { ReadingOptions, Toolbar } from "./toolbar";
import { WriteRecord } from "./write";

export function Records({
  topic,
  query,
  onWrite,
}: {
  topic: Topic;
  query: URLSearchParams;
  onWrite: () => void;
}): VNode {
  const selection = parseSelection(query);
  const source = { topic: topic.name, reading: selection.reading, writable: topic.actions.includes("write") };
  const selectionKey = JSON.stringify({ ...selection, reading: undefined });
  // Submitting an unchanged selection runs it again.
  const [runs, setRuns] = useState(0);
  const rerun = (): void => setRuns((n) => n + 1);
  const key = `${JSON.stringify(selection)} ${runs}`;
  // A new selection recreates the toolbar. A viewer who pressed Enter in the search field stays in that field.
  const row = useRef<HTMLDivElement>(null);
  const wasTyping = useRef(false);
  const submitted = (): void => {
    wasTyping.current = document.activeElement?.matches("[type=search]") ?? false;
    rerun();
  };
  useLayoutEffect(() => {
    const search = row.current?.querySelector<HTMLInputElement>("[type=search]");
    if (!wasTyping.current || !search) return;
    wasTyping.current = false;
    search.focus();
    search.setSelectionRange(search.value.length, search.value.length);
  }, [key]);
  const reversed = (selection.untilMs ?? Infinity) < (selection.sinceMs ?? -Infinity);
  const written = (): void => {
    if (!selection.live) rerun();
    onWrite();
  };
  return (
    <>
      <div class="toolbar-row" ref={row}>
        <Toolbar key={selectionKey} topic={topic} selection={selection} onSubmit={submitted} />
        {source.writable && (
          <WriteRecord topic={topic.name} reading={source.reading} disabled={readOnlyReason(topic)} onDone={written} />
        )}
        <ReadingOptions reading={selection.reading} />
      </div>
      <UncommittedNotice reading={selection.reading} />
      {hasRange(selection) && !selection.live && !reversed && <TimeRange {...selection} />}
      {selection.live ? (
        <Tail key={key} source={source} selection={selection} />
      ) : reversed ? (
        <p class="notice bad" role="alert">
          The end time is before the start time.
        </p>
      ) : selection.search ? (
        <Search key={key} source={source} selection={selection} />
      ) : (
        <Pages
          key={key}
          topic={topic}
          source={source}
          selection={selection}
          cursor={query.get("cursor") ?? undefined}
        />
      )}
    </>
  );
}

const pageRecords = 50;

/** The pages of a time range can be empty while the node reads other records. The console follows them for this long. */
const emptyPagesMs = 5000;

/** Pages does not poll, so that records stay in place while the viewer reads them. */
function Pages(props: { topic: Topic; source: Source; selection: Selection; cursor?: string }): VNode {
  const { topic, source, selection, cursor } = props;
  const path = { topic: topic.name };
  const { partition, ...query } = { ...commonParams(selection), limit: pageRecords };
  const first = { path, query: { ...query, partition, ...positionParams(selection) } };
  const page = useResource(
    [first, cursor],
    async (signal) => {
      const read = (cursor?: string): Promise<Result<RecordPage>> =>
        cursor
          ? api.POST("/topics/{topic}/records/next", { params: { path, query }, body: { cursor }, signal })
          : api.GET("/topics/{topic}/records", { params: first, signal });
      const deadline = performance.now() + emptyPagesMs;
      let result = await read(cursor);
      while (
        result.data?.more &&
        result.data.records.length === 0 &&
        !result.data.skipped &&
        performance.now() < deadline
      ) {
        result = await read(result.data.next_cursor);
      }
      return result;
    },
    0,
  );
  const coverage = (records: { partition: number }[]): string => {
    const shown = new Set(records.map((r) => r.partition)).size;
    return shown > 0 && shown < topic.partitions ? ` from ${shown} of ${plural(topic.partitions, "partition")}` : "";
  };
  const refresh = (
    <button class="quiet" onClick={page.reload}>
      Refresh
    </button>
  );
  if (page.data?.records.length === 0 && topic.records === 0 && topic.actions.includes("write")) {
    return (
      <Card title="This topic has no records" aside={refresh}>
        <FirstSteps topic={topic.name} />
      </Card>
    );
  }
  const { data } = page;
  const hasOthers = Boolean(data?.more || cursor || data?.ended_early_partitions);
  // The head stays mounted while another page loads, so that an export of the time range continues.
  return (
    <div class="card">
      <div class="card-head" hidden={!data}>
        {data && (
          <span class="muted">
            {plural(data.records.length, "record")}
            {coverage(data.records)}, read at {clock(page.loadedMs ?? 0)}
          </span>
        )}
        <div class="actions">
          {data && (
            <Export
              {...source}
              records={data.records}
              partial={hasOthers || Boolean(data.skipped || data.unavailable_partitions)}
            />
          )}
          <ExportAll
            label="Export the time range"
            topic={topic.name}
            selection={selection}
            hidden={!hasOthers || !hasRange(selection)}
          />
          {refresh}
        </div>
      </div>
      <Loaded resource={page}>
        {({
          records,
          more,
          skipped,
          next_cursor: next,
          unavailable_partitions: missing,
          ended_early_partitions: early,
        }) => (
          <>
            <SkippedRecords count={skipped} />
            <MissingPartitions partitions={missing} />
            <EndedEarly partitions={early} />
            {records.length > 0 ? (
              <RecordList source={source} records={records} />
            ) : (
              <Empty
                title={
                  missing
                    ? "No records are available"
                    : more
                      ? "No records were found yet"
                      : "There are no records here"
                }
              />
            )}
            {(more || cursor) && (
              <div class="card-foot">
                {cursor && (
                  <a class="button" href={withQuery({ cursor: undefined })}>
                    First page
                  </a>
                )}
                {more && (
                  <a class="button" href={withQuery({ cursor: next })} onClick={() => scrollTo(0, 0)}>
                    {isBackward(selection) ? "Older records" : "Newer records"}
                  </a>
                )}
              </div>
            )}
          </>
        )}
      </Loaded>
    </div>
  );
}
