import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Cluster, Fitness } from "../../api/schema";
import { FirstSteps } from "../../components/first-steps";
import { Card, Page, Stat, Stats } from "../../components/layout";
import { Panels, useDashboard } from "../../components/panel";
import { Empty, Loaded, Unchecked } from "../../components/states";
import { Text } from "../../components/text";
import { bytes, count, duration, recent, sentence, unknown } from "../../format";
import { href } from "../../router";
import { useCan } from "../../session";
import { RecentEvents } from "../events";
import { GroupTable } from "../groups/list";
import { MirrorProblems } from "../mirrors/list";
import { fitnessOf, LeadershipLimits } from "./fitness";
import { isUp, Nodes } from "./nodes";

export function OverviewPage(): VNode {
  return (
    <Page title="Overview">
      {useCan("describe_cluster") ? (
        <Overview />
      ) : (
        <Empty title="You do not have permission to describe the cluster">
          <p>
            You can open the <a href={href(["topics"])}>topics</a> and <a href={href(["groups"])}>groups</a> that you
            have permissions for.
          </p>
        </Empty>
      )}
    </Page>
  );
}

function Overview(): VNode {
  const cluster = useResource([], (signal) => api.GET("/cluster", { signal }));
  const groups = useResource([], (signal) =>
    api.GET("/groups", { params: { query: { sort: "lag", limit: 5 } }, signal }),
  );
  const mirrors = useResource([], (signal) => api.GET("/mirrors", { signal }));
  const charts = useDashboard("overview", {
    panel: ["producer-throughput", "consumer-throughput", "producer-latency"],
  });
  const stale = cluster.error !== undefined;
  return (
    <Loaded resource={cluster}>
      {(c) => (
        <>
          <Verdict cluster={c} stale={stale} />
          <MirrorProblems mirrors={mirrors.data?.mirrors ?? []} />
          <Unchecked resource={mirrors} what="the mirrors" />
          {c.nodes.length > 0 && (
            <div class="columns">
              <div class="stack">
                <Nodes cluster={c} stale={stale} onChange={cluster.reload} />
                {c.topics === 0 && !c.outdated ? (
                  <Card title="There are no topics yet">
                    <FirstSteps />
                  </Card>
                ) : (
                  <Panels resource={charts} compact />
                )}
                {c.topics > 0 && (
                  <Card title="Groups with the most lag" aside={<a href={href(["groups"])}>All groups</a>}>
                    <Loaded resource={groups}>{(list) => <GroupTable list={list} />}</Loaded>
                  </Card>
                )}
              </div>
              <RecentEvents />
            </div>
          )}
        </>
      )}
    </Loaded>
  );
}

const verdicts = {
  ok: { tone: "good", title: "Healthy", summary: "Every shard accepts writes, and all nodes and replicas are up." },
  degraded: {
    tone: "warning",
    title: "Degraded",
    summary: "Every shard still accepts writes, but there is a problem.",
  },
  unavailable: { tone: "bad", title: "Unavailable", summary: "Some or all writes are failing." },
};

function Verdict({ cluster: c, stale }: { cluster: Cluster; stale: boolean }): VNode {
  const last = verdicts[c.state];
  const verdict = stale
    ? {
        tone: "neutral",
        title: "Unknown",
        summary: `The cluster was ${last.title.toLowerCase()} at ${recent(c.time_ms)}.`,
      }
    : last;
  const since = c.outdated_since_ms;
  const withFitness = (state: Fitness["state"]): number => c.nodes.filter((n) => fitnessOf(n).state === state).length;
  const unassessed = withFitness("unknown");
  return (
    <section class={`card verdict ${verdict.tone}`} aria-label="Cluster status">
      <div>
        <div role="status">
          <h2>{verdict.title}</h2>
          <p class="muted">{verdict.summary}</p>
        </div>
        {c.problems.length > 0 && (
          <ul class="problems">
            {c.problems.map((problem) => (
              <li key={problem}>
                <Text>{sentence(problem)}</Text>
              </li>
            ))}
          </ul>
        )}
        <LeadershipLimits cluster={c} />
        {c.outdated && (
          <p class="notice warning">
            Node <Text>{c.node_id}</Text> cannot reach a metadata leader. This is what it knows
            {since
              ? ` as of ${recent(since)}, ${duration(Math.round((c.time_ms - since) / 1000))} ago`
              : " from its own disk"}
            .
          </p>
        )}
      </div>
      <Stats>
        <Stat label="Nodes up">{stale ? unknown : `${c.nodes.filter(isUp).length} of ${c.nodes.length}`}</Stat>
        <Stat label="Fit to lead" note={unassessed > 0 ? `${unassessed} unknown` : undefined}>
          {stale || unassessed === c.nodes.length ? unknown : `${withFitness("fit")} of ${c.nodes.length}`}
        </Stat>
        <Stat label="Metadata voters" note={`Quorum is ${c.metadata.quorum}`}>
          {stale ? unknown : `${count(c.metadata.current)} in sync`}
        </Stat>
        <Stat label="Topics">
          <a href={href(["topics"])}>{count(c.topics)}</a>
        </Stat>
        <Stat label="Partitions">{count(c.partitions)}</Stat>
        <Stat label="Upload backlog">{c.unreported_shards?.length ? unknown : bytes(c.upload_backlog_bytes)}</Stat>
      </Stats>
    </section>
  );
}
