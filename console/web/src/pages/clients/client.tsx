import type { ComponentChildren, VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Client, ClientError, ClientTopic } from "../../api/schema";
import { Card, Page, Stat, Stats } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Text, Time } from "../../components/text";
import { bytes, bytesPerSecond, count, duration, percent, perSecond, unknown } from "../../format";
import { href } from "../../router";
import { useCan } from "../../session";
import { NoPermission } from "./list";
import { displayName, Finding, FindingBadges, Gaps, periods, Remedy, useClients } from "./states";

export function ClientPage({ name, user }: { name: string; user: string }): VNode {
  const permitted = useCan("describe_cluster");
  const clients = useClients({ name, user, since_ms: periods["7d"].ms });
  // An empty filter matches every client.
  const client = clients.data?.clients.find((c) => c.name === name && c.user === user);
  return (
    <Page
      title={displayName(name)}
      parents={[{ label: "Clients", href: href(["clients"]) }]}
      badge={client && <FindingBadges client={client} />}
    >
      {permitted ? (
        <Loaded resource={clients}>
          {(list) => (
            <>
              <Gaps list={list} />
              {client ? (
                <Content client={client} />
              ) : (
                <Empty title="No node knows this client">
                  <p>A node forgets its clients when it restarts, and a client that has been idle for 7 days.</p>
                </Empty>
              )}
            </>
          )}
        </Loaded>
      ) : (
        <NoPermission />
      )}
    </Page>
  );
}

function TopicLink({ name }: { name: string }): VNode {
  return (
    <a class="name" href={href(["topics", name, "clients"])}>
      <Text>{name}</Text>
    </a>
  );
}

const lastTime = (ms?: number): VNode => (ms ? <Time ms={ms} /> : <>{unknown}</>);

const topicColumns: Column<ClientTopic>[] = [
  { title: "Topic", cell: (t) => <TopicLink name={t.name} /> },
  { title: "Written", kind: "number", cell: (t) => bytes(t.written_bytes) },
  { title: "Last write", kind: "number", secondary: true, cell: (t) => lastTime(t.last_write_ms) },
  { title: "Read", kind: "number", cell: (t) => bytes(t.read_bytes) },
  { title: "Last read", kind: "number", secondary: true, cell: (t) => lastTime(t.last_read_ms) },
  { title: "Last other request", kind: "number", secondary: true, cell: (t) => lastTime(t.last_request_ms) },
];

function Content({ client: c }: { client: Client }): VNode {
  const { rates, totals } = c;
  const inAll = (total: string): string => `${total} in all`;
  return (
    <>
      {c.findings.map((f) => (
        <Finding key={f.kind} finding={f} />
      ))}
      <div class="card">
        <Stats>
          <Stat label="Write" note={inAll(bytes(totals.written_bytes))}>
            {bytesPerSecond(rates.written_bytes)}
          </Stat>
          <Stat label="Read" note={inAll(bytes(totals.read_bytes))}>
            {bytesPerSecond(rates.read_bytes)}
          </Stat>
          <Stat label="Requests" note={inAll(count(totals.requests))}>
            {perSecond(rates.requests)}
          </Stat>
          <Stat label="Errors" note={inAll(count(totals.errors))}>
            {perSecond(rates.errors)}
          </Stat>
          <Stat label="New connections" note={`${count(c.connections)} open`}>
            {perSecond(rates.new_connections)}
          </Stat>
          <Stat label="New producers" note={inAll(count(totals.new_producers))}>
            {perSecond(rates.new_producers)}
          </Stat>
          {/* The delays of several connections add up to more than the time that has passed. */}
          <Stat label="Throttled" note={inAll(duration(totals.throttled_ms / 1000))}>
            {percent(Math.min(rates.throttled, 1))}
          </Stat>
        </Stats>
      </div>
      <p class="muted small">
        Rates and findings cover one minute. Totals count since <Time ms={c.first_seen_ms} />.
      </p>
      {c.last_error && <LastError error={c.last_error} />}
      <Identity client={c} />
      {c.topics.length > 0 && (
        <Card title="Topics">
          <Table label="Topics" columns={topicColumns} rows={c.topics} rowKey={(t) => t.name} initialRows={50} />
        </Card>
      )}
    </>
  );
}

function LastError({ error: e }: { error: ClientError }): VNode {
  return (
    <Card title="Last error">
      <dl class="facts">
        <Fact label="Reason" items={[e.reason]} show={(reason) => <code>{reason}</code>} />
        <Fact label="Time" items={[e.time_ms]} show={(ms) => <Time ms={ms} />} />
        <Fact label="Topic" items={e.topic ? [e.topic] : []} show={(name) => <TopicLink name={name} />} />
        {e.group && <Groups label="Group" names={[e.group]} />}
        <Fact label="Remedy" items={e.remedy ? [e.remedy] : []} show={(remedy) => <Remedy>{remedy}</Remedy>} />
      </dl>
    </Card>
  );
}

const text = (value: string): VNode => <Text>{value}</Text>;

function Identity({ client: c }: { client: Client }): VNode {
  const filterBy = (filter: string) => (value: string) => (
    <a href={href(["clients"], { [filter]: value })}>{text(value)}</a>
  );
  return (
    <Card title="Identity">
      <dl class="facts">
        <Fact label="User" items={c.user ? [c.user] : []} show={filterBy("user")} />
        <Fact label="Hosts" items={c.hosts} show={filterBy("host")} more={c.host_count - c.hosts.length} />
        <Fact label="Software" items={c.software} show={text} />
        <Fact label="Protocols" items={c.protocols} show={text} />
        <Fact label="Nodes" items={c.nodes} show={text} />
        {c.groups.length > 0 && <Groups label="Groups" names={c.groups} />}
        <Fact label="First seen" items={[c.first_seen_ms]} show={lastTime} />
        <Fact label="Last active" items={[c.last_seen_ms]} show={lastTime} />
      </dl>
    </Card>
  );
}

/** Groups links to consumer groups and queues. A client does not say which of the two a name is. */
function Groups({ label, names }: { label: string; names: string[] }): VNode {
  const queues = useResource([], (signal) => api.GET("/queues", { params: { query: { limit: 1000 } }, signal }), 0);
  const link = (name: string): VNode => {
    const isQueue = queues.data?.queues.some((q) => q.name === name);
    return <a href={href([isQueue ? "queues" : "groups", name])}>{text(name)}</a>;
  };
  return <Fact label={label} items={names} show={link} />;
}

interface FactProps<T> {
  label: string;
  items: T[];
  show: (item: T) => ComponentChildren;
  /** The number of further items, which the node has left out. */
  more?: number;
}

/** Fact is a term with its values. It shows nothing if there are none. */
function Fact<T extends string | number>({ label, items, show, more = 0 }: FactProps<T>): VNode | null {
  if (items.length === 0) return null;
  return (
    <div>
      <dt>{label}</dt>
      <dd>
        {items.map((item, i) => (
          <span key={item}>
            {i > 0 && ", "}
            {show(item)}
          </span>
        ))}
        {more > 0 && <span class="muted"> and {count(more)} more</span>}
      </dd>
    </div>
  );
}
