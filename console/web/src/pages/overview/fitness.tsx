import type { VNode } from "preact";
import type { Cluster, Fitness, Node } from "../../api/schema";
import { Badge, Text, type Tone } from "../../components/text";
import { list, plural } from "../../format";

const badges: Record<Fitness["state"], [Tone, string]> = {
  fit: ["good", "Fit"],
  unfit: ["bad", "Unfit to lead"],
  waiting: ["warning", "Recovering"],
  on_trial: ["warning", "On trial"],
  unknown: ["neutral", "Fitness unknown"],
};

/** fitnessOf is unknown if an older node omits the field, or if a node that last announced "fit" does not respond. */
export function fitnessOf({ fitness, responsive }: { fitness?: Fitness; responsive: boolean }): Fitness {
  return fitness && (responsive || fitness.state !== "fit") ? fitness : { state: "unknown", causes: [], relapses: 0 };
}

export function FitnessBadge({ fitness }: { fitness: Fitness }): VNode {
  const [tone, label] = badges[fitness.state];
  return <Badge tone={tone}>{label}</Badge>;
}

/** LeadershipLimits names the nodes that are busy, or lead less than their share, without being a problem. */
export function LeadershipLimits({ cluster }: { cluster: Cluster }): VNode {
  return (
    <>
      {cluster.nodes
        .flatMap((node) => limitsOf(node, cluster))
        .map((text) => (
          <p key={text} class="muted">
            <Text>{text}</Text>
          </p>
        ))}
    </>
  );
}

/** describeCordon says what the node leads, because a cordon never leaves a shard without a leader. */
function describeCordon(node: Node, cluster: Cluster): string {
  const led = [
    ...(node.leaders > 0 ? [plural(node.leaders, "shard")] : []),
    ...(cluster.metadata.leader === node.id ? ["the metadata"] : []),
  ];
  if (led.length === 0) return `${node.id} is cordoned, and leads nothing.`;
  const cause = cluster.nodes.every((n) => n.cordoned)
    ? "because all nodes are cordoned"
    : "until another node can take over";
  return `${node.id} is cordoned, but still leads ${list(led)}, ${cause}.`;
}

function limitsOf(node: Node, cluster: Cluster): string[] {
  const { id, cordoned } = node;
  const f = fitnessOf(node);
  const limits = cordoned ? [describeCordon(node, cluster)] : [];
  if (node.busy) {
    const topic = node.busiest_topic ? ` Its busiest topic is ${node.busiest_topic}.` : "";
    const user = node.heaviest_client_user ? ` of user ${node.heaviest_client_user}` : "";
    const client = node.heaviest_client ? ` Its heaviest client is ${node.heaviest_client}${user}.` : "";
    limits.push(`${id} is busy: ${node.busy}.${topic}${client}`);
  }
  if (f.state === "waiting" || f.state === "on_trial") {
    const receives = f.state === "waiting" || cordoned ? "no leaderships yet" : "one leadership at a time";
    const relapses = f.relapses > 0 ? `; ${plural(f.relapses, "relapse")}` : "";
    limits.push(`${id} is recovering (${f.causes.join(", ")}${relapses}), and receives ${receives}.`);
  }
  return limits;
}
