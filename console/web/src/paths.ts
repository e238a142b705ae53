/**
 * root is the node's --http-path-prefix, or empty. The node puts it into the URL of this script, because the URL of a
 * view is ambiguous: both a prefix and a topic can contain the segment "ui".
 */
export const root = document.currentScript?.getAttribute("src")?.replace(/\/ui\/assets\/app\.js$/, "") ?? "";
