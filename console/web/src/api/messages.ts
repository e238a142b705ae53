/** These fields stand for the whole request, which the viewer has never seen. */
const wholeRequest = ["body", "query", "path"];

/** fieldName turns the location of a field in a request, such as records[0].value_base64, into words. */
function fieldName(location: string): string {
  const name = location.replace(/^.*\]\./, "").replace(/s?\[\d+\]$/, "");
  if (wholeRequest.includes(name)) return "request";
  // The name of a config has periods, and must stay as it is.
  return name.includes(".") ? name : name.replace(/_(base64|ms)$/, "").replaceAll("_", " ");
}

/** plainMessage rewrites the parts of an error message that only the author of a request would understand. */
export function plainMessage(message: string, field?: string): string {
  // The decoder names a field of the body by its JSON pointer.
  const [, inner, rest] = /^body: invalid field \S*\/(\w+): (.*)$/s.exec(message) ?? [];
  if (inner) return plainMessage(`${inner}: ${rest ?? ""}`, inner);
  const text = message
    .replace(/(no leader): context deadline exceeded.*/, "$1")
    .replaceAll("context deadline exceeded", "the request timed out");
  if (!field || !text.startsWith(`${field}: `)) return text;
  // Only the first problem has its field in the metadata.
  const problem = text
    .slice(field.length + 2)
    .replace(/; (\w+(?:\[\d+\]\.\w+)?): (?=must )/g, (_, next: string) => `, and the ${fieldName(next)} `);
  const name = fieldName(field);
  return /^("|(must|cannot|is|exceeds?|requires|belongs|does) )/.test(problem)
    ? `the ${name} ${problem}`
    : `${name}: ${problem}`;
}
