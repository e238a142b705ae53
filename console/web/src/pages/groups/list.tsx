import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import type { GroupList, GroupSummary } from "../../api/schema";
import { oneOf } from "../../components/form";
import { Page } from "../../components/layout";
import { Empty, Incomplete, Loaded } from "../../components/states";
import { Filter, Pager, Table, type Column } from "../../components/table";
import { Command, Text } from "../../components/text";
import { count } from "../../format";
import { href, navigate } from "../../router";
import { useCan, useRestricted, useSession } from "../../session";
import { lagRecords, LagAge, OutlookBadge, StateBadge } from "./badges";
import { UndoNotice } from "./undo";

const shownTopics = 3;

export function TopicNames({ topics }: { topics: string[] }): VNode {
  return (
    <>
      <Text>{topics.slice(0, shownTopics).join(", ")}</Text>
      {topics.length > shownTopics && <span class="muted"> and {count(topics.length - shownTopics)} more</span>}
    </>
  );
}

const columns: Column<GroupSummary>[] = [
  {
    title: "Group",
    sort: "name",
    cell: (g) => (
      <a class="name" href={href(["groups", g.name])}>
        <Text>{g.name}</Text>
      </a>
    ),
  },
  {
    title: "State",
    secondary: true,
    cell: (g) => (
      <>
        <StateBadge state={g.state} /> {!!g.partitions_without_commit && <OutlookBadge outlook="no_commit" />}
      </>
    ),
  },
  {
    title: "Topics",
    secondary: true,
    cell: (g) => <TopicNames topics={g.topics} />,
  },
  { title: "Members", kind: "number", secondary: true, cell: (g) => count(g.members) },
  { title: "Lag in records", kind: "number", cell: lagRecords },
  { title: "Lag in time", kind: "number", sort: "lag", cell: (g) => <LagAge lag={g} /> },
];

export function GroupTable({ list, sort }: { list: GroupList; sort?: string }): VNode {
  const missing = list.unavailable_shards;
  return (
    <>
      <Incomplete shards={missing} />
      {list.groups.length > 0 && (
        <Table label="Groups" columns={columns} rows={list.groups} rowKey={(g) => g.name} sort={sort} />
      )}
      {list.groups.length === 0 && missing.length === 0 && <NoGroups />}
    </>
  );
}

function NoGroups(): VNode {
  const session = useSession();
  if (useRestricted()) return <Empty title="There are no consumer groups that you may see" />;
  return (
    <Empty title="There are no consumer groups yet">
      <p>A group appears when a consumer joins it or commits an offset:</p>
      <Command>{`streamhouse consume TOPIC --group readers --follow --addr ${session.grpc_addr}`}</Command>
    </Empty>
  );
}

export function GroupsPage({ query }: { query: URLSearchParams }): VNode {
  const search = query.get("search") ?? "";
  const cursor = query.get("cursor") ?? undefined;
  const sort = oneOf({ name: 0, lag: 0 }, query.get("sort"), "name");
  const params = { query: { search: search.trim() || undefined, sort, cursor, limit: 50 } };
  const groups = useResource([params], (signal) => api.GET("/groups", { params, signal }));
  const deleted = query.get("deleted") ?? (groups.data?.total === 0 ? search.trim() : "");
  const canSeeEvents = useCan("describe_cluster");
  return (
    <Page
      title="Consumer groups"
      actions={
        <>
          <Filter label="Filter groups" name="search" value={search} />
          {canSeeEvents && (
            <a class="button" href={href(["events"], { kind: "change", search: "delete group" })}>
              Recent deletions
            </a>
          )}
        </>
      }
    >
      {deleted && <UndoNotice group={deleted} named onDone={() => navigate(href(["groups", deleted]))} />}
      <div class="card">
        <Loaded resource={groups}>
          {(list) =>
            list.total === 0 && search !== "" && list.unavailable_shards.length === 0 ? (
              <Empty title="No group matches the filter" />
            ) : (
              <>
                <GroupTable list={list} sort={sort} />
                <Pager page={list} shown={list.groups.length} cursor={cursor} />
              </>
            )
          }
        </Loaded>
      </div>
    </Page>
  );
}
