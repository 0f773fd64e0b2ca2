// The search view: keeps the form, the address and the results in step.
import { browse } from "./browse.js";
import { showCounts } from "./counts.js";
import { badge, errorNotice, fill, h, setTitle } from "./dom.js";
import { follow } from "./follow.js";
import { sentence } from "./format.js";
import { addressOf, isSearch, readQuery } from "./query.js";
import { search } from "./results.js";
import { queryOf, searchForm } from "./search-form.js";

const typingDelay = 120;
/** Changes of one field that are less than this far apart share an entry of the history. */
const historyDelay = 1500;

class SearchView {
  live = h("section.live", { "aria-label": "New matches" });
  summary = h(".summary", { id: "summary", role: "status" });
  results = h("section.results", { "aria-label": "Results" });
  chart = h("section.card.histogram", { "aria-label": "Matches over time" });
  facets = h("aside.card.facets", { "aria-label": "Counts" });
  pager = h("nav.pager", { "aria-label": "Pages of results" });
  /** The requests of the query, and those of its current page. */
  running = new AbortController();
  loading = new AbortController();
  lastChange = { field: null, time: 0 };

  constructor(root, parameters, signal) {
    this.query = readQuery(parameters);
    this.cursor = parameters.get("cursor");
    this.form = searchForm(this.query);
    this.input = this.form.elements.q;
    fill(root, h("h1.unseen", "Search"), this.form, this.live, this.summary, this.chart,
      h(".columns", this.results, this.facets), this.pager);
    this.form.addEventListener("input", ({ target }) => this.onInput(target));
    root.addEventListener("keydown", (event) => this.onKey(event), { signal });
    signal.addEventListener("abort", () => this.stop());
    this.input.focus();
    this.input.setSelectionRange(this.query.q.length, this.query.q.length);
    this.start();
  }

  stop() {
    clearTimeout(this.timer);
    this.running.abort();
    this.loading.abort();
  }

  onInput(field) {
    this.stop();
    this.timer = setTimeout(() => this.submit(field), field.type === "text" ? typingDelay : 0);
  }

  /** Reads the form, records it in the history and searches. */
  submit(field) {
    const continues = field === this.lastChange.field
      && performance.now() - this.lastChange.time < historyDelay;
    this.lastChange = { field, time: performance.now() };
    [this.query, this.cursor] = [queryOf(this.form), null];
    const address = new URL(addressOf(this.query), location).href;
    if (continues || address === location.href) history.replaceState(null, "", address);
    else history.pushState(null, "", address);
    this.start();
  }

  start() {
    this.stop();
    this.running = new AbortController();
    setTitle(this.query.q);
    fill(this.live);
    this.chart.inert = this.facets.inert = true;
    if (!this.query.follow) return this.load();
    this.markStale();
    // The search begins after the feed has, so that no write falls between the two.
    follow(this.live, this.query, () => this.load(), this.running.signal);
  }

  markStale() {
    this.results.classList.add("stale");
    this.results.inert = this.pager.inert = true;
  }

  async load() {
    this.loading.abort();
    this.loading = new AbortController();
    const { signal } = this.loading;
    this.markStale();
    this.input.removeAttribute("aria-invalid");
    const slow = setTimeout(() => {
      if (!signal.aborted) fill(this.summary, badge("neutral", "Searching"));
    }, 400);
    try {
      const page = await (isSearch(this.query) ? search : browse)(this.query, this.cursor, signal);
      if (!signal.aborted) this.showPage(page);
    } catch (error) {
      if (!signal.aborted) this.showError(error);
    } finally {
      clearTimeout(slow);
    }
  }

  showPage({ summary, content, next, texts }) {
    const { chart, facets, query } = this;
    // The counts belong to the query, so its further pages keep them.
    if (!texts?.length || query.follow) [chart, facets].forEach((card) => fill(card));
    else if (facets.inert) showCounts(chart, facets, query, texts, this.loading.signal);
    fill(this.summary, summary);
    fill(this.results, content);
    this.results.classList.remove("stale");
    this.results.inert = this.pager.inert = false;
    // The cursors of the earlier pages. An address from elsewhere comes without them.
    const trail = history.state?.trail ?? [];
    const button = (text, isEnabled, onclick) =>
      h("button", { type: "button", disabled: !isEnabled, onclick }, text);
    fill(this.pager, Boolean(this.cursor || next) && [
      button(this.cursor && !trail.length ? "First page" : "Previous", this.cursor,
        () => this.turnTo(trail.at(-1) ?? null, trail.slice(0, -1))),
      button("Next", next, () => this.turnTo(next, [...trail, this.cursor])),
    ]);
    this.links().find((link) => link.href === history.state?.opened)?.focus();
  }

  showError(error) {
    if (!["bad-pattern", "bad-request"].includes(error.code)) {
      return this.showPage({ content: errorNotice(error, () => this.load()) });
    }
    // A pattern is often invalid while it is typed, so the last results stay, dimmed.
    this.input.setAttribute("aria-invalid", "true");
    fill(this.summary, badge("bad", "Invalid search"), h("span", sentence(error.message)));
  }

  async turnTo(cursor, trail) {
    this.cursor = cursor;
    history.pushState({ trail }, "", addressOf(this.query, { cursor }));
    const loaded = this.load();
    const { signal } = this.loading;
    await loaded;
    if (signal.aborted) return;
    this.results.querySelector("a.stop")?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }

  /** Returns the links that the arrow keys visit. */
  links() {
    const sections = [this.live, this.results].filter((section) => !section.inert);
    return sections.flatMap((section) => [...section.querySelectorAll("a.stop")]);
  }

  onKey(event) {
    if (event.isComposing) return;
    if (event.key === "Enter" && event.target.type === "text") {
      event.preventDefault();
      this.submit(event.target);
      this.lastChange.field = null;
    }
    if (event.key === "Escape") this.input.focus();
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const stops = step ? [this.input, ...this.links()] : [];
    if (!stops.includes(event.target)) return;
    event.preventDefault();
    stops[stops.indexOf(event.target) + step]?.focus();
  }
}

export const showSearch = (root, parameters, signal) => new SearchView(root, parameters, signal);
