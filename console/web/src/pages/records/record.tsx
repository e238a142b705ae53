import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import { Page } from "../../components/layout";
import { Loaded } from "../../components/states";
import { href } from "../../router";
import { DeletedTopic } from "../topics/deleted";
import { ShownTopic } from "../topics/identity";
import { RecordDetail } from "./detail";
import { UncommittedNotice } from "./list";
import { parseReading, readingParams } from "./selection";
import { ReadingOptions } from "./toolbar";

interface Props {
  topic: string;
  partition: string;
  offset: string;
  query: URLSearchParams;
}

export function RecordPage({ topic, partition, offset, query }: Props): VNode {
  const reading = parseReading((name) => query.get(name));
  const described = useResource(
    [topic],
    (signal) => api.GET("/topics/{topic}", { params: { path: { topic } }, signal }),
    0,
  );
  const writable = described.data?.actions.includes("write") ?? false;
  const params = { path: { topic, partition: Number(partition), offset }, query: readingParams(reading) };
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
        <a class="button" href={href(["topics", topic, "records"], { from: "offset", partition, offset, ...reading })}>
          Read on from here
        </a>
      }
    >
      <ReadingOptions reading={reading} />
      <UncommittedNotice reading={reading} />
      {record.error?.reason === "TOPIC_NOT_FOUND" && <DeletedTopic name={topic} />}
      <div class="card">
        <Loaded resource={record}>
          {(r) => (
            <ShownTopic.Provider value={described.data}>
              <RecordDetail topic={topic} reading={reading} writable={writable} record={r} />
            </ShownTopic.Provider>
          )}
        </Loaded>
      </div>
    </Page>
  );
}
