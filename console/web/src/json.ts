export interface Token {
  kind: "name" | "string" | "literal" | "punctuation";
  text: string;
}

const tokenPattern = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/** The indentation stops growing at this depth, which keeps the output of deeply nested input small. */
const maxDepth = 24;

/**
 * formatJSON indents a JSON object or array, and returns undefined for any other text. It only changes the whitespace
 * between tokens. Parsing and printing the value would round large numbers, reorder names and drop duplicate names.
 */
export function formatJSON(text: string): Token[] | undefined {
  if (!/^\s*[{[]/.test(text)) return undefined;
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  let depth = 0;
  const newline = (): string => "\n" + "  ".repeat(Math.min(depth, maxDepth));
  const tokens = text.match(tokenPattern) ?? [];
  return tokens.map((token, i): Token => {
    switch (token) {
      case "{":
      case "[":
        depth++;
        return { kind: "punctuation", text: token + newline() };
      case "}":
      case "]":
        depth--;
        return { kind: "punctuation", text: newline() + token };
      case ",":
        return { kind: "punctuation", text: token + newline() };
      case ":":
        return { kind: "punctuation", text: ": " };
    }
    if (token.startsWith('"')) return { kind: tokens[i + 1] === ":" ? "name" : "string", text: token };
    return { kind: /^[{[]/.test(token) ? "punctuation" : "literal", text: token.replace(/\s/g, "") };
  });
}

/** readable resolves the escapes that JSON does not require, which some encoders use for slashes and all but ASCII. */
export function readable(json: string): string {
  return json.replace(/(?:\\u[\da-fA-F]{4})+|\\[\\/]/g, (escapes) =>
    JSON.stringify(JSON.parse(`"${escapes}"`)).slice(1, -1),
  );
}

const schemaLineLength = 100;

/**
 * formatSchemaJSON indents the valid JSON of a schema. A short object or array stays on one line unless it contains an
 * object, so that a simple field is one line in a diff, and a small change rarely alters the layout.
 */
export function formatSchemaJSON(text: string): string {
  const tokens = text.match(tokenPattern) ?? [];
  const spaced = (token: string): string => (token === "," || token === ":" ? `${token} ` : token);
  const opens = (i: number): boolean => tokens[i] === "{" || tokens[i] === "[";
  const closes = (i: number): boolean => tokens[i] === "}" || tokens[i] === "]";
  /** shortEnd returns the index of the token that closes a container, or -1 if it needs several lines. */
  const shortEnd = (start: number, room: number): number => {
    for (let i = start, open = 0; i < tokens.length && room > 0; i++) {
      room -= spaced(tokens[i] ?? "").length;
      if (i > start && tokens[i] === "{") break;
      if (opens(i)) open++;
      if (closes(i) && --open === 0) return i;
    }
    return -1;
  };
  let depth = 0;
  let inlineEnd = -1;
  const newline = (): string => "\n" + "  ".repeat(Math.min(depth, maxDepth));
  const parts = tokens.map((token, i) => {
    if (i > inlineEnd && opens(i) && depth > 0) inlineEnd = shortEnd(i, schemaLineLength - 2 * depth);
    if (i <= inlineEnd) return spaced(token);
    if (opens(i)) depth++;
    if (closes(i)) depth--;
    if (opens(i) || token === ",") return token + newline();
    return closes(i) ? newline() + token : spaced(token);
  });
  return parts.join("");
}
