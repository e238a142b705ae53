/**
 * root is the node's --http-path-prefix, or empty. The node puts it into the URL of this script, because the URL of a
 * view is ambiguous: both a prefix and a topic can contain the segment "ui".
 */
export const root = document.currentScript?.getAttribute("src")?.replace(/\/ui\/assets\/app\.js$/, "") ?? "";

/** A browser or a node would misread these names in a path even if they were encoded, so they get an equals sign. */
const markedNames = [".", "..", "/"];

/** segment encodes a name for the path of a view or a request. */
export function segment(name: string | number): string {
  return (markedNames.includes(String(name)) ? "=" : "") + encodeURIComponent(name);
}

/** nameOf is the inverse of segment. */
export function nameOf(text: string): string {
  try {
    return markedNames.find((name) => segment(name) === text) ?? decodeURIComponent(text);
  } catch {
    return text; // a hand-typed URL may contain a lone percent sign
  }
}
