import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Queue, UnsettledRecord } from "../../api/schema";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Pager, Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { count, recent } from "../../format";
import { withQuery } from "../../router";
import { RecordLink, stateLabel, stateNames, states } from "./states";

function holderOf(queue: Queue, { state, holder }: UnsettledRecord): string {
  if (state !== "locked") return "";
  const client = queue.members.find((m) => m.id === holder)?.client_id;
  return client ? `${client} (${holder ?? ""})` : (holder ?? "an unnamed worker");
}

function dueOf({ state, due_ms: ms }: UnsettledRecord): string {
  return ms === undefined ? "" : `${state === "locked" ? "Lock expires" : "Due"} at ${recent(ms)}`;
}

export function Unsettled({ queue, query }: { queue: Queue; query: URLSearchParams }): VNode {
  const state = stateNames.find((s) => s === query.get("state"));
  const topic = query.get("topic") ?? undefined;
  const partition = query.get("partition") ? Number(query.get("partition")) : undefined;
  const cursor = query.get("cursor") ?? undefined;
  const params = { path: { queue: queue.name }, query: { state, topic, partition, cursor, limit: 50 } };
  const page = useResource([params], (signal) => api.GET("/queues/{queue}/unsettled", { params, signal }));
  const columns: Column<UnsettledRecord>[] = [
    { title: "Record", cell: (r) => <RecordLink queue={queue} at={r} /> },
    {
      title: "State",
      cell: (r) => (
        <>
          <Badge tone={states[r.state].tone}>{stateLabel(r.state)}</Badge> <span class="muted small">{dueOf(r)}</span>
        </>
      ),
    },
    { title: "Holder", secondary: true, cell: (r) => <Text>{holderOf(queue, r)}</Text> },
    { title: "Deliveries", kind: "number", cell: (r) => count(r.delivery_count) },
  ];
  const filters = (
    <>
      {topic && (
        <a
          class="button wraps"
          href={withQuery({ topic: undefined, partition: undefined, cursor: undefined })}
          title="Remove this filter"
        >
          <Text>{`Only ${topic}${partition === undefined ? "" : ` / ${partition}`}`}</Text> ✕
        </a>
      )}
      <nav class="segmented wraps" aria-label="State">
        {[undefined, ...stateNames].map((s) => (
          <a
            key={s ?? ""}
            href={withQuery({ state: s, cursor: undefined })}
            aria-current={s === state ? "true" : undefined}
          >
            {s ? stateLabel(s) : "All"}
          </a>
        ))}
      </nav>
    </>
  );
  return (
    <Card title="Unsettled records" aside={filters}>
      <Loaded resource={page}>
        {(list) => (
          <>
            {list.records.length === 0 ? (
              <Empty
                title={`There are no ${state ?? "unsettled"} records ${queue.hidden_topics ? "that you may see" : "here"}`}
              />
            ) : (
              <Table
                label="Unsettled records"
                columns={columns}
                rows={list.records}
                rowKey={(r) => `${r.topic}/${r.partition}/${r.offset}`}
              />
            )}
            <Pager page={list} shown={list.records.length} cursor={cursor} unit="on this page" />
            {(state ?? "ready") === "ready" && queue.counts.ready > 0 && (
              <p class="card-foot muted small">
                Records that the queue has not read yet count as ready, but are not listed.
              </p>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}
