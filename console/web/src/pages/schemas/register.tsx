import type { VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import { api, ApiError, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { NewSchema, SchemaVerdict, SubjectDetails, VersionDetails } from "../../api/schema";
import { DialogButton } from "../../components/dialog";
import { Form, Input, Select, TextArea, type Values } from "../../components/form";
import { Loaded } from "../../components/states";
import { Text } from "../../components/text";
import { sentence } from "../../format";
import { navigate } from "../../router";
import { languages, subjectHref } from "./names";
import { formatSchema } from "./source";

/** Typing in a text area is slow beyond this length, so a larger schema is not offered for editing. */
const maxEditedLength = 100_000;

export function NewSubject(): VNode {
  return (
    <DialogButton label="Register a schema" look="primary">
      {(close) => <SchemaForm mayRegister onClose={close} />}
    </DialogButton>
  );
}

export function NewVersion({ subject, onDone }: { subject: SubjectDetails; onDone: () => void }): VNode {
  const mayRegister = subject.actions.includes("write") && subject.mode === "READWRITE";
  return (
    <DialogButton label={mayRegister ? "New version" : "Check a schema"} look={mayRegister ? "primary" : undefined}>
      {(close) => (
        <FromLatest
          subject={subject}
          mayRegister={mayRegister}
          onClose={() => {
            close();
            onDone();
          }}
        />
      )}
    </DialogButton>
  );
}

function FromLatest(props: { subject: SubjectDetails; mayRegister: boolean; onClose: () => void }): VNode {
  const { subject, ...rest } = props;
  const params = { query: { subject: subject.subject, version: subject.latest.version } };
  const latest = useResource([params], (signal) => api.GET("/subjects/versions", { params, signal }), 0);
  return (
    <Loaded resource={latest}>
      {(v) => <SchemaForm subject={subject.subject} revision={subject.revision} latest={v} {...rest} />}
    </Loaded>
  );
}

function parseReferences(values: Values): NewSchema["references"] {
  return values.pairs("references").map(([name, target]) => {
    const [, subject, version] = /^(.+)@(\d+)$/.exec(target) ?? [];
    if (!subject) throw new ApiError("INVALID_FIELD", `the reference "${target}" must have the form subject@version`);
    return { name, subject, version: Number(version) };
  });
}

interface FormProps {
  /** The form asks for a subject if it gets none. */
  subject?: string;
  revision?: string;
  latest?: VersionDetails;
  mayRegister: boolean;
  onClose: () => void;
}

function SchemaForm({ subject, revision, latest, mayRegister, onClose }: FormProps): VNode {
  const [type, setType] = useState(latest?.type ?? "AVRO");
  const [initial] = useState(() => (latest && latest.schema.length <= maxEditedLength ? formatSchema(latest) : ""));
  const [verdict, setVerdict] = useState<SchemaVerdict>();
  const registering = useRef(false);
  const submit = async (values: Values): Promise<void> => {
    const register = registering.current;
    registering.current = false;
    setVerdict(undefined);
    const params = { query: { subject: subject ?? values.text("subject") } };
    const body = { type, schema: values.raw("schema"), references: parseReferences(values) };
    const check = (): Promise<SchemaVerdict> =>
      request((signal) => api.POST("/subjects/check", { params, body, signal }));
    if (!register) {
      setVerdict(await check());
      return;
    }
    try {
      const query = { ...params.query, if_revision: revision };
      const { version, existed } = await request((signal) =>
        api.POST("/subjects/versions", { params: { query }, body, signal }),
      );
      if (existed) {
        setVerdict({ compatible: true, problems: [], registered_version: version });
        return;
      }
      onClose();
      navigate(subjectHref(params.query.subject, { version }));
    } catch (cause) {
      if (!(cause instanceof ApiError) || cause.reason !== "INCOMPATIBLE_SCHEMA") throw cause;
      // The check returns the same findings as a list, unless the subject has just changed.
      const findings = await check().catch(() => undefined);
      if (findings?.compatible !== false) throw cause;
      setVerdict(findings);
    }
  };
  const forgetVerdict = (): void => setVerdict(undefined);
  return (
    <div class="schema-form" onInput={forgetVerdict}>
      <Form
        onSubmit={submit}
        footer={(busy) => (
          <>
            <button type="button" disabled={busy} onClick={onClose}>
              Cancel
            </button>
            <button type="submit" aria-disabled={busy} onClick={() => (registering.current = false)}>
              Check
            </button>
            {mayRegister && (
              <button type="submit" class="primary" aria-disabled={busy} onClick={() => (registering.current = true)}>
                Register
              </button>
            )}
          </>
        )}
      >
        {subject === undefined && (
          <Input label="Subject" name="subject" hint="For the values of the topic orders, use orders-value." required />
        )}
        <Select label="Type" options={languages} value={type} onChange={setType} />
        <TextArea label="Schema" name="schema" rows={12} initial={initial} required />
        <TextArea
          label="References"
          name="references"
          rows={2}
          initial={latest?.references.map((r) => `${r.name}=${r.subject}@${r.version}`).join("\n")}
          hint="Optional. One name=subject@version on each line."
        />
        <div role="status">{verdict && <Findings verdict={verdict} />}</div>
      </Form>
    </div>
  );
}

/** reveal is a ref. The findings appear below the fields, which may fill the dialog. */
function reveal(element: HTMLElement | null): void {
  element?.scrollIntoView({ block: "nearest" });
}

function Findings({ verdict }: { verdict: SchemaVerdict }): VNode {
  if (verdict.registered_version)
    return (
      <p class="notice" ref={reveal}>
        <strong>Nothing was registered.</strong> The subject already has this schema as version{" "}
        {verdict.registered_version}, and producers can use it. Registering it again does not add a version, or make it
        the latest.
      </p>
    );
  if (verdict.compatible)
    return (
      <p class="notice good" ref={reveal}>
        The schema is valid and compatible.
      </p>
    );
  return (
    <div class="notice bad" ref={reveal}>
      <strong>The schema is incompatible, and was not registered.</strong>
      <ul class="problems">
        {verdict.problems.map((problem, i) => {
          const [, rule = "", message = problem] = /^([A-Z_]+(?: at .*?)?): (.*)$/s.exec(problem) ?? [];
          return (
            <li key={i}>
              <Text>{sentence(message)}</Text>
              <code class="rule">
                <Text>{rule}</Text>
              </code>
            </li>
          );
        })}
      </ul>
    </div>
  );
}
