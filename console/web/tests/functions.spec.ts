// Seeded property tests of the functions that turn data into text. They need no browser.
import assert from "node:assert/strict";
import { test } from "@playwright/test";
import { bytesOf, hex, hexDump, isBinary, isNull } from "../src/bytes";
import { diffLines, fold, isChange } from "../src/diff";
import * as format from "../src/format";
import { formatJSON, formatSchemaJSON, readable } from "../src/json";

/** Random is a linear congruential generator, so that a seed always gives the same input. */
class Random {
  constructor(private state: number) {}

  /** below returns an integer in [0, n). */
  below(n: number): number {
    this.state = (Math.imul(this.state, 1664525) + 1013904223) >>> 0;
    return Math.floor((this.state / 2 ** 32) * n);
  }

  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)] as T;
  }

  some<T>(max: number, item: () => T): T[] {
    return Array.from({ length: this.below(max + 1) }, item);
  }

  /** magnitude returns a number whose exponent is uniform in [min, max). */
  magnitude(min: number, max: number): number {
    return 10 ** (min + ((max - min) * this.below(1e6)) / 1e6);
  }
}

function property(name: string, check: (random: Random) => void): void {
  test(name, () => {
    for (let seed = 1; seed <= 1000; seed++) {
      try {
        check(new Random(Math.imul(seed, 0x9e3779b1)));
      } catch (cause) {
        throw new Error(`the property does not hold for seed ${seed}`, { cause });
      }
    }
  });
}

const literals = ["0", "-0", "1.10", "9007199254740993", "1e400", "-1.5E-7", "true", "false", "null"];
const stringParts = [
  "a",
  " ",
  "  ",
  '\\"',
  "\\\\",
  "\\n",
  "\\u0041",
  "{",
  "}",
  "[ ]",
  ",",
  ":",
  "\u00a0",
  "\u2028",
  "😀",
];

/** jsonTokens returns the tokens of a random JSON value, which is an object or an array at depth 0. */
function jsonTokens(r: Random, depth = 0): string[] {
  const string = (): string => `"${r.some(5, () => r.pick(stringParts)).join("")}"`;
  const join = (items: string[][]): string[] => items.flatMap((item, i) => (i > 0 ? [",", ...item] : item));
  switch (depth > 3 ? 2 + r.below(2) : r.below(depth === 0 ? 2 : 4)) {
    case 0:
      return ["{", ...join(r.some(4, () => [string(), ":", ...jsonTokens(r, depth + 1)])), "}"];
    case 1:
      return ["[", ...join(r.some(4, () => jsonTokens(r, depth + 1))), "]"];
    case 2:
      return [string()];
    default:
      return [r.pick(literals)];
  }
}

const indent = (text: string): string | undefined =>
  formatJSON(text)
    ?.map((token) => token.text)
    .join("");

property("formatJSON changes only the whitespace between tokens", (r) => {
  const tokens = jsonTokens(r);
  const formatted = indent(tokens.map((token) => r.pick(["", " ", "\t", "\r\n"]) + token).join(""));
  assert.equal(formatted, indent(tokens.join("")));
  let rest = formatted ?? "";
  for (const token of tokens) {
    assert.equal(rest.slice(0, token.length), token);
    rest = rest.slice(token.length).replace(/^[ \n]+/, "");
  }
  assert.equal(rest, "");
});

property("formatJSON indents as JSON.stringify does, and rejects truncated input", (r) => {
  const value: unknown = JSON.parse(jsonTokens(r).join(""));
  const text = JSON.stringify(value);
  assert.equal(indent(text), JSON.stringify(value, null, 2));
  assert.equal(indent(text.slice(0, r.below(text.length))), undefined);
});

property("readable keeps the value of a string, and only the escapes that JSON requires", (r) => {
  const pieces = ["\\u00E9", "\\ud83d", "\\ude00", "\\u0022", "\\u005c", "\\u000a", "\\\\", "\\/", '\\"', "u0041", "/"];
  const text = `"${r.some(8, () => r.pick(pieces)).join("")}"`;
  assert.equal(readable(text), JSON.stringify(JSON.parse(text)));
});

test("the output of formatJSON grows linearly with the nesting", () => {
  assert.ok((indent("[".repeat(2000) + "]".repeat(2000))?.length ?? Infinity) < 100 * 4000);
});

property("base64, hex and hexDump keep every byte", (r) => {
  const data = Buffer.from(r.some(70, () => r.below(256)));
  const field = { base64: data.toString("base64") };
  assert.ok(isBinary(field) && !isNull(field));
  assert.deepEqual(Buffer.from(bytesOf(field)), data);
  assert.equal(hex(data).replaceAll(" ", ""), data.toString("hex"));
  const lines = hexDump(data).split("\n").filter(Boolean);
  assert.equal(lines.length, Math.ceil(data.length / 16));
  for (const [i, line] of lines.entries()) {
    const part = data.subarray(16 * i, 16 * i + 16);
    assert.equal(parseInt(line.slice(0, 6), 16), 16 * i);
    assert.equal(line.slice(8, 55).replaceAll(" ", ""), part.toString("hex"));
    assert.equal(line.slice(57), part.toString("latin1").replace(/[^ -~]/g, "."));
  }
});

const hidden = ["\0", "\x1b", "\x7f", "\x85", "\u061c", "\u200b", "\u200f", "\u202e", "\u2066", "\u2028", "\ufeff"];
const ordinary = ["a", " ", "\t", "\n", "\r\n", "é", "\u05d0", "👩\u200d💻", "<"];

property("visible escapes hidden characters and no others, and bytesOf encodes them all", (r) => {
  const parts = r.some(20, () => r.pick([...hidden, ...ordinary]));
  const text = parts.join("");
  const shown = format.visible(text);
  assert.ok(hidden.every((c) => !shown.includes(c)));
  assert.equal(shown.split("\\u").length - 1, parts.filter((c) => hidden.includes(c)).length);
  assert.equal(
    shown.replace(/\\u(.{4})/g, (_, code: string) => String.fromCharCode(parseInt(code, 16))),
    text,
  );
  assert.deepEqual(Buffer.from(bytesOf({ text })), Buffer.from(text));
});

/** expectClose parses text as a sum of numbers with units, and compares it with want. */
function expectClose(text: string, units: Record<string, number>, want: number, tolerance: number): void {
  const terms = [...text.replaceAll(",", "").matchAll(/([\d.]+) ?([a-z]*)/gi)];
  const got = terms.reduce((sum, [, n, unit = ""]) => sum + Number(n) * (units[unit] ?? NaN), 0);
  assert.ok(Math.abs(got - want) <= tolerance * want, `${want} is shown as ${text}`);
}

property("formatted numbers read back as their values", (r) => {
  const n = Math.round(r.magnitude(0, 15));
  expectClose(format.count(n), { "": 1 }, n, 0);
  expectClose(format.bytes(n), { B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40, PiB: 2 ** 50 }, n, 0.05);
  const rate = r.magnitude(0, 14);
  expectClose(format.approximate(rate), { "": 1, K: 1e3, M: 1e6, B: 1e9, T: 1e12 }, rate, 0.005);
  const time = r.magnitude(-3, 8);
  expectClose(format.duration(time), { ms: 0.001, s: 1, min: 60, h: 3600, d: 86_400 }, time, 0.05);
});

property("dateTime reads back as local time, and accepts any timestamp", (r) => {
  const ms = Math.round(r.magnitude(9, 13));
  const shown = format.dateTime(ms, "ms");
  // When daylight saving time ends, a local time occurs twice.
  assert.ok([0, 3_600_000].includes(ms - new Date(shown.replace(" ", "T")).getTime()), shown);
  assert.doesNotMatch(format.dateTime(r.pick([-1, 1]) * r.magnitude(0, 19)), /NaN/);
});

test("an unknown value is never shown as zero, and neither is a small one", () => {
  for (const show of [format.count, format.approximate, format.bytes, format.duration, format.money, format.percent]) {
    assert.equal(show(undefined), format.unknown);
    assert.equal(show(null), format.unknown);
  }
  for (const show of [format.approximate, format.duration, format.money]) assert.match(show(1e-6), /^</);
});

property("numbered names exactly the given numbers", (r) => {
  const numbers = [...new Set([r.below(12), ...r.some(10, () => r.below(12))])];
  const named = [...format.numbered("shard", numbers).matchAll(/(\d+)(?: to (\d+))?/g)].flatMap(([, first, last]) =>
    Array.from({ length: Number(last ?? first) - Number(first) + 1 }, (_, i) => Number(first) + i),
  );
  const sorted = numbers.toSorted((a, b) => a - b);
  assert.deepEqual(named, sorted);
});

property("a diff contains both texts, and changes as few lines as possible", (random) => {
  const text = (): string[] => random.some(30, () => random.pick(["a", "b", "c", "d"]));
  const [before, after] = [text(), text()];
  const { lines, minimal } = diffLines(before, after);
  for (const [side, want] of [
    ["before", before],
    ["after", after],
  ] as const) {
    assert.deepEqual(
      lines.filter((line) => line[side]).map((line) => [line[side], line.text]),
      want.map((line, i) => [i + 1, line]),
    );
  }
  // common[j] is the length of the longest common subsequence with the first j lines of after.
  let common = Array<number>(after.length + 1).fill(0);
  for (const line of before) {
    const next = [0];
    after.forEach((other, j) => {
      next.push(Math.max(next[j] ?? 0, common[j + 1] ?? 0, (common[j] ?? 0) + Number(line === other)));
    });
    common = next;
  }
  assert.ok(minimal);
  assert.equal(lines.filter((line) => !isChange(line)).length, common.at(-1));
});

property("folding hides only unchanged lines, and counts them", (random) => {
  const before = Array.from({ length: random.below(100) }, (_, i) => String(i));
  const { lines } = diffLines(
    before,
    before.filter(() => random.below(20) > 0),
  );
  let at = 0;
  for (const row of fold(lines)) {
    if (typeof row !== "number") assert.equal(row, lines[at++]);
    else assert.ok(!lines.slice(at, (at += row)).some(isChange));
  }
  assert.equal(at, lines.length);
});

test("a diff of two large, unrelated texts gives up on matching their lines", () => {
  const text = (prefix: string): string[] => Array.from({ length: 100_000 }, (_, i) => `${prefix}${i}`);
  const { lines, minimal } = diffLines(text("a"), text("b"));
  assert.deepEqual([lines.length, minimal], [200_000, false]);
});

test("a schema is formatted with one field on each line, and keeps its tokens", () => {
  const schema = '{"name":"a, {b}","fields":[{"name":"c","type":["null","long"],"default":9007199254740993},{}]}';
  assert.deepEqual(formatSchemaJSON(schema).split("\n"), [
    "{",
    '  "name": "a, {b}",',
    '  "fields": [',
    '    {"name": "c", "type": ["null", "long"], "default": 9007199254740993},',
    "    {}",
    "  ]",
    "}",
  ]);
});
