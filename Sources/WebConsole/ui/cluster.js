// The cluster view. It polls the status, the topology and the jobs while the tab is visible.
import { getJSON, pause, untilVisible } from "./api.js";
import { badge, fill, h, notice, patch, setTitle } from "./dom.js";
import { count, percent, sentence, timeOfDay } from "./format.js";
import { jobTable, memberTable, moveList } from "./tables.js";
import { Rates } from "./rates.js";
import { replicaHealth, ring } from "./ring.js";

/** The latest report of one path, and the error of the latest request if that failed. */
export class Source {
  constructor(path, needs, delay = 2000) {
    Object.assign(this, { path, needs, delay, report: null, error: null, time: null });
  }

  async poll(onChange, signal) {
    // Permissions rarely change, and every refusal is written to the audit log.
    while (!signal.aborted && this.error?.status !== 403) {
      try {
        const limited = AbortSignal.any([signal, AbortSignal.timeout(3 * this.delay)]);
        const report = await getJSON(this.path, limited);
        Object.assign(this, { report, error: null, time: new Date() });
      } catch (error) {
        this.error = error;
        if (error.status === 403) this.report = null;
      }
      if (!signal.aborted) onChange(this);
      await pause(this.delay, signal);
      await untilVisible();
    }
  }

  /** Returns the text that stands in the place of a report that is missing. */
  placeholder() {
    const text = !this.error ? "Loading…"
      : this.error.status === 403 ? `Not permitted. ${this.needs}` : sentence(this.error.message);
    return h("p.placeholder", text);
  }
}

/** Joins the members of both reports, either of which may be missing. */
function membersOf(status, topology) {
  const conditions = { alive: "up", suspect: "unreachable", dead: "dead", left: "stopped" };
  return (topology ?? status).members.map((member, index) => {
    const health = status?.members.find(({ name }) => name === member.name);
    return {
      ...member, health, index,
      condition: member.condition ?? conditions[member.state],
      phase: topology && member.state !== "active" ? member.state : null,
    };
  });
}

function ratioTiles(status) {
  return [
    ["Hit ratio", status.hit_ratio, "in 5 minutes"],
    ["Recently evicted", status.evicted_miss_ratio, "of misses"],
    ["Indexed", status.indexed_ratio, "of stored bytes"],
  ].map(([label, ratio, unit]) => h(".card.tile",
    h("h2", label), h("p", h("strong", percent(ratio)), " ", h("span.note", unit))));
}

class ClusterView {
  status = new Source("status", "This needs a token that may read all keys.");
  topology = new Source("topology?owners=true", "This needs a token with the role admin.");
  jobs = new Source("jobs", "This needs the permission to list jobs.");
  rates = new Rates();
  parts = {
    title: h(".title"), notices: h("div", { role: "status" }), tiles: h(".tiles"),
    ring: h("section.card.ring"), members: h("section.card.members"),
    moves: h("section.card"), jobs: h("section.card"),
  };

  constructor(root, signal) {
    const { title, notices, tiles, ring, members, moves, jobs } = this.parts;
    fill(root, title, notices, tiles, h(".panels", ring, h(".column", members, moves, jobs)));
    // Pointing at a member's row or at one of its arcs emphasises its replicas.
    root.addEventListener("pointerover", ({ target }) => {
      this.chosen = target.closest("[data-member]")?.dataset.member;
      this.emphasise();
    }, { signal });
    this.draw();
    for (const source of [this.status, this.topology, this.jobs]) {
      source.poll((changed) => {
        if (changed === this.status && !changed.error) this.rates.add(changed.report.members);
        this.draw();
      }, signal);
    }
  }

  emphasise() {
    for (const arc of this.parts.ring.querySelectorAll("[data-member]")) {
      arc.classList.toggle("faded", Boolean(this.chosen) && arc.dataset.member !== this.chosen);
    }
  }

  /** Fills a card from a source. A report that could not be refreshed is dimmed. */
  card(name, heading, source, content, note) {
    this.parts[name].classList.toggle("stale", Boolean(source.report && source.error));
    patch(this.parts[name], h("header", h("h2", heading), h("span.note", note)),
      source.report ? content(source.report) : source.placeholder());
  }

  draw() {
    const [status, topology] = [this.status.report, this.topology.report];
    const members = status || topology ? membersOf(status, topology) : [];
    const up = members.filter(({ condition }) => condition === "up").length;
    this.drawHeading(status, topology);
    patch(this.parts.tiles, status && this.rates.tiles(status.members),
      status && h(".ratios", ratioTiles(status)));
    this.parts.tiles.classList.toggle("stale", Boolean(this.status.error));
    this.card("ring", "Partitions", this.topology,
      () => [ring(topology, members), replicaHealth(topology, members)]);
    this.card("members", "Members", topology ? this.topology : this.status,
      () => memberTable(members, topology?.waiting ?? [], this.rates),
      members.length > 0 && `${up} of ${members.length} up`);
    this.card("moves", "Moves", this.topology, () => moveList(topology, members));
    this.card("jobs", "Jobs", this.jobs, ({ jobs }) => jobTable(jobs));
    this.emphasise();
  }

  drawHeading(status, topology) {
    const { error, time } = this.status;
    const isOutdated = error && error.status !== 403;
    const state = isOutdated ? badge("neutral", "Unknown")
      : status && (status.healthy ? badge("good", "Healthy") : badge("bad", "Unhealthy"));
    patch(this.parts.title, h("h1", "Cluster"), state, topology && h("span.note",
      `${topology.cluster} · ${count(topology.replicas, "replica")} · epoch ${topology.epoch}`));
    const list = (tone, title, texts) =>
      texts.length > 0 && h(`.notice.${tone}`, h("strong", count(texts.length, title)),
        h("ul", texts.map((text) => h("li", text))));
    patch(this.parts.notices, isOutdated
      ? notice("bad", "The status is not available.", sentence(error.message),
        time && ` The figures are from ${timeOfDay(time)}.`)
      : status
        && [list("bad", "problem", status.problems), list("warning", "warning", status.warnings)]);
  }
}

export function showCluster(root, parameters, signal) {
  setTitle("Cluster");
  new ClusterView(root, signal);
}
