import type { ComponentChildren, VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { count } from "../format";
import { navigate, withQuery } from "../router";

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** "number" aligns right, and "actions" also hides the title from sighted users. */
  kind?: "number" | "actions";
  /** A secondary column is hidden at a phone's width. */
  secondary?: boolean;
  /** The value of the query parameter sort that orders the rows by this column. */
  sort?: string;
}

interface Props<T> {
  label: string;
  columns: Column<T>[];
  rows: T[];
  rowKey: (row: T) => string | number;
  sort?: string;
  /** How many rows to show until the viewer asks for more. */
  initialRows?: number;
}

const moreRows = 500;

export function Table<T>({ label, columns, rows, rowKey, sort, initialRows = moreRows }: Props<T>): VNode {
  const [shown, setShown] = useState(initialRows);
  const classOf = (c: Column<T>): string => `${c.kind ? `column-${c.kind}` : ""} ${c.secondary ? "secondary" : ""}`;
  const order = sort === "name" ? "ascending" : "descending";
  return (
    <>
      <div class="scroll" role="group" aria-label={label} tabIndex={0}>
        <table aria-label={label}>
          <thead>
            <tr>
              {columns.map((c) => (
                <th
                  key={c.title}
                  scope="col"
                  class={classOf(c)}
                  aria-sort={sort && c.sort === sort ? order : undefined}
                >
                  {sort && c.sort ? (
                    <a href={withQuery({ sort: c.sort, cursor: undefined })}>{c.title}</a>
                  ) : (
                    <span class={c.kind === "actions" ? "for-readers" : undefined}>{c.title}</span>
                  )}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.slice(0, shown).map((row) => (
              <tr key={rowKey(row)}>
                {columns.map((c) => (
                  <td key={c.title} class={classOf(c)}>
                    {c.cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {rows.length > shown && (
        <div class="card-foot">
          <span class="muted">
            {count(shown)} of {count(rows.length)}
          </span>
          <button type="button" onClick={() => setShown(shown + moreRows)}>
            Show more
          </button>
        </div>
      )}
    </>
  );
}

interface PagerProps {
  /** A list without a total is not counted beyond its current page. */
  page: { total?: number; next_cursor?: string };
  shown: number;
  /** What is counted, if that is not the rows. */
  unit?: string;
  cursor?: string;
}

/** Pager links to the pages of a list that the node splits. The browser's history leads to the previous page. */
export function Pager(props: PagerProps): VNode | null {
  const { total, next_cursor: next } = props.page;
  if (!props.cursor && !next) return null;
  return (
    <div class="card-foot">
      <span class="muted">
        {count(props.shown)} {total !== undefined && `of ${count(total)}`} {props.unit}
      </span>
      {props.cursor && (
        <a class="button" href={withQuery({ cursor: undefined })}>
          First page
        </a>
      )}
      {next && (
        <a class="button" href={withQuery({ cursor: next })} onClick={() => scrollTo(0, 0)}>
          Next page
        </a>
      )}
    </div>
  );
}

const typingPauseMs = 200;

/** Filter keeps a query parameter in step with what the viewer types. */
export function Filter({ label, name, value }: { label: string; name: string; value: string }): VNode {
  const [typed, setTyped] = useState<string>();
  useEffect(() => {
    if (typed === undefined) return undefined;
    const timer = setTimeout(() => {
      navigate(withQuery({ [name]: typed, cursor: undefined }), "replace");
      setTyped(undefined);
    }, typingPauseMs);
    return () => clearTimeout(timer);
  }, [name, typed]);
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={typed ?? value}
      onInput={(e) => setTyped(e.currentTarget.value)}
    />
  );
}
