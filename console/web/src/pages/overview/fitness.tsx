import type { VNode } from "preact";
import type { Fitness, Node } from "../../api/schema";
import { Badge, Text, type Tone } from "../../components/text";
import { plural } from "../../format";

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
export function LeadershipLimits({ nodes }: { nodes: Node[] }): VNode {
  return (
    <>
      {nodes.flatMap(limitsOf).map((text) => (
        <p key={text} class="muted">
          <Text>{text}</Text>
        </p>
      ))}
    </>
  );
}

function limitsOf(node: Node): string[] {
  const { id, cordoned } = node;
  const f = fitnessOf(node);
  const limits = cordoned ? [`${id} is cordoned, so leaders are kept off it.`] : [];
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
