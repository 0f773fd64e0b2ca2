// The listing of keys and folders that the search view shows while it has no pattern.
import { getJSON, queryString } from "./api.js";
import { emptyState, h, svg } from "./dom.js";
import { count } from "./format.js";
import { addressOf, consistencyOf } from "./query.js";
import { scopeHint } from "./results.js";
import { Key, bytesOf, decode, shorten } from "./text.js";

const shapes = {
  folder: "M1.75 3.25h4.25l1.5 1.75h6.75v7.75h-12.5z",
  key: "M3.25 1.75h6l3.5 3.5v9h-9.5zM9 2v3.5h3.5",
};

function entry(kind, name, href) {
  const icon = svg("svg", { viewBox: "0 0 16 16", width: 16, height: 16, "aria-hidden": "true" },
    svg("path", { d: shapes[kind] }));
  return h("li", h(href ? "a.stop" : "span", { href }, icon, name));
}

/** Lists one page. Returns the nodes `summary` and `content`, and the cursor `next`. */
export async function browse(query, cursor, signal) {
  const parameters = {
    prefix: query.prefix, delimiter: "/", limit: 100, consistency: consistencyOf(query), cursor,
  };
  const page = await getJSON(`keys${queryString(parameters)}`, signal);
  // The form cannot hold a prefix that is not UTF-8, so such a folder has no link.
  const folders = page.prefixes.map(({ prefix, prefix_bytes }) =>
    entry("folder", shorten(decode(bytesOf(prefix, prefix_bytes))),
      prefix && addressOf({ ...query, prefix })));
  const keys = page.keys.map((record) => new Key(record))
    .map((key) => entry("key", key.label(), addressOf(query, key.parameters)));
  if (!folders.length && !keys.length && !page.cursor && !cursor) {
    const advice = query.prefix ? ["No key begins with ", h("code", query.prefix)]
      : ["To store the files of a directory, run ", h("code", "grepvine load DIRECTORY")];
    return { content: emptyState("No documents", advice, ".", scopeHint()) };
  }
  const found = [[folders.length, "folder"], [keys.length, "key"]].filter(([n]) => n > 0)
    .map(([n, noun]) => count(n, noun)).join(" and ") || "No keys";
  return {
    summary: [
      h("span", found, page.cursor && " on this page"),
      h("span.note", "Type a pattern to search their contents"),
    ],
    content: h("ul.card.listing", folders, keys),
    next: page.cursor,
  };
}
