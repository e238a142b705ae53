import type { VNode } from "preact";
import { consoleClientId } from "../../api/client";
import type { Client, ClientList } from "../../api/schema";
import { oneOf } from "../../components/form";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Text, Time } from "../../components/text";
import { bytes, plural } from "../../format";
import { href } from "../../router";
import { useCan, useSession } from "../../session";
import { NoPermission } from "../clients/list";
import {
  clientKey,
  ClientLink,
  displayName,
  FindingBadges,
  gaps,
  Gaps,
  Hosts,
  Omitted,
  PeriodLinks,
  periods,
  useClients,
} from "../clients/states";

/** Use is what a client has written to a topic, or read from it. */
interface Use {
  client: Client;
  bytes: number;
  lastMs: number;
}

/** usesOf returns the writers or the readers in a list for one topic. */
function usesOf(list: ClientList, access: "write" | "read"): Use[] {
  return list.clients
    .flatMap((client) =>
      client.topics.map((t) =>
        access === "write"
          ? { client, bytes: t.written_bytes, lastMs: t.last_write_ms ?? 0 }
          : { client, bytes: t.read_bytes, lastMs: t.last_read_ms ?? 0 },
      ),
    )
    .filter((use) => use.lastMs > 0);
}

/** OtherUse is a client that has neither written nor read a topic, but depends on its name. */
interface OtherUse {
  client: Client;
  verb: "used an earlier topic with this name" | "named it in a request";
  lastMs: number;
}

/** otherUsesOf omits the requests of the console and the command line, which name every topic that they show. */
function otherUsesOf(list: ClientList): OtherUse[] {
  return list.clients.flatMap((client) =>
    client.topics.flatMap((t): OtherUse[] => {
      if (t.last_write_ms || t.last_read_ms) return [];
      if (t.last_predecessor_use_ms)
        return [{ client, verb: "used an earlier topic with this name", lastMs: t.last_predecessor_use_ms }];
      if (!t.last_request_ms || [consoleClientId, "streamhouse-cli"].includes(client.name)) return [];
      return [{ client, verb: "named it in a request", lastMs: t.last_request_ms }];
    }),
  );
}

const identity: Column<{ client: Client }>[] = [
  {
    title: "Client",
    cell: ({ client }) => (
      <>
        <ClientLink client={client} /> <FindingBadges client={client} />
      </>
    ),
  },
  { title: "User", secondary: true, cell: ({ client }) => <Text>{client.user}</Text> },
  { title: "Hosts", secondary: true, cell: ({ client }) => <Hosts client={client} /> },
];

const rowKey = (row: { client: Client }): string => clientKey(row.client);

export function TopicClients({ topic, query }: { topic: string; query: URLSearchParams }): VNode {
  const permitted = useCan("describe_cluster");
  const since = oneOf(periods, query.get("since"), "24h");
  const clients = useClients({ topic, since_ms: periods[since].ms, limit: 1000 });
  if (!permitted) return <NoPermission />;
  return (
    <>
      <div class="toolbar-row">
        <PeriodLinks current={since} />
        <a class="actions" href={href(["clients"], { topic, since })}>
          Rates of these clients
        </a>
      </div>
      <Loaded resource={clients}>
        {(list) => (
          <>
            <Gaps list={list} />
            <Uses title="Writers" access="write" list={list} />
            <Uses title="Readers" access="read" list={list} />
            <OtherUses list={list} />
            <Failures topic={topic} list={list} />
            <Omitted list={list} />
          </>
        )}
      </Loaded>
    </>
  );
}

function Uses({ title, access, list }: { title: string; access: "write" | "read"; list: ClientList }): VNode {
  const uses = usesOf(list, access).toSorted((a, b) => b.bytes - a.bytes);
  const columns: Column<Use>[] = [
    ...identity,
    { title: access === "write" ? "Written" : "Read", kind: "number", cell: (u) => bytes(u.bytes) },
    { title: `Last ${access}`, kind: "number", cell: (u) => <Time ms={u.lastMs} /> },
  ];
  return (
    <Card title={title}>
      {uses.length > 0 ? (
        <Table label={title} columns={columns} rows={uses} rowKey={rowKey} initialRows={20} />
      ) : (
        <Empty title={`No ${title.toLowerCase()} are known in this period`} />
      )}
    </Card>
  );
}

function OtherUses({ list }: { list: ClientList }): VNode | null {
  const uses = otherUsesOf(list).toSorted((a, b) => b.lastMs - a.lastMs);
  if (uses.length === 0) return null;
  const columns: Column<OtherUse>[] = [
    ...identity,
    { title: "Use", cell: (u) => u.verb },
    { title: "Time", kind: "number", cell: (u) => <Time ms={u.lastMs} /> },
  ];
  return (
    <Card title="Other clients">
      <Table label="Other clients" columns={columns} rows={uses} rowKey={rowKey} initialRows={20} />
    </Card>
  );
}

/** A client that is always rejected is neither a writer nor a reader, but it may be the one that the viewer misses. */
function Failures({ topic, list }: { topic: string; list: ClientList }): VNode | null {
  const rows = list.clients.flatMap((client) =>
    client.last_error?.topic === topic ? [{ client, error: client.last_error }] : [],
  );
  if (rows.length === 0) return null;
  const columns: Column<(typeof rows)[number]>[] = [
    ...identity,
    { title: "Reason", cell: (r) => <code>{r.error.reason}</code> },
    { title: "Time", kind: "number", secondary: true, cell: (r) => <Time ms={r.error.time_ms} /> },
  ];
  return (
    <Card title="Last errors on this topic">
      <Table label="Last errors on this topic" columns={columns} rows={rows} rowKey={rowKey} initialRows={20} />
    </Card>
  );
}

const shownUsers = 5;

/** RecentUsers names who would miss a topic. It only informs, so neither its result nor its failure blocks a deletion. */
export function RecentUsers({ topic }: { topic: string }): VNode {
  const { ms, phrase } = periods["24h"];
  const { data: list, error } = useClients({ topic, since_ms: ms, limit: 1000 });
  const viewer = useSession().user;
  if (!list) {
    const cause = error?.reason === "PERMISSION_DENIED" ? "you may not describe the cluster" : error?.message;
    return (
      <p class={`notice ${cause ? "warning" : "neutral"}`}>
        <Text>{cause ? `The topic's recent users are unknown: ${cause}.` : "Checking who has used the topic…"}</Text>
      </p>
    );
  }
  // The topic's page has just read its records, which is no reason for a warning.
  const isOther = ({ client: c }: { client: Client }): boolean => c.name !== consoleClientId || c.user !== viewer;
  const reads = usesOf(list, "read").filter(isOther);
  const uses = [
    ...usesOf(list, "write").map((use) => ({ ...use, verb: "wrote" })),
    ...reads.map((use) => ({ ...use, verb: "read" })),
  ]
    .toSorted((a, b) => b.lastMs - a.lastMs)
    .concat(
      otherUsesOf(list)
        .filter(isOther)
        .map((use) => ({ ...use, bytes: 0 })),
    );
  const users = uses.filter((use, i) => uses.findIndex((u) => u.client === use.client) === i);
  const causes = gaps(list);
  if (list.total > list.clients.length) causes.push(`Only ${list.clients.length} clients were checked.`);
  return (
    <div class={`notice recent-users ${users.length + causes.length > 0 ? "warning" : "neutral"}`}>
      <p>
        {users.length > 0
          ? `${plural(users.length, "client has", "clients have")} used the topic recently:`
          : causes.length > 0
            ? `It is unknown whether clients have used the topic ${phrase}.`
            : `No client is known to have used the topic ${phrase}.`}
      </p>
      {users.length > 0 && (
        <ul class="problems" aria-label="Recent users">
          {users.slice(0, shownUsers).map((use) => (
            <li key={rowKey(use)}>
              <strong>
                <Text>{displayName(use.client.name)}</Text>
              </strong>{" "}
              of user <Text>{use.client.user}</Text> {use.verb} at <Time ms={use.lastMs} />
            </li>
          ))}
          {users.length > shownUsers && <li>and {plural(users.length - shownUsers, "other")}</li>}
        </ul>
      )}
      {causes.length > 0 && (
        <p class="small">
          <Text>{causes.join(" ")}</Text>
        </p>
      )}
    </div>
  );
}
