import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { api } from "../../api/client";
import { useResource, type Resource } from "../../api/resource";
import type { Topic } from "../../api/schema";
import { oneOf } from "../../components/form";
import { Page, Stat, Stats, Tabs } from "../../components/layout";
import { Empty, Incomplete, Loaded } from "../../components/states";
import { Pager } from "../../components/table";
import { bytes, bytesPerSecond, count, money, perSecond } from "../../format";
import { href, navigate, withQuery } from "../../router";
import { useCan, useRestricted } from "../../session";
import { GroupTable } from "../groups/list";
import { MirrorLink, readOnlyReason } from "../mirrors/states";
import { Records } from "../records/browser";
import { WriteRecord } from "../records/write";
import { Blockers } from "../transactions/blockers";
import { TopicClients } from "./clients";
import { Configs } from "./configs";
import { DeleteTopic } from "./delete";
import { DeletedTopic } from "./deleted";
import { ShownTopic } from "./identity";
import { TopicBadges } from "./list";
import { Partitions } from "./partitions";
import { Protection } from "./protection";
import { TopicSchemas } from "./schemas";
import { Usage } from "./usage";

const tabs = {
  records: "Records",
  usage: "Usage",
  partitions: "Partitions",
  groups: "Groups",
  clients: "Clients",
  configs: "Configs",
};

interface Props {
  name: string;
  tab?: string;
  query: URLSearchParams;
}

export function TopicPage({ name, tab, query }: Props): VNode {
  const params = { path: { topic: name } };
  const latest = useResource([name], (signal) => api.GET("/topics/{topic}", { params, signal }));
  const topic = useUnlessInDialog(latest);
  const { data: t, reload } = topic;
  const replaced = useReplacement(t);
  return (
    <Page
      title={name}
      parents={[{ label: "Topics", href: href(["topics"]) }]}
      badge={t && <TopicBadges topic={t} />}
      actions={
        <>
          {t?.actions.includes("alter_configs") && <Protection topic={t} onDone={reload} />}
          {t?.actions.includes("delete") && <DeleteTopic topic={t} />}
        </>
      }
    >
      {replaced && (
        <p class="notice warning" role="status">
          Another topic has taken this name since you opened the page, which now shows that topic.
        </p>
      )}
      {(t ?? topic.error?.reason === "TOPIC_NOT_FOUND") && (
        <DeletedTopic key={t?.incarnation} name={name} succeeded={t !== undefined} />
      )}
      <Loaded resource={topic}>
        {(t) => (
          <ShownTopic.Provider key={t.incarnation} value={t}>
            <Content topic={t} tab={tab} query={query} onChange={reload} />
          </ShownTopic.Provider>
        )}
      </Loaded>
    </Page>
  );
}

/** useUnlessInDialog keeps a topic that is gone while a dialog is open, which would vanish as if it had succeeded. */
function useUnlessInDialog(latest: Resource<Topic>): Resource<Topic> {
  const [shown, setShown] = useState(latest.data);
  if (shown && shown.incarnation !== latest.data?.incarnation && document.querySelector("dialog[open]")) {
    return { ...latest, data: shown, error: undefined };
  }
  if (shown !== latest.data) setShown(latest.data);
  return latest;
}

/** useReplacement reports whether the page began with another topic, and then drops that topic's cursor. */
function useReplacement(topic?: Topic): boolean {
  const uuid = topic?.uuid;
  const [first, setFirst] = useState(uuid);
  if (first === undefined && uuid !== undefined) setFirst(uuid);
  const replaced = first !== undefined && uuid !== undefined && uuid !== first;
  useEffect(() => {
    if (replaced) navigate(withQuery({ cursor: undefined }), "replace");
  }, [replaced, uuid]);
  return replaced;
}

function Content(props: { topic: Topic; tab?: string; query: URLSearchParams; onChange: () => void }): VNode {
  const { topic: t, query, onChange } = props;
  const tab = oneOf(tabs, props.tab, t.actions.includes("read") ? "records" : "usage");
  const hidden = [
    !t.actions.includes("read") && "records",
    !t.actions.includes("describe_configs") && "configs",
    !useCan("describe_cluster") && "clients",
  ];
  const cursor = query.get("cursor") ?? undefined;
  return (
    <>
      <div class="card">
        <Stats>
          <Stat label="Records in" note={bytesPerSecond(t.bytes_in_per_second)}>
            {perSecond(t.records_in_per_second)}
          </Stat>
          <Stat label="Records out">{perSecond(t.records_out_per_second)}</Stat>
          {/* Compaction and transactions leave gaps, so the span of the offsets only limits the number of records. */}
          <Stat label="Offsets" note="Records, markers and gaps">
            {count(t.records)}
          </Stat>
          <Stat label="Size">{bytes(t.size_bytes)}</Stat>
          <Stat label="Partitions">{count(t.partitions)}</Stat>
          <Stat label="Cost per month" note="Bucket storage, estimated">
            {money(t.monthly_cost)}
          </Stat>
        </Stats>
        <Incomplete shards={t.unavailable_shards} nodes={t.missing_nodes} />
        {t.mirror && (
          <p class="notice">
            The mirror <MirrorLink name={t.mirror} search={t.name} /> copies this topic, so it is read-only until it is
            promoted.
          </p>
        )}
        {t.protected && (
          <p class="notice">
            The config <code>deletion.protection.enable</code> rejects the deletion of this topic, trims, and the config
            changes that can delete records.
          </p>
        )}
        <Blockers topics={[t.name]} />
        <TopicSchemas topic={t} />
      </div>
      {tab !== "records" && hidden.includes("records") && t.actions.includes("write") && (
        <div class="toolbar-row">
          <WriteRecord topic={t.name} disabled={readOnlyReason(t)} onDone={onChange} />
        </div>
      )}
      <Tabs
        label="Topic"
        current={tabs[tab]}
        tabs={Object.entries(tabs)
          .filter(([id]) => !hidden.includes(id))
          .map(([id, label]) => ({ label, href: href(["topics", t.name, id]) }))}
      />
      {tab === "records" && <Records topic={t} query={query} onWrite={onChange} />}
      {tab === "usage" && <Usage topic={t} />}
      {tab === "partitions" && <Partitions topic={t} cursor={cursor} onChange={onChange} />}
      {tab === "groups" && <Groups topic={t.name} cursor={cursor} />}
      {tab === "clients" && <TopicClients topic={t.name} query={query} />}
      {tab === "configs" && <Configs topic={t} onChange={onChange} />}
    </>
  );
}

function Groups({ topic, cursor }: { topic: string; cursor?: string }): VNode {
  const params = { query: { topic, cursor, sort: "lag" as const } };
  const restricted = useRestricted();
  const groups = useResource([params], (signal) => api.GET("/groups", { params, signal }));
  return (
    <div class="card">
      <Loaded resource={groups}>
        {(list) =>
          list.total === 0 && list.unavailable_shards.length === 0 ? (
            <Empty title={`No consumer group ${restricted ? "that you may see " : ""}reads this topic`} />
          ) : (
            <>
              <GroupTable list={list} />
              <Pager page={list} shown={list.groups.length} cursor={cursor} />
            </>
          )
        }
      </Loaded>
    </div>
  );
}
