import type { VNode } from "preact";
import { api, request } from "../../api/client";
import type { Cluster, Disk as DiskUsage, Node, Shard } from "../../api/schema";
import { Action } from "../../components/dialog";
import { Card, Meter } from "../../components/layout";
import { Badge, Text } from "../../components/text";
import { bytes, numbered, plural, recent, sentence } from "../../format";
import { useCan } from "../../session";
import { FitnessBadge, fitnessOf } from "./fitness";

const shownRoles = ["leader", "follower", "lagging", "stalled", "down"] as const;

interface Props {
  cluster: Cluster;
  /** The status could not be refreshed, so the nodes may be in any state. */
  stale: boolean;
  onChange: () => void;
}

/** Nodes draws each node with a cell for every shard. A shard has the same position on all nodes. */
export function Nodes({ cluster, stale, onChange }: Props): VNode {
  return (
    <Card
      title="Nodes and their shards"
      aside={
        <ul class="legend">
          {shownRoles.map((role) => (
            <li key={role}>
              <span class={`shard key ${role}`} /> {role}
            </li>
          ))}
        </ul>
      }
    >
      <div class="nodes">
        {cluster.nodes.map((node) => (
          <NodeBox key={node.id} node={node} cluster={cluster} stale={stale} onChange={onChange} />
        ))}
      </div>
    </Card>
  );
}

/** Gossip needs several seconds to declare a node dead, but a failed request shows it immediately. */
export const isUp = (node: Node): boolean => node.alive && node.responsive;

type Role = (typeof shownRoles)[number] | "absent";

function roleOf(shard: Shard, node: Node): Role {
  const replica = shard.replicas.find((r) => r.node === node.id);
  if (!replica) return "absent";
  if (shard.leader === node.id && shard.stalled) return "stalled";
  if (!isUp(node)) return "down";
  if (shard.leader === node.id) return "leader";
  return replica.lagging ? "lagging" : "follower";
}

function describeShard(shard: Shard, cluster: Cluster): string {
  if (cluster.unreported_shards?.includes(shard.shard)) return `Shard ${shard.shard}: no replica responded`;
  const leader = shard.leader ? `led by ${shard.leader}` : "no leader";
  const backlog = `${bytes(shard.upload_backlog_bytes)} to upload`;
  const state = shard.state === "active" ? "" : ` (${shard.state})`;
  return `Shard ${shard.shard}${state}: ${leader}, ${plural(shard.partitions, "partition")}, ${backlog}`;
}

function describeRoles(node: Node, shards: Shard[]): string {
  const of = (role: Role): number[] => shards.filter((s) => roleOf(s, node) === role).map((s) => s.shard);
  const roles = shownRoles.filter((role) => of(role).length > 0);
  return roles.map((role) => `${role}: ${numbered("shard", of(role))}`).join("; ") || "no shards";
}

function NodeBox({ node, cluster, stale, onChange }: Props & { node: Node }): VNode {
  const canAlter = useCan("alter_cluster");
  const fitness = fitnessOf(node);
  const unfit = fitness.state === "unfit";
  const facts = [
    node.zone && `zone ${node.zone}`,
    isUp(node)
      ? `leads ${node.leaders} of ${plural(node.replicas, "shard")}`
      : `holds ${plural(node.replicas, "shard")}`,
    cluster.metadata.leader === node.id && `metadata leader${cluster.metadata.stalled ? " (stalled)" : ""}`,
  ];
  return (
    <section class={`node ${isUp(node) && !unfit ? "" : "faulty"}`} aria-label={`Node ${node.id}`}>
      <div class="node-head">
        <h3 title={node.version && `Version ${node.version}`}>
          <Text>{node.id}</Text>
        </h3>
        {stale ? (
          <Badge tone="neutral">Unknown</Badge>
        ) : isUp(node) ? (
          <Badge tone="good">Up</Badge>
        ) : (
          <Badge tone="bad">{node.alive ? "Not responding" : "Down"}</Badge>
        )}
        {node.alive && !stale && <FitnessBadge fitness={fitness} />}
        {node.cordoned && <Badge tone="warning">Cordoned</Badge>}
        {node.state !== "active" && <Badge tone="warning">{node.state}</Badge>}
      </div>
      <p class="muted small">
        <Text>{facts.filter(Boolean).join(" · ")}</Text>
      </p>
      {unfit && (
        <p class="fault">
          <Text>{sentence(fitness.description ?? "")}</Text>
        </p>
      )}
      {node.log_output_blocked && <p class="fault">It cannot write its log output or its audit file.</p>}
      <div
        class={`shards ${cluster.shards.length > 48 ? "many" : ""}`}
        role="img"
        aria-label={describeRoles(node, cluster.shards)}
      >
        {cluster.shards.map((shard) => (
          <span key={shard.shard} class={`shard ${roleOf(shard, node)}`} title={describeShard(shard, cluster)}>
            {shard.shard}
          </span>
        ))}
      </div>
      {node.disk && <Disk disk={node.disk} />}
      {!stale && <Impact node={node} state={cluster.state} />}
      {canAlter && (
        <div class="node-actions">
          <CordonAction node={node} last={cluster.nodes.every((n) => n === node || n.cordoned)} onChange={onChange} />
          <DrainAction node={node} onChange={onChange} />
        </div>
      )}
    </section>
  );
}

function Disk({ disk }: { disk: DiskUsage }): VNode {
  const used = 1 - disk.free_bytes / Math.max(disk.total_bytes, 1);
  return (
    <div class="small" title={`The disk has ${bytes(disk.total_bytes)}.`}>
      <Meter fraction={used} tone={used > 0.9 ? "bad" : "neutral"} />
      <span class="muted">
        Disk: {bytes(disk.free_bytes)} free, {bytes(disk.log_bytes)} of logs
      </span>
    </div>
  );
}

function Impact({ node, state }: { node: Node; state: Cluster["state"] }): VNode | null {
  if (!isUp(node)) {
    if (node.alive && fitnessOf(node).state === "unfit") return null;
    return (
      <p class="impact bad">
        {node.down_since_ms ? `Down since ${recent(node.down_since_ms)}.` : "It may have stopped."}
      </p>
    );
  }
  const { metadata, shards } = node.stop_impact;
  if (!metadata && shards.length === 0) {
    return state === "unavailable" ? null : <p class="impact muted">Can stop without an outage.</p>;
  }
  const lost = [...(shards.length > 0 ? [numbered("shard", shards)] : []), ...(metadata ? ["the metadata"] : [])];
  return <p class="impact warning">If it stops, {lost.join(" as well as ")} will be unavailable.</p>;
}

function CordonAction({ node, last, onChange }: { node: Node; last: boolean; onChange: () => void }): VNode {
  const params = { path: { node: node.id }, query: { if_id: node.membership_id } };
  const label = node.cordoned ? "Uncordon" : "Cordon";
  const path = node.cordoned ? "/cluster/nodes/{node}/uncordon" : "/cluster/nodes/{node}/cordon";
  return (
    <Action
      key={label}
      label={label}
      title={`${label} ${node.id}`}
      look="quiet"
      run={() => request((signal) => api.POST(path, { params, signal }))}
      onDone={onChange}
    >
      <p>
        {node.cordoned
          ? "The node receives leaderships again, if it is fit."
          : last
            ? "No other node is uncordoned, so this node keeps its leaderships until you uncordon one."
            : "The node keeps its replicas, but transfers its leaderships and receives no new ones until you uncordon it."}
      </p>
    </Action>
  );
}

function DrainAction({ node, onChange }: { node: Node; onChange: () => void }): VNode {
  const params = { path: { node: node.id }, query: { if_id: node.membership_id } };
  if (node.state === "active") {
    return (
      <Action
        label="Drain"
        title={`Drain ${node.id}`}
        look="quiet"
        confirmName={node.id}
        run={() => request((signal) => api.POST("/cluster/nodes/{node}/drain", { params, signal }))}
        onDone={onChange}
      >
        <p>
          The node's replicas and leaderships move to other nodes, and it receives no new ones until you undrain it.
        </p>
      </Action>
    );
  }
  return (
    <Action
      label="Undrain"
      title={`Undrain ${node.id}`}
      look="quiet"
      run={() => request((signal) => api.POST("/cluster/nodes/{node}/undrain", { params, signal }))}
      onDone={onChange}
    >
      <p>The node becomes active again, and receives replicas and leaderships.</p>
    </Action>
  );
}
