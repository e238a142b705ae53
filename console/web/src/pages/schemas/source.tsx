import type { ComponentChildren, VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { VersionDetails } from "../../api/schema";
import { Empty } from "../../components/states";
import { Text } from "../../components/text";
import { diffLines, fold, isChange, type DiffLine } from "../../diff";
import { count, plural } from "../../format";
import { formatSchemaJSON } from "../../json";

export const formatSchema = (v: VersionDetails): string =>
  v.type === "PROTOBUF" ? v.schema.trimEnd() : formatSchemaJSON(v.schema);

/** A schema can have 100,000 lines, or one line of 1 MiB. Long lines are split, and rows are added on request. */
const linePattern = /[^\r\n]{1,500}|(?<=\n)(?=\r?\n)/gu;
const firstRows = 300;
const moreRows = 1000;

const linesOf = (v: VersionDetails): string[] => formatSchema(v).match(linePattern) ?? [];

/** Highlighted colors the names in JSON, and the keywords at the start of a line in Protobuf. */
function Highlighted({ text }: { text: string }): VNode {
  const parts = text.split(
    /("[^"\\]*"(?=: )|(?<=^ *)(?:syntax|package|import|option|message|enum|oneof|reserved|repeated|optional|required)\b)/,
  );
  return (
    <>
      {parts.map((part, i) => (
        <span key={i} class={i % 2 === 1 ? "json-name" : undefined}>
          <Text>{part}</Text>
        </span>
      ))}
    </>
  );
}

function Listing<T>(props: { label: string; rows: T[]; children: (row: T, i: number) => ComponentChildren }): VNode {
  const [shown, setShown] = useState(firstRows);
  return (
    <>
      <div class="listing data" role="group" aria-label={props.label}>
        {props.rows.slice(0, shown).map(props.children)}
      </div>
      {props.rows.length > shown && (
        <div class="card-foot">
          <span class="muted">
            {count(shown)} of {count(props.rows.length)} lines
          </span>
          <button onClick={() => setShown(shown + moreRows)}>Show more</button>
        </div>
      )}
    </>
  );
}

/** Source and Changes keep their elements while the page polls, because there can be thousands of them. */
export function Source({ version }: { version: VersionDetails }): VNode {
  return useMemo(
    () => (
      <Listing label="Schema" rows={linesOf(version)}>
        {(text, i) => (
          <div key={i} class="line">
            <span class="line-number" data-number={i + 1} />
            <code>
              <Highlighted text={text} />
            </code>
          </div>
        )}
      </Listing>
    ),
    [version],
  );
}

export function Changes({ before, after }: { before: VersionDetails; after: VersionDetails }): VNode {
  return useMemo(() => changesBetween(before, after), [before, after]);
}

function changesBetween(before: VersionDetails, after: VersionDetails): VNode {
  const withReferences = (v: VersionDetails): string[] =>
    linesOf(v).concat(v.references.map((r) => `// The reference ${r.name} is ${r.subject}, version ${r.version}.`));
  const { lines, minimal } = diffLines(withReferences(before), withReferences(after));
  const added = lines.filter((line) => line.before === undefined).length;
  const removed = lines.filter((line) => line.after === undefined).length;
  if (added + removed === 0) return <Empty title="These versions have the same text and references" />;
  return (
    <>
      <p class="listing-summary muted">
        {plural(added, "line")} added, {plural(removed, "line")} removed.{" "}
        {!minimal && "The versions differ too much to match their lines, so the whole range is shown as replaced."}
      </p>
      <Listing label="Changes" rows={fold(lines)}>
        {(row, i) =>
          typeof row === "number" ? (
            <div key={i} class="folded muted">
              {plural(row, "unchanged line")}
            </div>
          ) : (
            <ChangedLine key={i} line={row} />
          )
        }
      </Listing>
    </>
  );
}

function ChangedLine({ line }: { line: DiffLine }): VNode {
  const Tag = !isChange(line) ? "div" : line.before === undefined ? "ins" : "del";
  return (
    <Tag class="line compared">
      <span class="line-number secondary" data-number={line.before} />
      <span class="line-number secondary" data-number={line.after} />
      <code>
        <Highlighted text={line.text} />
      </code>
    </Tag>
  );
}
