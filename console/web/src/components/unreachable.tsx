import type { VNode } from "preact";
import { api } from "../api/client";
import { useResource, type Resource } from "../api/resource";
import type { Node, Session } from "../api/schema";
import { clock } from "../format";
import { Text } from "./text";

/** The addresses of the other nodes rarely change, and are needed only once this node is gone. */
const nodesPollMs = 300_000;

/** UnreachableBanner says that the node that serves the page has stopped responding, and links to the other nodes. */
export function UnreachableBanner({ session }: { session: Resource<Session> }): VNode {
  const down = session.error?.reason === "UNREACHABLE";
  const self = session.data?.node_id ?? "";
  return (
    <div role="alert">
      {session.data?.actions.includes("describe_cluster") ? (
        <WithOtherNodes self={self} down={down} sinceMs={session.loadedMs} />
      ) : (
        down && <Message self={self} sinceMs={session.loadedMs} others={[]} />
      )}
    </div>
  );
}

function WithOtherNodes({ self, down, sinceMs }: { self: string; down: boolean; sinceMs?: number }): VNode | null {
  const cluster = useResource([], (signal) => api.GET("/cluster", { signal }), nodesPollMs);
  const nodes = cluster.data?.nodes ?? [];
  // Behind a proxy or a port forward, the browser probably cannot reach the nodes' own addresses.
  const direct = nodes.some((n) => n.id === self && n.listeners.http?.endsWith(`:${location.port}`));
  const others = direct ? nodes.filter((n) => n.id !== self && n.listeners.http) : [];
  return down ? <Message self={self} sinceMs={sinceMs} others={others} /> : null;
}

function Message({ self, sinceMs, others }: { self: string; sinceMs?: number; others: Node[] }): VNode {
  return (
    <div class="notice bad unreachable">
      <strong>
        Node <Text>{self}</Text>, which serves this page, is not responding.
      </strong>{" "}
      The page shows what it knew at {clock(sinceMs ?? Date.now())}, and recovers when the node is back.
      {others.slice(0, 4).map((n) => (
        <a key={n.id} class="button" href={`//${n.listeners.http ?? ""}${location.pathname}${location.search}`}>
          Open on <Text>{n.id}</Text>
        </a>
      ))}
    </div>
  );
}
