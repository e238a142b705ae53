import type { VNode } from "preact";
import type { Resource } from "../../api/resource";
import type { Event, EventList } from "../../api/schema";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Text, Time } from "../../components/text";
import { list } from "../../format";
import { href } from "../../router";

/** Kind links to the page about the event's subject. A client may have gone since its event. */
function Kind({ event: { kind, group } }: { event: Event }): VNode {
  if (kind === "client") return <a href={href(["clients"], { since: "24h" })}>{kind}</a>;
  return group ? <a href={href([kind === "queue" ? "queues" : "groups", group])}>{kind}</a> : <>{kind}</>;
}

export function Events({ resource }: { resource: Resource<EventList> }): VNode {
  return (
    <Card title="Recent events">
      <Loaded resource={resource}>
        {({ events, missing_nodes: missing }) => (
          <>
            {events.length === 0 ? (
              <Empty title={missing.length > 0 ? "No events are available" : "Nothing has happened yet"} />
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
        )}
      </Loaded>
    </Card>
  );
}
