// Formats numbers and times for display. An absent value is unknown, and is never shown as 0.

export const unknown = "–";

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const significant = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const dollars = new Intl.NumberFormat("en-US", { style: "currency", currency: "USD" });

type Maybe = number | null | undefined;

function known(format: (n: number) => string): (n: Maybe) => string {
  return (n) => (n === undefined || n === null ? unknown : format(n));
}

/** count formats an exact number. */
export const count = known((n) => whole.format(n));

/** approximate formats a measurement with about three digits. */
export const approximate = known((n) => {
  if (n >= 10_000) return compact.format(n);
  if (n > 0 && n < 0.01) return "<0.01";
  return n >= 100 ? whole.format(n) : significant.format(n < 1 ? Number(n.toFixed(2)) : n);
});

export const perSecond = known((n) => `${approximate(n)}/s`);

const byteUnits = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

export const bytes = known((n) => {
  const power = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), byteUnits.length - 1);
  const scaled = n / 1024 ** power;
  return `${power === 0 || scaled >= 100 ? whole.format(scaled) : scaled.toFixed(1)} ${byteUnits[power] ?? ""}`;
});

export const bytesPerSecond = known((n) => `${bytes(n)}/s`);

export const percent = known((n) => `${significant.format(100 * n)}%`);

export const money = known((n) => (n > 0 && n < 0.005 ? "< $0.01" : dollars.format(n)));

const timeUnits: [name: string, seconds: number][] = [
  ["d", 86_400],
  ["h", 3600],
  ["min", 60],
  ["s", 1],
];

/** duration formats seconds with at most two units, as in "4 min 10 s". */
export const duration = known((seconds) => {
  if (seconds > 0 && seconds < 0.9995) return `${approximate(seconds * 1000)} ms`;
  if (seconds < 10) return `${Number(seconds.toFixed(1))} s`;
  let rest = Math.round(seconds);
  const first = timeUnits.findIndex(([, size]) => rest >= size);
  return timeUnits
    .slice(first, first + 2)
    .flatMap(([name, size]) => {
      const n = Math.floor(rest / size);
      rest %= size;
      return n > 0 ? [`${whole.format(n)} ${name}`] : [];
    })
    .join(" ");
});

export function plural(n: number, noun: string, nouns = `${noun}s`): string {
  return `${count(n)} ${n === 1 ? noun : nouns}`;
}

/** list joins items as in "n1, n2 and n3". */
export function list(items: (string | number)[]): string {
  return items.length < 2 ? items.join("") : `${items.slice(0, -1).join(", ")} and ${items.at(-1) ?? ""}`;
}

/** numbered names things by number and joins consecutive ones, as in "shards 0 to 3 and 5". */
export function numbered(noun: string, numbers: number[]): string {
  const runs: [first: number, last: number][] = [];
  for (const n of numbers.toSorted((a, b) => a - b)) {
    const run = runs.at(-1);
    if (run?.[1] === n - 1) run[1] = n;
    else runs.push([n, n]);
  }
  if (runs.length > 6) return plural(numbers.length, noun);
  const parts = runs.flatMap(([a, b]): (string | number)[] => (b - a > 1 ? [`${a} to ${b}`] : [...new Set([a, b])]));
  return `${noun}${numbers.length === 1 ? "" : "s"} ${list(parts)}`;
}

const pad = (n: number, digits = 2): string => String(n).padStart(digits, "0");

/** clock formats the local time of day. */
export function clock(ms: number): string {
  const d = new Date(ms);
  return `${pad(d.getHours())}:${pad(d.getMinutes())}:${pad(d.getSeconds())}`;
}

/** dateTime formats a local date and time. Producers choose the timestamps of records, so any number may occur. */
export function dateTime(ms: number, precision: "s" | "ms" = "s"): string {
  const d = new Date(ms);
  if (ms < 0) return unknown;
  if (Number.isNaN(d.getTime())) return `${ms} ms`;
  const fraction = precision === "ms" ? `.${pad(d.getMilliseconds(), 3)}` : "";
  return `${d.getFullYear()}-${pad(d.getMonth() + 1)}-${pad(d.getDate())} ${clock(ms)}${fraction}`;
}

/** recent formats a time, and omits the date if it is today. */
export function recent(ms: number): string {
  return new Date(ms).toDateString() === new Date().toDateString() ? clock(ms) : dateTime(ms);
}

/** sentence turns an error message of the API, which starts in lower case and has no period, into a sentence. */
export function sentence(message: string): string {
  // The first word may be a name such as n1 or retention.ms, whose case matters.
  const text = /^[a-z]+[ :]/.test(message) ? message.charAt(0).toUpperCase() + message.slice(1) : message;
  return /[.?]$/.test(text) ? text : `${text}.`;
}

/**
 * visible replaces characters that are invisible or that reorder the text around them with a visible form. Tabs and
 * line breaks are kept.
 */
export function visible(text: string): string {
  return text.replace(/(?![\t\n]|\r\n)[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\ufeff]/gu, escaped);
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

const whitespaceNames: Record<string, string> = {
  "\n": "a line break",
  "\t": "a tab",
  " ": "a space at its start or end",
};

/** invisibleIn describes the first character that a reader of one line would miss, or mistake for a plain space. */
export function invisibleIn(text: string): string | undefined {
  // Joiners are left out, because emoji and several scripts need them.
  const [found] = /(?![ \p{Join_Control}\u{e0020}-\u{e007f}])[\p{Cc}\p{Cf}\p{Z}]|^ | $/u.exec(text) ?? [];
  return found && (whitespaceNames[found] ?? `the invisible character ${escaped(found)}`);
}
