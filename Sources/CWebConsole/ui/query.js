// The state of a search, as it appears in the console's address and in requests.
import { queryString } from "./api.js";

export const contextChoices = [0, 1, 2, 5];
/** What a search can cover, by the name of the grep option. */
export const targets = [
  ["", "Values"], ["raw", "Stored bytes"], ["keynames", "Key names"],
  ["unreadable", "Unreadable values"],
];
const flags = ["literal", "case", "word", "quorum", "follow"];

export function readQuery(parameters) {
  const context = Number(parameters.get("context") ?? 1);
  return {
    q: parameters.get("q") ?? "",
    prefix: parameters.get("prefix") ?? "",
    target: targets.find(([name]) => name === parameters.get("target"))?.[0] ?? "",
    context: contextChoices.includes(context) ? context : 1,
    ...Object.fromEntries(flags.map((name) => [name, parameters.get(name) === "true"])),
  };
}

/** Returns the console's address for a query, with further parameters such as a key. */
export const addressOf = (query, further = {}) =>
  queryString({ ...query, context: query.context !== 1 && query.context, ...further }) || "./";

export const consistencyOf = (query) => (query.quorum || query.follow ? "quorum" : "one");

/** Returns the API path of a grep. An empty pattern matches every line. */
export const grepPath = (query, further) =>
  query.target === "unreadable"
    ? `grep${queryString({ unreadable: true, prefix: query.prefix, ...further })}&pattern=`
    : searchPath(query, further);

const searchPath = (query, further) =>
  "grep" + queryString({
    pattern: query.q || "^",
    fixed: query.literal && query.q !== "",
    word: query.word && query.q !== "",
    ignorecase: !query.case,
    prefix: query.prefix,
    context: query.context || null,
    raw: query.target === "raw",
    keynames: query.target === "keynames",
    ...further,
  });
