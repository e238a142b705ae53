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

export function FitnessBadge({ fitness }: { fitness: Fitness }): VNode {
  const [tone, label] = badges[fitness.state];
  return <Badge tone={tone}>{label}</Badge>;
}

/** LeadershipLimits names the nodes that lead less than their share without being a problem. */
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

function limitsOf({ id, cordoned, fitness: f }: Node): string[] {
  const limits = cordoned ? [`${id} is cordoned, so leaders are kept off it.`] : [];
  if (f.state === "waiting" || f.state === "on_trial") {
    const receives = f.state === "waiting" || cordoned ? "no leaderships yet" : "one leadership at a time";
    const relapses = f.relapses > 0 ? `; ${plural(f.relapses, "relapse")}` : "";
    limits.push(`${id} is recovering (${f.causes.join(", ")}${relapses}), and receives ${receives}.`);
  }
  return limits;
}
