// Requests to the node's public HTTP API (docs/reference/http.md).

/** The token of this tab. It is sent only in the Authorization header. */
export const session = {
  get token() {
    return sessionStorage.getItem("token");
  },
  set token(value) {
    if (value) sessionStorage.setItem("token", value);
    else sessionStorage.removeItem("token");
  },
  /** Shows the login form, given whether a token was refused. Set by main.js. */
  onLoginNeeded: null,
  /** Offers a login after a request was not permitted. Set by main.js. */
  onRefusal: null,
};

/** A problem document or an error record. The status is 0 if there was no such response. */
export class ApiError extends Error {
  constructor(status, code, detail) {
    super(detail);
    this.status = status;
    this.code = code;
  }
}

export const disconnected = (detail = "the node that serves this page does not answer") =>
  new ApiError(0, "disconnected", detail);

/** Percent-encodes text or bytes. Keys need not be UTF-8. */
export function encode(value) {
  if (!(value instanceof Uint8Array)) return encodeURIComponent(String(value).toWellFormed());
  return String.fromCharCode(...value).replace(/[^\w.~-]/g,
    (character) => `%${character.charCodeAt(0).toString(16).padStart(2, "0")}`);
}

/** Returns `?a=1&b=2`, without the parameters that are null, false or empty. */
export function queryString(parameters) {
  const pairs = Object.entries(parameters)
    .filter(([, value]) => (value ?? false) !== false && value.length !== 0)
    .map(([name, value]) => `${name}=${encode(value)}`);
  return pairs.length ? `?${pairs.join("&")}` : "";
}

/** Sends a GET for a path below /v1/, and returns the response whatever its status. */
export async function send(path, { signal, headers = {}, token = session.token }) {
  if (token) headers = { ...headers, authorization: `Bearer ${token}` };
  try {
    // Without credentials, the browser does not open its own password dialog after a 401.
    return await fetch(`../v1/${path}`, {
      headers, signal, credentials: "omit", cache: "no-store", redirect: "error",
    });
  } catch {
    throw disconnected();
  }
}

export async function errorOf(response) {
  const problem = await response.json().catch(() => ({}));
  const detail = problem.detail ?? `the response has the status ${response.status}`;
  return new ApiError(response.status, problem.code ?? "unknown", detail);
}

/** Returns a response that is successful or has a status in `accept`; throws for any other. */
export async function request(path, { accept = [], ...options }) {
  const response = await send(path, options);
  if (response.ok || accept.includes(response.status)) return response;
  const error = await errorOf(response);
  if (error.status === 401 && !options.signal.aborted) {
    const wasRefused = Boolean(session.token);
    session.token = null;
    session.onLoginNeeded(wasRefused);
  }
  if (error.status === 403) session.onRefusal();
  throw error;
}

export async function getJSON(path, signal) {
  const response = await request(path, { signal });
  return response.json().catch(() => Promise.reject(disconnected()));
}

/** Yields the records of an NDJSON response as they arrive, and throws for an error record. */
export async function* records(path, signal) {
  const response = await request(path, { signal });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  try {
    for (;;) {
      const { value, done } = await reader.read().catch(() => Promise.reject(disconnected()));
      if (done) return;
      const lines = value.split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop();
      for (const line of lines) {
        signal.throwIfAborted();
        const record = JSON.parse(line);
        if (record.type === "error") throw new ApiError(0, record.code, record.detail);
        yield record;
      }
    }
  } finally {
    // The node stops the search when the connection closes.
    reader.cancel().catch(() => {});
  }
}

/** Returns the records that a grep has `found`, and its `summary`. */
export async function collect(path, signal) {
  const found = await Array.fromAsync(records(path, signal));
  const summary = found.pop();
  if (summary?.type !== "summary") throw disconnected("the response ended before the search did");
  return { found, summary };
}

/** Waits for the given time, or until the signal is aborted. */
export function pause(milliseconds, signal) {
  return new Promise((resolve) => {
    const finish = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", finish);
      resolve();
    };
    const timer = setTimeout(finish, signal.aborted ? 0 : milliseconds);
    signal.addEventListener("abort", finish);
  });
}

export async function untilVisible() {
  while (document.hidden) {
    await new Promise((resolve) => addEventListener("visibilitychange", resolve, { once: true }));
  }
}
