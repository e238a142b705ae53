import type { VNode } from "preact";
import { api } from "../api/client";
import { useResource } from "../api/resource";
import type { Event, EventList } from "../api/schema";
import { oneOf, Select } from "../components/form";
import { Card, Page } from "../components/layout";
import { Empty, Loaded } from "../components/states";
import { Filter } from "../components/table";
import { Text, Time } from "../components/text";
import { count, list } from "../format";
import { href, navigate, withQuery } from "../router";

const kinds: Record<Event["kind"] | "", string> = {
  "": "All",
  change: "Deletions and other changes",
  trim: "Trims",
  rebalance: "Rebalances",
  client: "Clients",
  queue: "Queues",
  transaction: "Transactions",
  mirror: "Mirrors",
  node: "Nodes",
  election: "Elections",
  scaling: "Scaling",
  repair: "Repairs",
  storage: "Storage",
};

const severities = { "": "All", warning: "Warnings and errors", error: "Errors" };

/** maxEvents is the node's limit for one response. */
const maxEvents = 1000;

export function EventsPage({ query }: { query: URLSearchParams }): VNode {
  const search = query.get("search") ?? "";
  const kind = oneOf(kinds, query.get("kind"), "");
  const severity = oneOf(severities, query.get("severity"), "");
  const limit = query.has("all") ? maxEvents : 100;
  const filter = { search: search.trim() || undefined, kind: kind || undefined, severity: severity || undefined };
  const params = { query: { ...filter, limit } };
  const events = useResource([params], (signal) => api.GET("/cluster/events", { params, signal }));
  const choose = (name: string) => (value: string) => navigate(withQuery({ [name]: value }), "replace");
  return (
    <Page title="Events" actions={<Filter label="Filter events" name="search" value={search} />}>
      <div class="event-filters">
        <Select label="Kind" options={kinds} value={kind} onChange={choose("kind")} />
        <Select label="Severity" options={severities} value={severity} onChange={choose("severity")} />
      </div>
      <div class="card all-events">
        <Loaded resource={events}>
          {(found) => (
            <>
              <Timeline found={found} filtered={Object.values(filter).some(Boolean)} />
              <div class="card-foot">
                <span class="muted">
                  {found.total > found.events.length
                    ? `${count(found.events.length)} of ${count(found.total)}. Changes are the last to be left out.`
                    : "Each node keeps its latest events until it restarts."}
                  {found.total > maxEvents && " Use the filters to see the others."}
                </span>
                {found.total > limit && limit < maxEvents && (
                  <a class="button" href={withQuery({ all: 1 })}>
                    Show more
                  </a>
                )}
              </div>
            </>
          )}
        </Loaded>
      </div>
    </Page>
  );
}

export function RecentEvents(): VNode {
  const events = useResource([], (signal) => api.GET("/cluster/events", { params: { query: { limit: 30 } }, signal }));
  return (
    <Card title="Recent events" aside={<a href={href(["events"])}>All events</a>}>
      <Loaded resource={events}>{(found) => <Timeline found={found} />}</Loaded>
    </Card>
  );
}

/** Kind links to the page about the event's subject, which offers the undo of a deletion. A client may have gone. */
function Kind({ event: { kind, group, topic } }: { event: Event }): VNode {
  if (kind === "client") return <a href={href(["clients"], { since: "24h" })}>{kind}</a>;
  if (topic) return <a href={href(["topics", topic])}>{kind}</a>;
  return group ? <a href={href([kind === "queue" ? "queues" : "groups", group])}>{kind}</a> : <>{kind}</>;
}

function Timeline({ found, filtered }: { found: EventList; filtered?: boolean }): VNode {
  const { events, missing_nodes: missing } = found;
  const none = missing.length > 0 ? "No events are available" : "Nothing has happened yet";
  return (
    <>
      {events.length === 0 ? (
        <Empty title={filtered ? "No event matches the filters" : none} />
      ) : (
        <ol class="events" tabIndex={0} aria-label="Events, newest first">
          {events.map((event) => (
            <li key={`${event.time_ms} ${event.message}`} class={event.severity}>
              <p class="muted small">
                <Time ms={event.time_ms} /> · <Kind event={event} />
                {event.severity !== "info" && ` · ${event.severity}`}
              </p>
              <p>
                <Text>{event.message}</Text>
              </p>
            </li>
          ))}
        </ol>
      )}
      {missing.length > 0 && (
        <p class="card-foot muted small">
          <Text>{`Events recorded only by ${list(missing)} are missing.`}</Text>
        </p>
      )}
    </>
  );
}
