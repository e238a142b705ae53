/** Field is a key, a value or a header value as the API sends it: as text, as base64, or neither for null. */
export interface Field {
  text?: string;
  base64?: string;
}

export const keyOf = (r: { key?: string; key_base64?: string }): Field => ({ text: r.key, base64: r.key_base64 });

export const valueOf = (r: { value?: string; value_base64?: string }): Field => ({
  text: r.value,
  base64: r.value_base64,
});

export function isNull(field: Field): boolean {
  return field.text === undefined && field.base64 === undefined;
}

export function bytesOf(field: Field): Uint8Array<ArrayBuffer> {
  if (field.base64 === undefined) return new TextEncoder().encode(field.text);
  return Uint8Array.from(atob(field.base64), (c) => c.charCodeAt(0));
}

export function base64Of(field: Field): string {
  return field.base64 ?? btoa(Array.from(bytesOf(field), (b) => String.fromCharCode(b)).join(""));
}

/** isBinary also holds for valid UTF-8 with a zero byte, which is common in binary formats and rare in text. */
export function isBinary(field: Field): boolean {
  return field.base64 !== undefined || (field.text?.includes("\0") ?? false);
}

export function hex(data: Uint8Array): string {
  return Array.from(data, (b) => b.toString(16).padStart(2, "0")).join(" ");
}

/** hexDump formats bytes in lines of 16, with the position on the left and the printable characters on the right. */
export function hexDump(data: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < data.length; at += 16) {
    const line = data.subarray(at, at + 16);
    const printable = Array.from(line, (b) => (b >= 0x20 && b < 0x7f ? String.fromCharCode(b) : ".")).join("");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${hex(line).padEnd(47)}  ${printable}`);
  }
  return lines.join("\n");
}
