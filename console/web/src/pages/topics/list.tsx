import type { VNode } from "preact";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { TopicSummary } from "../../api/schema";
import { Action } from "../../components/dialog";
import { FirstSteps } from "../../components/first-steps";
import { Input, NumberInput, oneOf, TextArea, type Values } from "../../components/form";
import { Card, Page } from "../../components/layout";
import { Empty, Incomplete, Loaded } from "../../components/states";
import { Filter, Pager, Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { approximate, bytes, bytesPerSecond, count, money } from "../../format";
import { href, navigate } from "../../router";
import { useCan } from "../../session";
import { DeletedTopic } from "./deleted";

export function TopicBadges({ topic }: { topic: TopicSummary }): VNode {
  return (
    <>
      {topic.cleanup_policy.includes("compact") && <Badge tone="neutral">compacted</Badge>}{" "}
      {topic.mirror && <Badge tone="neutral">mirrored</Badge>} {topic.protected && <Badge tone="good">protected</Badge>}
    </>
  );
}

const columns: Column<TopicSummary>[] = [
  {
    title: "Topic",
    sort: "name",
    cell: (t) => (
      <>
        <a class="name" href={href(["topics", t.name])}>
          <Text>{t.name}</Text>
        </a>{" "}
        <TopicBadges topic={t} />
      </>
    ),
  },
  { title: "Partitions", kind: "number", secondary: true, sort: "partitions", cell: (t) => count(t.partitions) },
  { title: "Records in/s", kind: "number", sort: "rate", cell: (t) => approximate(t.records_in_per_second) },
  { title: "Records out/s", kind: "number", secondary: true, cell: (t) => approximate(t.records_out_per_second) },
  { title: "Bytes in", kind: "number", secondary: true, cell: (t) => bytesPerSecond(t.bytes_in_per_second) },
  { title: "Size", kind: "number", sort: "size", cell: (t) => bytes(t.size_bytes) },
  { title: "Cost per month", kind: "number", secondary: true, cell: (t) => money(t.monthly_cost) },
];

export function TopicsPage({ query }: { query: URLSearchParams }): VNode {
  const search = query.get("search") ?? "";
  const cursor = query.get("cursor") ?? undefined;
  const sort = oneOf({ name: 0, size: 0, rate: 0, partitions: 0 }, query.get("sort"), "name");
  const params = { query: { search: search.trim() || undefined, sort, cursor, limit: 50 } };
  const topics = useResource([params], (signal) => api.GET("/topics", { params, signal }));
  const canCreate = useCan("create_topic");
  const canSeeTrash = useCan("describe_cluster");
  const none = topics.data?.total === 0 && search === "";
  const deleted = query.get("deleted") ?? (canSeeTrash && topics.data?.total === 0 ? search.trim() : "");
  return (
    <Page
      title="Topics"
      actions={
        <>
          <Filter label="Filter topics" name="search" value={search} />
          {canSeeTrash && (
            <a class="button" href={href(["deleted-topics"])}>
              Deleted topics
            </a>
          )}
          {canCreate && <CreateTopic />}
        </>
      }
    >
      {deleted && <DeletedTopic name={deleted} />}
      {none && canCreate ? (
        <Card title="There are no topics yet">
          <FirstSteps />
        </Card>
      ) : (
        <div class="card">
          <Loaded resource={topics}>
            {(page) =>
              page.total === 0 ? (
                <Empty title={none ? "There are no topics that you may see" : "No topic matches the filter"} />
              ) : (
                <>
                  <Incomplete shards={page.unavailable_shards} nodes={page.missing_nodes} />
                  <Table label="Topics" columns={columns} rows={page.topics} rowKey={(t) => t.name} sort={sort} />
                  <Pager page={page} shown={page.topics.length} cursor={cursor} />
                </>
              )
            }
          </Loaded>
        </div>
      )}
    </Page>
  );
}

function CreateTopic(): VNode {
  const create = async (values: Values): Promise<void> => {
    const body = {
      name: values.text("name"),
      partitions: values.number("partitions"),
      configs: Object.fromEntries(values.pairs("configs")),
    };
    await request((signal) => api.POST("/topics", { body, signal }));
    navigate(href(["topics", body.name]));
  };
  return (
    <Action label="Create topic" submitLabel="Create" look="primary" run={create}>
      <Input label="Name" name="name" hint="Letters, digits, dots, underscores and hyphens." required />
      <NumberInput label="Partitions" name="partitions" initial={3} min={1} required />
      <TextArea
        label="Configs"
        name="configs"
        rows={2}
        hint="Optional. One on each line, such as retention.ms=86400000."
      />
    </Action>
  );
}
