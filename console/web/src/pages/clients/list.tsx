import type { VNode } from "preact";
import type { Client, ClientError } from "../../api/schema";
import { oneOf } from "../../components/form";
import { Card, Page } from "../../components/layout";
import { Empty, Loaded, Unchecked } from "../../components/states";
import { Filter, Table, type Column } from "../../components/table";
import { Text, Time } from "../../components/text";
import { approximate, bytesPerSecond, count } from "../../format";
import { href } from "../../router";
import { useCan } from "../../session";
import {
  clientKey,
  ClientLink,
  Finding,
  FindingBadges,
  gaps,
  Gaps,
  Hosts,
  Omitted,
  PeriodLinks,
  periods,
  useClients,
  type ClientQuery,
} from "./states";

const filters = { name: "Client", user: "User", host: "Host", topic: "Topic", group: "Group" };
const orders = {
  findings: 0,
  name: 0,
  connections: 0,
  write: 0,
  read: 0,
  requests: 0,
  errors: 0,
  producers: 0,
  new_connections: 0,
};

function rate(title: string, sort: keyof typeof orders, cell: (c: Client) => string): Column<Client> {
  return { title, sort, cell, kind: "number", secondary: sort !== "errors" };
}

const columns: Column<Client>[] = [
  { title: "Client", sort: "name", cell: (c) => <ClientLink client={c} /> },
  { title: "Findings", sort: "findings", cell: (c) => <FindingBadges client={c} /> },
  {
    title: "User and hosts",
    secondary: true,
    cell: (c) => (
      <>
        <Text>{c.user}</Text>
        <div class="muted small">
          <Hosts client={c} />
        </div>
      </>
    ),
  },
  rate("Conns", "connections", (c) => count(c.connections)),
  rate("New conns/s", "new_connections", (c) => approximate(c.rates.new_connections)),
  rate("Write", "write", (c) => bytesPerSecond(c.rates.written_bytes)),
  rate("Read", "read", (c) => bytesPerSecond(c.rates.read_bytes)),
  rate("Requests/s", "requests", (c) => approximate(c.rates.requests)),
  rate("Errors/s", "errors", (c) => approximate(c.rates.errors)),
  rate("Producers/s", "producers", (c) => approximate(c.rates.new_producers)),
  { title: "Last error", secondary: true, cell: (c) => c.last_error && <LastError error={c.last_error} /> },
];

function LastError({ error: e }: { error: ClientError }): VNode {
  return (
    <div class="small last-error">
      <code>{e.reason}</code>
      <div class="muted">
        {e.topic && (
          <>
            <Text>{e.topic}</Text>,{" "}
          </>
        )}
        <Time ms={e.time_ms} />
      </div>
    </div>
  );
}

const lastActive: Column<Client> = {
  title: "Last active",
  kind: "number",
  secondary: true,
  cell: (c) => <Time ms={c.last_seen_ms} />,
};

export function ClientsPage({ query }: { query: URLSearchParams }): VNode {
  return <Page title="Clients">{useCan("describe_cluster") ? <Clients query={query} /> : <NoPermission />}</Page>;
}

export function NoPermission(): VNode {
  return (
    <Empty title="You do not have permission to see the clients">
      <p>
        They are shown to users who have the <code>describe</code> permission on the cluster.
      </p>
    </Empty>
  );
}

/** isAddress relies on the browser's parser, which rewrites a short or an octal IPv4 address. */
function isAddress(text: string): boolean {
  if (text.includes(":")) return /^[\da-f:.]+$/i.test(text) && URL.canParse(`http://[${text}]`);
  return /^[\d.]*\d$/.test(text) && URL.canParse(`http://${text}`) && new URL(`http://${text}`).host === text;
}

function Clients({ query }: { query: URLSearchParams }): VNode {
  const since = oneOf(periods, query.get("since"), "now");
  const sort = oneOf(orders, query.get("sort"), "findings");
  const typed = Object.keys(filters).map((name) => [name, query.get(name)?.trim() ?? ""] as const);
  const [, partialHost] = typed.find(([name, value]) => name === "host" && !isAddress(value)) ?? [];
  const chosen = typed.filter(([name, value]) => value !== "" && !(name === "host" && partialHost));
  const selection: ClientQuery = { ...Object.fromEntries(chosen), since_ms: periods[since].ms };
  const clients = useClients({ ...selection, sort: sort === "findings" ? undefined : sort, limit: 200 });
  return (
    <>
      <div class="toolbar-row client-filters" role="search" aria-label="Filter clients">
        {Object.entries(filters).map(([name, label]) => (
          <Filter key={name} label={label} name={name} value={query.get(name) ?? ""} />
        ))}
        <PeriodLinks current={since} />
      </div>
      {partialHost && (
        <p class="notice" role="status">
          <Text>{partialHost}</Text> is not a complete IP address, so the list is not filtered by host.
        </p>
      )}
      <Findings selection={selection} />
      <div class="card clients">
        <Loaded resource={clients}>
          {(list) => (
            <>
              <Gaps list={list} />
              {list.total > 0 ? (
                <Table
                  label="Clients"
                  columns={since === "now" ? columns : [...columns, lastActive]}
                  rows={list.clients}
                  rowKey={clientKey}
                  sort={sort}
                />
              ) : (
                <Empty
                  title={`No ${chosen.length > 0 ? "matching " : ""}client ${gaps(list).length > 0 ? "is known to have been" : "was"} active ${periods[since].phrase}`}
                >
                  {chosen.length > 0 && (
                    <p>
                      A filter must match the whole name. <a href={href(["clients"], { since })}>Clear the filters</a>
                    </p>
                  )}
                </Empty>
              )}
              <Omitted list={list} />
            </>
          )}
        </Loaded>
      </div>
      <p class="muted small">
        Rates are averages of the last minute, summed over all nodes. In a name, * stands for a number or a UUID. Conns
        are connections. A rejected client has not succeeded since its last error.
      </p>
    </>
  );
}

const explainedClients = 5;

/** Findings has its own request, because another order of the table can leave out the clients with findings. */
function Findings({ selection }: { selection: ClientQuery }): VNode | null {
  const resource = useClients({ ...selection, limit: explainedClients + 1 });
  if (resource.error) return <Unchecked resource={resource} what="the findings" />;
  const clients = resource.data?.clients.filter((c) => c.findings.length > 0) ?? [];
  if (clients.length === 0) return null;
  return (
    <Card title="Findings">
      {clients
        .slice(0, explainedClients)
        .flatMap((c) => c.findings.map((f) => <Finding key={clientKey(c) + f.kind} finding={f} client={c} />))}
      {clients.length > explainedClients && (
        <p class="card-foot muted small">More clients have findings. The table lists them first by default.</p>
      )}
    </Card>
  );
}
