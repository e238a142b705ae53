import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Mirror } from "../../api/schema";
import { Card, Page } from "../../components/layout";
import { Panels, useDashboard } from "../../components/panel";
import { Loaded } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { Badge, Command, Text } from "../../components/text";
import { count, plural, sentence } from "../../format";
import { useSession } from "../../session";
import { MirrorLink, progressColumns, StateBadge } from "./states";

const columns: Column<Mirror>[] = [
  { title: "Mirror", cell: (m) => <MirrorLink name={m.name} /> },
  { title: "Source", secondary: true, cell: (m) => <Text>{m.spec.source.join(", ")}</Text> },
  {
    title: "State",
    cell: (m) => (
      <>
        <StateBadge state={m.state} />{" "}
        {m.stopped_topics > 0 && <Badge tone="bad">{`${count(m.stopped_topics)} stopped`}</Badge>}
      </>
    ),
  },
  { title: "Topics", kind: "number", secondary: true, cell: (m) => count(m.topics) },
  ...progressColumns(),
];

export function MirrorsPage(): VNode {
  const list = useResource([], (signal) => api.GET("/mirrors", { signal }));
  return (
    <Page title="Mirrors">
      <Loaded resource={list}>
        {({ mirrors }) =>
          mirrors.length === 0 ? (
            <NoMirrors />
          ) : (
            <>
              <MirrorProblems mirrors={mirrors} />
              <div class="card">
                <Table label="Mirrors" columns={columns} rows={mirrors} rowKey={(m) => m.name} />
              </div>
              <Charts />
            </>
          )
        }
      </Loaded>
    </Page>
  );
}

function Charts(): VNode {
  return <Panels resource={useDashboard("storage", { panel: ["mirror-throughput", "mirror-lag"] })} />;
}

function NoMirrors(): VNode {
  const { grpc_addr: addr } = useSession();
  return (
    <Card title="There are no mirrors">
      <div class="steps">
        <p>
          A mirror copies topics from Apache Kafka or from another StreamHouse cluster, and every record keeps its
          offset. Use one to move to this cluster, or to keep it as a standby.
        </p>
        <p>Mirrors are created on the command line. This command shows what one would copy:</p>
        <Command>
          {`streamhouse mirror create old --source HOST:9092 --topics '.*' --dry-run${addr ? ` --addr ${addr}` : ""}`}
        </Command>
        <p>
          Run it again without <code>--dry-run</code> to start copying.
        </p>
      </div>
    </Card>
  );
}

/** MirrorProblems names the mirrors that need an operator. */
export function MirrorProblems({ mirrors }: { mirrors: Mirror[] }): VNode {
  return (
    <>
      {mirrors
        .filter((m) => m.stopped_topics > 0 || m.error)
        .map((m) => (
          <p key={m.name} class="notice warning">
            The mirror <MirrorLink name={m.name} />{" "}
            {m.stopped_topics > 0 ? `has stopped copying ${plural(m.stopped_topics, "topic")}.` : "has a problem."}{" "}
            {m.error && <Text>{sentence(m.error)}</Text>}
          </p>
        ))}
    </>
  );
}
