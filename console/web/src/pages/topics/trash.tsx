import type { VNode } from "preact";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { DeletedTopic, DeletedTopicList } from "../../api/schema";
import { Action } from "../../components/dialog";
import { Page } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Pager, Table, type Column } from "../../components/table";
import { Text, Time } from "../../components/text";
import { bytes, count, duration, plural } from "../../format";
import { href } from "../../router";
import { useCan } from "../../session";
import { RestoreTopic, shortId } from "./restore";

const columns: Column<DeletedTopic>[] = [
  {
    title: "Topic",
    cell: (t) => (
      <>
        <span class="name">
          <Text>{t.name}</Text>
        </span>
        <p class="muted small narrow-only">
          <code>{shortId(t)}</code>, {bytes(t.size_bytes)}, deleted <Time ms={t.deleted_ms} /> by{" "}
          <Text>{t.deleted_by}</Text>, restorable until <Time ms={t.expires_ms} />
        </p>
      </>
    ),
  },
  { title: "ID", secondary: true, cell: (t) => <code title={t.uuid}>{shortId(t)}</code> },
  { title: "Deleted", secondary: true, cell: (t) => <Time ms={t.deleted_ms} /> },
  { title: "By", secondary: true, cell: (t) => <Text>{t.deleted_by}</Text> },
  { title: "Partitions", kind: "number", secondary: true, cell: (t) => count(t.partitions) },
  { title: "Size", kind: "number", secondary: true, cell: (t) => bytes(t.size_bytes) },
  { title: "Restorable until", secondary: true, cell: (t) => <Time ms={t.expires_ms} /> },
];

function describeWindow({ undelete_window_ms: ms }: DeletedTopicList): string {
  return ms > 0
    ? `A deleted topic can be restored for ${duration(ms / 1000)}, with its records, its groups' offsets and its queues.`
    : "Deletions are permanent, because --undelete-window is 0 or the cluster's upgrade is not finished.";
}

export function DeletedTopicsPage({ query }: { query: URLSearchParams }): VNode {
  const cursor = query.get("cursor") ?? undefined;
  const name = query.get("name") ?? undefined;
  const params = { query: { name, cursor, limit: 50 } };
  const trash = useResource([params], (signal) => api.GET("/deleted-topics", { params, signal }));
  const actions: Column<DeletedTopic> = {
    title: "Actions",
    kind: "actions",
    cell: (t) => (
      <>
        <RestoreTopic topic={t} look="quiet" /> <DeletePermanently topic={t} onDone={trash.reload} />
      </>
    ),
  };
  const shown = useCan("alter_cluster") ? [...columns, actions] : columns;
  return (
    <Page
      title="Deleted topics"
      parents={[{ label: "Topics", href: href(["topics"]) }]}
      actions={name && <a href={href(["deleted-topics"])}>Show all names</a>}
    >
      <div class="card">
        <Loaded resource={trash}>
          {(page) => (
            <>
              {page.outdated && (
                <p class="notice warning">This node cannot reach the metadata leader, so the list may be outdated.</p>
              )}
              {page.total === 0 ? (
                <Empty title={`There are no deleted topics${name ? " of this name" : ""}`}>
                  {describeWindow(page)}
                </Empty>
              ) : (
                <>
                  <p class="notice">{describeWindow(page)}</p>
                  <Table label="Deleted topics" columns={shown} rows={page.topics} rowKey={(t) => t.uuid} />
                  <Pager page={page} shown={page.topics.length} cursor={cursor} />
                </>
              )}
            </>
          )}
        </Loaded>
      </div>
    </Page>
  );
}

function DeletePermanently({ topic, onDone }: { topic: DeletedTopic; onDone: () => void }): VNode {
  const params = { path: { topic: topic.name } };
  // Someone else may restore the topic while the dialog is open.
  const body = { id: topic.uuid, deleted_only: true };
  return (
    <Action
      label="Delete"
      title={`Delete ${topic.name} (${shortId(topic)}) permanently`}
      submitLabel="Delete permanently"
      look="quiet"
      confirmName={topic.name}
      run={() => request((signal) => api.POST("/topics/{topic}/delete-permanently", { params, body, signal }))}
      onDone={onDone}
    >
      <p>
        This ends the undelete window of the topic, which has {plural(topic.partitions, "partition")}. Its records
        cannot be restored afterward. Other topics of the same name are not affected.
      </p>
    </Action>
  );
}
