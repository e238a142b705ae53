import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource, type Resource } from "../../api/resource";
import type { Client, ClientFinding, ClientList, paths } from "../../api/schema";
import { Badge, Text, Time } from "../../components/text";
import { count, list, sentence } from "../../format";
import { href, withQuery } from "../../router";

export type ClientQuery = NonNullable<paths["/clients"]["get"]["parameters"]["query"]>;

export function useClients(query: ClientQuery): Resource<ClientList> {
  return useResource([query], (signal) => api.GET("/clients", { params: { query }, signal }));
}

const hourMs = 3_600_000;

/** The periods in which a listed client was active. The nodes forget a client after the longest. */
export const periods = {
  now: { label: "Now", phrase: "in the last minute", ms: undefined },
  "1h": { label: "1 hour", phrase: "in the last hour", ms: hourMs },
  "24h": { label: "24 hours", phrase: "in the last 24 hours", ms: 24 * hourMs },
  "7d": { label: "7 days", phrase: "in the last 7 days", ms: 7 * 24 * hourMs },
};

export type Period = keyof typeof periods;

export function PeriodLinks({ current }: { current: Period }): VNode {
  return (
    <nav class="segmented" aria-label="Active within">
      {Object.entries(periods).map(([id, { label }]) => (
        <a key={id} href={withQuery({ since: id })} aria-current={id === current ? "true" : undefined}>
          {label}
        </a>
      ))}
    </nav>
  );
}

export const clientKey = (c: Client): string => JSON.stringify([c.user, c.name]);

/** displayName never returns blank text, which could not be clicked. */
export const displayName = (name: string): string => (name.trim() === "" ? "(no name)" : name);

/** The name is a query parameter, because a browser would remove a name such as .. from a path. */
export function ClientLink({ client: { name, user } }: { client: Client }): VNode {
  return (
    <a class="name client-name" href={href(["clients", "describe"], { name, user })}>
      <Text>{displayName(name)}</Text>
    </a>
  );
}

export function Hosts({ client: { hosts, host_count: total } }: { client: Client }): VNode {
  return (
    <>
      <Text>{hosts[0] ?? ""}</Text> {total > 1 && <span class="muted more-hosts">and {count(total - 1)} more</span>}
    </>
  );
}

/** A finding keeps the name that it has in the alert, the runbook and the command line. */
export function FindingBadges({ client }: { client: Client }): VNode {
  return (
    <>
      {client.findings.map((f) => (
        <span key={f.kind}>
          <Badge tone="warning">{f.kind}</Badge>{" "}
        </span>
      ))}
      {client.rejected && !client.findings.some((f) => f.kind === "failing") && <Badge tone="warning">rejected</Badge>}
    </>
  );
}

/** Remedy shows the node's advice, in which backticks enclose commands and settings. */
export function Remedy({ children }: { children: string }): VNode {
  return <>{children.split("`").map((part, i) => (i % 2 === 1 ? <code key={i}>{part}</code> : part))}</>;
}

/** Finding explains a mistake and its remedy. It names the client if there is one. */
export function Finding({ finding: f, client }: { finding: ClientFinding; client?: Client }): VNode {
  return (
    <div class="notice warning finding">
      <p>
        {client && (
          <>
            <ClientLink client={client} />
            {client.user && (
              <>
                {" "}
                of user <Text>{client.user}</Text>
              </>
            )}
            :{" "}
          </>
        )}
        <strong>{f.kind}</strong> since <Time ms={f.since_ms} />. <Text>{sentence(f.detail)}</Text>
      </p>
      <p>
        <Remedy>{f.remedy}</Remedy>
      </p>
    </div>
  );
}

/** gaps returns a sentence for each reason why a list may lack clients. */
export function gaps(l: ClientList): string[] {
  const causes: [nodes: string[], cause: string][] = [
    [l.missing_nodes, "did not respond, left the cluster, or cannot count clients"],
    [l.restarted_nodes, "started within this period, so earlier clients are unknown"],
    [l.overflowed_nodes, "had too many clients, so some were evicted or are listed as (other)"],
  ];
  return causes
    .filter(([nodes]) => nodes.length > 0)
    .map(([nodes, cause]) => `${nodes.length === 1 ? "Node" : "Nodes"} ${list(nodes)} ${cause}.`);
}

/** Gaps says why a list may lack clients. Over a long period, a restart is too common for a warning. */
export function Gaps({ list: l }: { list: ClientList }): VNode | null {
  const sentences = gaps(l);
  if (sentences.length === 0) return null;
  const grave = l.missing_nodes.length + l.overflowed_nodes.length > 0;
  return (
    <p class={`notice ${grave ? "warning" : "neutral"}`}>
      <Text>{`This may be incomplete. ${sentences.join(" ")}`}</Text>
    </p>
  );
}

/** Omitted says that the limit has left clients out. */
export function Omitted({ list: l }: { list: ClientList }): VNode | null {
  if (l.total <= l.clients.length) return null;
  return (
    <p class="card-foot muted small">
      These are the first {count(l.clients.length)} of {count(l.total)} clients.
    </p>
  );
}
