// The state of a search, as it appears in the console's address and in requests.
import { queryString } from "./api.js";

export const contextChoices = [0, 1, 2, 5];
/** What a search can cover, by the name of the grep option. */
export const targets = [
  ["", "Values"], ["raw", "Stored bytes"], ["keynames", "Key names"],
  ["unreadable", "Unreadable values"],
];
export const orders = [["", "Newest first"], ["oldest", "Oldest first"], ["key", "By key"]];
/** The text fields that turn the listing of keys into a search. */
export const filters = ["q", "and", "not", "path", "glob", "from", "to", "by", "fields", "time"];
const flags = ["literal", "case", "word", "one", "follow"];

export function readQuery(parameters) {
  const context = Number(parameters.get("context") ?? 1);
  return {
    ...Object.fromEntries([...filters, "prefix", "order"]
      .map((name) => [name, parameters.get(name) ?? ""])),
    target: targets.find(([name]) => name === parameters.get("target"))?.[0] ?? "",
    context: contextChoices.includes(context) ? context : 1,
    ...Object.fromEntries(flags.map((name) => [name, parameters.get(name) === "true"])),
  };
}

/** Returns the console's address for a query, with further parameters such as a key. */
export const addressOf = (query, further = {}) =>
  queryString({ ...query, context: query.context !== 1 && query.context, ...further }) || "./";

/** Returns the level of a query's requests; null for the cluster's read consistency. */
export const consistencyOf = (query) => (query.follow ? "quorum" : query.one ? "one" : null);

export const isSearch = (query) =>
  filters.some((name) => query[name]) || query.target === "unreadable";

export const escaped = (text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

/** Returns the change of a query that adds a condition to its JSON path; false if it has it. */
export function narrowed({ path }, condition) {
  const earlier = path && (path.includes("||") ? `(${path}) && ` : `${path} && `);
  return condition && !path.endsWith(condition) && { path: earlier + condition };
}

/** Returns the API path of a grep. An empty pattern matches every line. */
export function grepPath(query, further) {
  const { q, literal, word, target, prefix, glob } = query;
  const scope = { prefix, glob, newerthan: query.from, olderthan: query.to, ...further };
  if (target === "unreadable") return `grep${queryString({ unreadable: true, ...scope })}&pattern=`;
  // The pattern `^` cannot be literal or a word, so the other patterns then spell that out.
  const edge = word ? "\\b" : "";
  const [and, not] = [query.and, query.not].map((text) =>
    q || !text ? text : `${edge}(?:${literal ? escaped(text) : text})${edge}`);
  return "grep" + queryString({
    pattern: q || "^", and, not, jsonpath: query.path,
    fixed: literal && q !== "", word: word && q !== "", ignorecase: !query.case,
    timefield: query.time, fields: query.fields,
    context: (!query.fields && query.context) || null, raw: target === "raw",
    keynames: target === "keynames", ...scope,
  });
}
