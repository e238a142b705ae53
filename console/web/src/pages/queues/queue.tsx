import type { VNode } from "preact";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Queue } from "../../api/schema";
import { Action } from "../../components/dialog";
import { oneOf } from "../../components/form";
import { Page, Stat, Stats, Tabs } from "../../components/layout";
import { Loaded } from "../../components/states";
import { count, plural } from "../../format";
import { href, navigate } from "../../router";
import { lagTime } from "../groups/badges";
import { Configs } from "./configs";
import { Drops, totalDrops } from "./drops";
import { queueParams } from "./identity";
import { DeadLetters } from "./letters";
import { Overview, Problems } from "./overview";
import { Redrive } from "./redrive";
import { Reset } from "./reset";
import { known, stateNames, states } from "./states";
import { Unsettled } from "./unsettled";

const tabs = { overview: "Overview", unsettled: "Unsettled", letters: "Dead letters", configs: "Configs" };

export function QueuePage(props: { name: string; tab?: string; query: URLSearchParams }): VNode {
  const { name, query } = props;
  const tab = oneOf(tabs, props.tab, "overview");
  const params = { path: { queue: name } };
  const queue = useResource([name], (signal) => api.GET("/queues/{queue}", { params, signal }));
  const q = queue.data;
  return (
    <Page
      title={name}
      parents={[{ label: "Queues", href: href(["queues"]) }]}
      reloading={queue.reloading}
      actions={
        <>
          {q?.actions.includes("redrive") && <Redrive queue={q} onDone={queue.reload} />}
          {q?.actions.includes("reset") && <Reset queue={q} onDone={queue.reload} />}
          {q?.actions.includes("delete") && (
            <Action
              label="Delete queue"
              confirmName={name}
              run={() => request((signal) => api.DELETE("/queues/{queue}", { params: queueParams(q), signal }))}
              onDone={() => navigate(href(["queues"]), "replace")}
            >
              <p>
                This permanently deletes the queue, its progress and its configs. The records and dead letters stay in
                their topics. Its Kafka consumers must be stopped first.
              </p>
              <LostJobs queue={q} />
            </Action>
          )}
        </>
      }
    >
      <Loaded resource={queue}>
        {(q) => (
          <>
            <div class="card">
              <Counts queue={q} />
              <Problems queue={q} />
              <Drops queue={q} />
            </div>
            <Tabs
              label="Queue"
              current={tabs[tab]}
              tabs={Object.entries(tabs)
                .filter(([id]) => id !== "configs" || q.configs.length > 0)
                .map(([id, label]) => ({ label, href: href(["queues", name, id]) }))}
            />
            {tab === "overview" && <Overview queue={q} />}
            {tab === "unsettled" && <Unsettled queue={q} query={query} />}
            {tab === "letters" && <DeadLetters queue={q} cursor={query.get("cursor") ?? undefined} />}
            {tab === "configs" && <Configs queue={q} onChange={queue.reload} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}

function LostJobs({ queue: q }: { queue: Queue }): VNode | null {
  const unsettled = stateNames.reduce((sum, state) => sum + q.counts[state], 0);
  const incomplete = known(q, 0) === undefined;
  if (unsettled === 0 && !incomplete) return null;
  return (
    <p class="notice bad">
      It discards {incomplete ? "an unknown number of unsettled jobs" : plural(unsettled, "unsettled job")}.
    </p>
  );
}

function Counts({ queue: q }: { queue: Queue }): VNode {
  return (
    <Stats>
      {stateNames.map((state) => (
        <Stat key={state} label={states[state].label} note={states[state].note}>
          <a href={href(["queues", q.name, "unsettled"], { state })}>{count(known(q, q.counts[state]))}</a>
        </Stat>
      ))}
      {q.dead_letter_topic && (
        <Stat label="Dead letters" note="Waiting for a redrive">
          <a href={href(["queues", q.name, "letters"])}>
            {count(q.hidden_topics && q.dead_letters === 0 ? undefined : q.dead_letters)}
          </a>
        </Stat>
      )}
      <Stat label="Dropped" note="Without a dead letter">
        {count(known(q, totalDrops(q)))}
      </Stat>
      <Stat label="Longest wait" note="Of a ready record">
        {lagTime(known(q, q.oldest_due_age_ms / 1000))}
      </Stat>
    </Stats>
  );
}
