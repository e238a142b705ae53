import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import type { SubjectSummary } from "../../api/schema";
import { Card, Page, Tabs } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Filter, Pager, Table, type Column } from "../../components/table";
import { Badge, Command, Text } from "../../components/text";
import { count } from "../../format";
import { withQuery } from "../../router";
import { useSession } from "../../session";
import { languages, levels, modes, subjectHref } from "./names";
import { NewSubject } from "./register";

const columns: Column<SubjectSummary>[] = [
  {
    title: "Subject",
    cell: (s) => (
      <>
        <a class="name" href={subjectHref(s.subject)}>
          <Text>{s.subject}</Text>
        </a>{" "}
        {s.deleted && <Badge tone="warning">deleted</Badge>}{" "}
        {s.mode !== "READWRITE" && <Badge tone="neutral">{modes[s.mode].toLowerCase()}</Badge>}
      </>
    ),
  },
  { title: "Type", cell: (s) => languages[s.latest.type] },
  { title: "Compatibility", secondary: true, cell: (s) => levels[s.compatibility] },
  { title: "Versions", kind: "number", cell: (s) => count(s.version_count) },
  { title: "Latest schema ID", kind: "number", secondary: true, cell: (s) => s.latest.schema_id },
];

export function SchemasPage({ query }: { query: URLSearchParams }): VNode {
  const search = query.get("search") ?? "";
  const topic = query.get("topic") ?? undefined;
  const cursor = query.get("cursor") ?? undefined;
  const deleted = query.has("deleted");
  const params = { query: { search: search.trim() || undefined, topic, deleted, cursor, limit: 50 } };
  const subjects = useResource([params], (signal) => api.GET("/subjects", { params, signal }));
  const current = { label: "Current", href: withQuery({ deleted: undefined, cursor: undefined }) };
  const all = { label: "Including deleted", href: withQuery({ deleted: 1, cursor: undefined }) };
  return (
    <Page
      title={topic ? `Schemas of ${topic}` : "Schemas"}
      actions={
        <>
          <Filter label="Filter subjects" name="search" value={search} />
          {subjects.data?.actions.includes("write") && <NewSubject />}
        </>
      }
    >
      <Tabs label="Subjects" tabs={[current, all]} current={(deleted ? all : current).label} />
      {subjects.data?.total === 0 && search === "" && !topic ? (
        <FirstSchema />
      ) : (
        <div class="card">
          <Loaded resource={subjects}>
            {(page) =>
              page.total === 0 ? (
                <Empty title="No subject matches the filter" />
              ) : (
                <>
                  <Table label="Subjects" columns={columns} rows={page.subjects} rowKey={(s) => s.subject} />
                  <Pager page={page} shown={page.subjects.length} cursor={cursor} />
                </>
              )
            }
          </Loaded>
        </div>
      )}
    </Page>
  );
}

function FirstSchema(): VNode {
  const enforced = useSession().security_mode === "enforce";
  const token = enforced ? ' -H "Authorization: Bearer $STREAMHOUSE_TOKEN"' : "";
  const body = JSON.stringify({ schema: '"string"' });
  return (
    <Card title={enforced ? "There are no subjects that you may read" : "There are no schemas yet"}>
      <div class="steps">
        <p>
          Every node is a schema registry for Avro, Protobuf and JSON Schema. Give your serializers this address as{" "}
          <code>schema.registry.url</code>, and they register their schemas:
        </p>
        <Command>{location.origin}</Command>
        <p>Or register one yourself, here for the values of the topic greetings:</p>
        <Command>{`curl${token} ${location.origin}/subjects/greetings-value/versions --json '${body}'`}</Command>
      </div>
    </Card>
  );
}
