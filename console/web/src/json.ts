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
