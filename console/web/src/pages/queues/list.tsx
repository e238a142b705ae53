import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import type { QueueSummary } from "../../api/schema";
import { Page } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Filter, Pager, Table, type Column } from "../../components/table";
import { Badge, Command, Text } from "../../components/text";
import { href } from "../../router";
import { useRestricted, useSession } from "../../session";
import { TopicNames } from "../groups/list";
import { countColumns, deadJobs } from "./states";

function QueueLink({ name, tab, children }: { name: string; tab?: string; children: string }): VNode {
  const text = <Text>{children}</Text>;
  return tab ? (
    <a href={href(["queues", name, tab])}>{text}</a>
  ) : (
    <a class="name" href={href(["queues", name])}>
      {text}
    </a>
  );
}

const columns: Column<QueueSummary>[] = [
  {
    title: "Queue",
    cell: (q) => (
      <>
        <QueueLink name={q.name}>{q.name}</QueueLink>{" "}
        {(q.unavailable_partitions > 0 || q.hidden_topics) && <Badge tone="warning">Incomplete</Badge>}{" "}
        {q.deleted_topics && <Badge tone="bad">Topic deleted</Badge>}{" "}
        {Boolean(q.unusable_due_times) && <Badge tone="warning">Unusable due times</Badge>}
      </>
    ),
  },
  { title: "Topics", secondary: true, cell: (q) => <TopicNames topics={q.topics} /> },
  ...countColumns("Dead", deadJobs),
  {
    title: "Dead-letter topic",
    secondary: true,
    cell: (q) =>
      q.dead_letter_topic ? (
        <QueueLink name={q.name} tab="letters">
          {q.dead_letter_topic}
        </QueueLink>
      ) : (
        <span class="muted">none</span>
      ),
  },
];

function NoQueues(): VNode {
  const session = useSession();
  if (useRestricted()) return <Empty title="There are no queues that you may see" />;
  return (
    <Empty title="There are no queues yet">
      <p>A queue hands out the records of a topic as jobs. Start a Kafka share consumer, or create one:</p>
      <Command>{`streamhouse queue create workers --topic TOPIC --addr ${session.grpc_addr}`}</Command>
    </Empty>
  );
}

export function QueuesPage({ query }: { query: URLSearchParams }): VNode {
  const search = query.get("search") ?? "";
  const cursor = query.get("cursor") ?? undefined;
  const params = { query: { search: search.trim() || undefined, cursor, limit: 50 } };
  const queues = useResource([params], (signal) => api.GET("/queues", { params, signal }));
  const empty = search === "" ? <NoQueues /> : <Empty title="No queue matches the filter" />;
  return (
    <Page title="Queues" actions={<Filter label="Filter queues" name="search" value={search} />}>
      <div class="card">
        <Loaded resource={queues}>
          {(list) =>
            list.queues.length === 0 && !cursor ? (
              empty
            ) : (
              <>
                {list.queues.some((q) => q.unavailable_partitions > 0) && (
                  <p class="notice warning">Incomplete figures omit the partitions for which no leader responded.</p>
                )}
                {list.queues.some((q) => q.hidden_topics) && (
                  <p class="notice warning">
                    Incomplete figures omit the topics that you do not have permission to see.
                  </p>
                )}
                <Table label="Queues" columns={columns} rows={list.queues} rowKey={(q) => q.name} />
                <Pager page={list} shown={list.queues.length} cursor={cursor} unit="on this page" />
              </>
            )
          }
        </Loaded>
      </div>
    </Page>
  );
}
