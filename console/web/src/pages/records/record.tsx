import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import { Page } from "../../components/layout";
import { Loaded } from "../../components/states";
import { href } from "../../router";
import { RecordDetail } from "./detail";

export function RecordPage({ topic, partition, offset }: { topic: string; partition: string; offset: string }): VNode {
  const params = { path: { topic, partition: Number(partition), offset }, query: { decode: true } };
  const record = useResource(
    [params],
    (signal) => api.GET("/topics/{topic}/partitions/{partition}/records/{offset}", { params, signal }),
    0,
  );
  return (
    <Page
      title={`Partition ${partition}, offset ${offset}`}
      parents={[
        { label: "Topics", href: href(["topics"]) },
        { label: topic, href: href(["topics", topic]) },
      ]}
      actions={
        <a class="button" href={href(["topics", topic, "records"], { from: "offset", partition, offset })}>
          Read on from here
        </a>
      }
    >
      <div class="card">
        <Loaded resource={record}>{(r) => <RecordDetail topic={topic} record={r} />}</Loaded>
      </div>
    </Page>
  );
}
