/** DiffLine is a line of either text or of both. before and after are its line numbers in them, starting at 1. */
export interface DiffLine {
  text: string;
  before?: number;
  after?: number;
}

export interface Diff {
  lines: DiffLine[];
  /** False if the texts differ so much that everything between the first and the last change is shown as replaced. */
  minimal: boolean;
}

/** These limit the memory and the time of a comparison, so that two unrelated texts of 1 MiB cannot freeze the page. */
const maxEdits = 2000;
const maxSteps = 30_000_000;

/** diffLines compares two texts. It ignores a comma at the end of a line, which JSON adds to the line before a new one. */
export function diffLines(before: string[], after: string[]): Diff {
  const ids = new Map<string, number>();
  const idOf = (line: string): number => {
    const key = line.endsWith(",") ? line.slice(0, -1) : line;
    const id = ids.get(key) ?? ids.size;
    ids.set(key, id);
    return id;
  };
  const a = Int32Array.from(before, idOf);
  const b = Int32Array.from(after, idOf);
  const shortest = Math.min(a.length, b.length);
  let head = 0;
  while (head < shortest && a[head] === b[head]) head++;
  let tail = 0;
  while (head + tail < shortest && a[a.length - 1 - tail] === b[b.length - 1 - tail]) tail++;
  const middle = commonRuns(a.subarray(head, a.length - tail), b.subarray(head, b.length - tail));
  const runs: Run[] = [
    { x: 0, y: 0, length: head },
    ...(middle ?? []).map((run) => ({ x: run.x + head, y: run.y + head, length: run.length })),
    { x: a.length - tail, y: b.length - tail, length: tail },
  ];

  const lines: DiffLine[] = [];
  let x = 0;
  let y = 0;
  for (const run of runs) {
    while (x < run.x) lines.push({ text: before[x] ?? "", before: ++x });
    while (y < run.y) lines.push({ text: after[y] ?? "", after: ++y });
    while (x < run.x + run.length) lines.push({ text: after[y] ?? "", before: ++x, after: ++y });
  }
  return { lines, minimal: middle !== undefined };
}

/** Run is a sequence of lines that starts at x in one text and at y in the other. */
interface Run {
  x: number;
  y: number;
  length: number;
}

/**
 * commonRuns returns a longest common subsequence by Myers's algorithm, or undefined if that exceeds a limit. Entry i of
 * round d holds the highest x that d edits can reach on the diagonal x - y = 2i - d.
 */
function commonRuns(a: Int32Array, b: Int32Array): Run[] | undefined {
  if (a.length === 0 || b.length === 0) return [];
  const rounds: Int32Array[] = [];
  // The last edit of a path is either an insertion after entry i of the previous round, or a deletion after entry i - 1.
  const afterInsertion = (d: number, i: number): number => (i < d ? (rounds[d - 1]?.[i] ?? 0) : -1);
  const afterDeletion = (d: number, i: number): number => (i > 0 ? (rounds[d - 1]?.[i - 1] ?? 0) + 1 : 0);
  let steps = 0;
  for (let d = 0; d <= maxEdits && steps < maxSteps; d++) {
    const round = new Int32Array(d + 1);
    rounds.push(round);
    for (let i = 0; i <= d; i++) {
      const diagonal = 2 * i - d;
      let x = Math.max(afterInsertion(d, i), afterDeletion(d, i));
      for (; x < a.length && a[x] === b[x - diagonal]; x++) steps++;
      round[i] = x;
      if (x < a.length || x - diagonal < b.length) continue;
      const runs: Run[] = [];
      for (let edits = d, entry = i; edits >= 0; edits--) {
        const start = Math.max(afterInsertion(edits, entry), afterDeletion(edits, entry));
        const length = (rounds[edits]?.[entry] ?? start) - start;
        if (length > 0) runs.push({ x: start, y: start - (2 * entry - edits), length });
        if (start !== afterInsertion(edits, entry)) entry--;
      }
      return runs.reverse();
    }
  }
  return undefined;
}

export const isChange = (line: DiffLine): boolean => line.before === undefined || line.after === undefined;

/** Runs of unchanged lines are folded, except for this many lines next to a change. */
const contextLines = 4;

/** fold replaces long runs of unchanged lines with their number. */
export function fold(lines: DiffLine[]): (DiffLine | number)[] {
  const rows: (DiffLine | number)[] = [];
  let start = 0;
  const addUnchanged = (end: number): void => {
    const from = start === 0 ? 0 : start + contextLines;
    const to = end === lines.length ? end : end - contextLines;
    if (to - from <= contextLines) rows.push(...lines.slice(start, end));
    else rows.push(...lines.slice(start, from), to - from, ...lines.slice(to, end));
  };
  lines.forEach((line, i) => {
    if (!isChange(line)) return;
    addUnchanged(i);
    rows.push(line);
    start = i + 1;
  });
  addUnchanged(lines.length);
  return rows;
}
