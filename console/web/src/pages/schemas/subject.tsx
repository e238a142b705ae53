import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { api, request } from "../../api/client";
import { useResource, type Resource } from "../../api/resource";
import type { SubjectDetails, VersionDetails, VersionHeader } from "../../api/schema";
import { Action, ActionForm, DialogButton } from "../../components/dialog";
import { Select } from "../../components/form";
import { Card, Page, Stat, Stats } from "../../components/layout";
import { Loaded } from "../../components/states";
import { Pager, Table, type Column } from "../../components/table";
import { Badge, CopyButton, Text } from "../../components/text";
import { count } from "../../format";
import { href, navigate, withQuery } from "../../router";
import { languages, levelMeanings, levels, modes, SubjectLink } from "./names";
import { NewVersion } from "./register";
import { Changes, formatSchema, Source } from "./source";

export function SubjectPage({ name, query }: { name: string; query: URLSearchParams }): VNode {
  const params = { query: { subject: name, cursor: query.get("cursor") ?? undefined, limit: 1000 } };
  const subject = useResource([params], (signal) => api.GET("/subjects/describe", { params, signal }));
  const s = subject.data;
  return (
    <Page
      title={name || "Subject"}
      parents={[{ label: "Schemas", href: href(["schemas"]) }]}
      reloading={subject.reloading}
      badge={s?.deleted && <Badge tone="warning">deleted</Badge>}
      actions={
        s && (
          <>
            {s.actions.includes("alter_configs") && (
              <DialogButton label="Set compatibility">
                {(close) => <LevelForm subject={s} onClose={close} onDone={subject.reload} />}
              </DialogButton>
            )}
            {s.actions.includes("delete") && !s.deleted && <Delete details={s} onDone={subject.reload} />}
            <NewVersion subject={s} onDone={subject.reload} />
          </>
        )
      }
    >
      {s && s.subject !== name && !name.startsWith(":.:") && (
        <p class="notice">
          This name is an alias for <SubjectLink subject={s.subject} />.
        </p>
      )}
      <Loaded resource={subject}>{(data) => <Content subject={data} query={query} onChange={subject.reload} />}</Loaded>
    </Page>
  );
}

function LevelForm(props: { subject: SubjectDetails; onClose: () => void; onDone: () => void }): VNode {
  const [compatibility, setLevel] = useState(props.subject.compatibility);
  const save = async (): Promise<void> => {
    const params = { query: { subject: props.subject.subject, if_revision: props.subject.revision } };
    await request((signal) => api.PATCH("/subjects", { params, body: { compatibility }, signal }));
    props.onClose();
    props.onDone();
  };
  return (
    <ActionForm submitLabel="Save" onSubmit={save} onCancel={props.onClose}>
      <p>The level applies to new versions. Those that exist are not checked again.</p>
      <Select
        label="Level"
        options={levels}
        value={compatibility}
        onChange={setLevel}
        hint={levelMeanings[compatibility]}
      />
    </ActionForm>
  );
}

/** Delete soft-deletes a version, or the subject if it gets none. */
function Delete(props: { details: SubjectDetails; version?: number; onDone: () => void }): VNode {
  const {
    details: { subject, revision },
    version,
    onDone,
  } = props;
  const params = { query: { subject, version, if_revision: revision } };
  return (
    <Action
      label={version ? "Delete" : "Delete subject"}
      title={version ? `Delete version ${version}` : undefined}
      look={version ? "quiet" : undefined}
      confirmName={subject}
      run={() => request((signal) => api.DELETE("/subjects", { params, signal }))}
      onDone={onDone}
    >
      <p>
        This hides {version ? "the version" : "all versions"} from producers and from compatibility checks. Records that
        have already been written can still be decoded.
      </p>
    </Action>
  );
}

/** useVersion does not poll. A version has another schema only after its subject has been replaced. */
function useVersion({ subject, revision }: SubjectDetails, version: number): Resource<VersionDetails> {
  const params = { query: { subject, version } };
  return useResource([params, revision], (signal) => api.GET("/subjects/versions", { params, signal }), 0);
}

function Content(props: { subject: SubjectDetails; query: URLSearchParams; onChange: () => void }): VNode {
  const { subject: s, query, onChange } = props;
  const number = Number(query.get("version")) || s.latest.version;
  const compared = Number(query.get("from")) || undefined;
  const version = useVersion(s, number);
  const deleted = s.versions.find((v) => v.version === number)?.deleted ?? version.data?.deleted;
  // The oldest version has no predecessor, so its changes are those that lead to the next one.
  const older = s.versions.find((v) => v.version < number)?.version;
  const newer = s.versions.findLast((v) => v.version > number)?.version;
  const changes = older ? { version: number, from: older } : { version: newer, from: number };
  return (
    <>
      <div class="card">
        <Stats>
          <Stat label="Type">{languages[s.latest.type]}</Stat>
          <Stat label="Versions">{count(s.version_count)}</Stat>
          <Stat label="Compatibility" note={levelMeanings[s.compatibility]}>
            {levels[s.compatibility]}
          </Stat>
          <Stat label="Mode">{modes[s.mode]}</Stat>
        </Stats>
      </div>
      <div class="columns">
        <section class="card">
          <div class="card-head">
            <h2>{compared ? `Changes from version ${compared} to ${number}` : `Version ${number}`}</h2>
            {deleted && !compared && <Badge tone="warning">deleted</Badge>}
            <div class="actions">
              {version.data && !compared && <Copy version={version.data} />}
              {s.actions.includes("delete") && !compared && deleted === false && (
                <Delete details={s} version={number} onDone={onChange} />
              )}
              {changes.version && (
                <div class="segmented">
                  <a href={withQuery({ from: undefined })} aria-current={compared ? undefined : "true"}>
                    Schema
                  </a>
                  <a href={withQuery(compared ? {} : changes)} aria-current={compared ? "true" : undefined}>
                    Changes
                  </a>
                </div>
              )}
            </div>
          </div>
          {compared ? (
            <Comparison subject={s} from={compared} to={number} after={version} />
          ) : (
            <Loaded resource={version}>{(v) => <Source key={v.version} version={v} />}</Loaded>
          )}
        </section>
        <div class="stack">
          <Versions subject={s} shown={number} cursor={query.get("cursor") ?? undefined} />
          {version.data && <Relations version={version.data} />}
        </div>
      </div>
    </>
  );
}

function Copy({ version }: { version: VersionDetails }): VNode {
  return <CopyButton text={useMemo(() => formatSchema(version), [version])} />;
}

function Comparison(props: {
  subject: SubjectDetails;
  from: number;
  to: number;
  after: Resource<VersionDetails>;
}): VNode {
  const { subject, from, to, after } = props;
  const before = useVersion(subject, from);
  const numbers = [from, to, ...subject.versions.map((v) => v.version)];
  const options = Object.fromEntries(numbers.map((n) => [n, `Version ${n}`]));
  return (
    <>
      <div class="toolbar-row compare">
        <Select
          label="From"
          options={options}
          value={String(from)}
          onChange={(n) => navigate(withQuery({ from: n }))}
        />
        <Select label="To" options={options} value={String(to)} onChange={(n) => navigate(withQuery({ version: n }))} />
      </div>
      <Loaded resource={before}>
        {(a) => <Loaded resource={after}>{(b) => <Changes key={`${from} ${to}`} before={a} after={b} />}</Loaded>}
      </Loaded>
    </>
  );
}

function Versions({ subject, shown, cursor }: { subject: SubjectDetails; shown: number; cursor?: string }): VNode {
  const columns: Column<VersionHeader>[] = [
    {
      title: "Version",
      cell: (v) => (
        <>
          <a href={withQuery({ version: v.version, from: undefined })} aria-current={v.version === shown || undefined}>
            Version {v.version}
          </a>{" "}
          {v.deleted && <Badge tone="warning">deleted</Badge>}
          {!v.deleted && v.version === subject.latest.version && <Badge tone="neutral">latest</Badge>}
        </>
      ),
    },
    { title: "Schema ID", kind: "number", cell: (v) => v.schema_id },
  ];
  return (
    <div class="card versions">
      <Table label="Versions" columns={columns} rows={subject.versions} rowKey={(v) => v.version} initialRows={15} />
      <Pager page={subject} shown={subject.versions.length} cursor={cursor} />
    </div>
  );
}

function Relations({ version: v }: { version: VersionDetails }): VNode {
  return (
    <>
      {v.references.length > 0 && (
        <Card title={`Version ${v.version} refers to`}>
          <ul class="relations">
            {v.references.map((r, i) => (
              <li key={i}>
                <SubjectLink subject={r.subject} version={r.version} />
                <p class="muted small">
                  as <Text>{r.name}</Text>
                </p>
              </li>
            ))}
          </ul>
        </Card>
      )}
      {v.referrers.length > 0 && (
        <Card title={`Version ${v.version} is referred to by`}>
          <ul class="relations">
            {v.referrers.map((r, i) => (
              <li key={i}>
                <SubjectLink subject={r.subject} version={r.version} />
              </li>
            ))}
            {v.referrer_count > v.referrers.length && (
              <li class="muted">and {count(v.referrer_count - v.referrers.length)} more</li>
            )}
          </ul>
        </Card>
      )}
    </>
  );
}
