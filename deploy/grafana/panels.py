"""The rows, panels and queries of the dashboard. `make dashboard` writes dashboard.json."""

from typing import NamedTuple

CLUSTER = 'cluster="$cluster"'
NODES = CLUSTER + ', instance=~"$node"'
# The same codes as in the alert GrepvineRequestErrors.
SERVER_ERRORS = 'code=~"unavailable|timed-out|overloaded|not-ready|clock-skew"'
NODE = "{{instance}}"


class Stat(NamedTuple):
    """One current value. `limits` maps colours to the values at which they begin."""
    title: str
    unit: str
    description: str
    query: str
    limits: dict = {}


class Graph(NamedTuple):
    """A time series. `queries` maps legends to queries."""
    title: str
    unit: str
    description: str
    queries: dict


class Table(NamedTuple):
    """One row for each node. `columns` maps titles to a unit and a query."""
    title: str
    description: str
    labels: str
    columns: dict


def metric(name, matchers="", scope=NODES):
    prefix = "" if name.startswith("process_") else "grepvine_"
    return f"{prefix}{name}{{{scope}{matchers and ', ' + matchers}}}"


def in_cluster(name):
    return metric(name, scope=CLUSTER)


def rate(name, by="", matchers=""):
    return f"sum{by and f' by ({by}) '}(rate({metric(name, matchers)}[$__rate_interval]))"


def quantile(fraction, name, by=""):
    buckets = rate(f"{name}_bucket", f"le, {by}" if by else "le")
    return f"histogram_quantile({fraction}, {buckets}) > 0"


def percentiles(name):
    return {f"p{percent}": quantile(percent / 100, name) for percent in (50, 90, 99)}


# A comparison with 0 removes idle series, which would otherwise be shown as NaN.
HITS = rate("keyspace_hits_total")
HIT_RATIO = f"{HITS} / ({HITS} + {rate('keyspace_misses_total')} > 0)"
MEMORY_SHARE = f"{metric('memory_used_bytes')} / {metric('memory_capacity_bytes')}"

OVERVIEW = [
    Stat("Members", "none", "Members of the cluster, whether up or down.",
         f"max({in_cluster('topology_members')})"),
    Stat("Unreachable members", "none", "Members that even the best connected node cannot reach.",
         f"min(sum by (instance) (1 - {in_cluster('member_reachable')}))", {"orange": 1}),
    Stat("Nodes not ready", "none", "Running nodes whose /readyz returns 503.",
         f"sum(1 - {in_cluster('ready')})", {"orange": 1}),
    Stat("Under-replicated partitions", "none",
         "Partitions, of 1,024, of which the best connected node does not reach all replicas.",
         f"min({in_cluster('under_replicated_partitions')})", {"orange": 1}),
    Stat("Partitions without quorum", "none",
         "Partitions, of 1,024, that the best connected node cannot read or write at QUORUM.",
         f"min({in_cluster('unavailable_partitions')})", {"red": 1}),
    Stat("Firing alerts", "none", "Firing alerts of this cluster, if Prometheus has the rules.",
         f'count(ALERTS{{{CLUSTER}, alertname=~"Grepvine.+", alertstate="firing"}}) or vector(0)',
         {"orange": 1}),
    Stat("Requests", "reqps", "Requests answered on all front ends.", rate("operations_total")),
    Stat("Server errors", "percentunit", "Share of requests that failed because of the cluster.",
         f"{rate('request_errors_total', matchers=SERVER_ERRORS)}"
         f" / ({rate('operations_total')} > 0)",
         {"orange": 0.001, "red": 0.01}),
    Stat("Latency, p99", "s", "99th percentile of all requests but greps and blocking commands.",
         quantile(0.99, "request_duration_seconds")),
    Stat("Hit ratio", "percentunit", "Share of reads that found their key.", HIT_RATIO),
    Stat("Keys", "short", "Keys in the cluster, estimated from the copies on the running nodes.",
         f"avg({in_cluster('keys')} * {in_cluster('topology_members')}"
         f" / {in_cluster('replication_factor')})"),
    Stat("Fullest node", "percentunit",
         "Used share of the memory capacity. A node that evicts or spills to disk stays nearly"
         " full.", f"max({MEMORY_SHARE})"),
    Table("Nodes", "A node that Prometheus cannot scrape has a value only in the column Scraped.",
          f"max by (instance, name) ({metric('node_info')})"
          f" * on (instance) group_left (version) {metric('build_info')}", {
              "Scraped": ("bool_yes_no", f"up{{{NODES}}}"),
              "Ready": ("bool_yes_no", metric("ready")),
              "Healthy": ("bool_yes_no", metric("healthy")),
              "Uptime": ("s", f"time() - {metric('process_start_time_seconds')}"),
              "Keys": ("short", metric("keys")),
              "Memory": ("percentunit", MEMORY_SHARE),
          }),
]

REQUESTS = [
    Graph("Requests by operation", "reqps", "Requests answered, by front end and operation.",
          {"{{frontend}} {{operation}}": rate("operations_total", "frontend, operation") + " > 0"}),
    Graph("Requests by node", "reqps", "A node far above the others has more clients or a hot key.",
          {NODE: rate("operations_total", "instance")}),
    Graph("Errors", "reqps",
          "Error replies by code. unavailable, timed-out, overloaded, not-ready and clock-skew"
          " point to the cluster, and most others to a client.",
          {"{{code}}": rate("request_errors_total", "code")}),
    Graph("Latency", "s",
          "Time from reading a request to writing its reply, without greps and blocking commands.",
          percentiles("request_duration_seconds")),
    Graph("Latency by operation, p99", "s", "99th percentile for each front end and operation.",
          {"{{frontend}} {{operation}}":
           quantile(0.99, "request_duration_seconds", "frontend, operation")}),
    Graph("Latency by node, p99", "s", "99th percentile on the node that received the request.",
          {NODE: quantile(0.99, "request_duration_seconds", "instance")}),
    Graph("Hit ratio", "percentunit", "Share of reads that found their key.",
          {"hit ratio": HIT_RATIO}),
    Graph("Connections", "short", "Open connections with clients and with other nodes.",
          {NODE: metric("connections")}),
    Graph("CPU", "percentunit",
          "CPU time of the process; 100 % is one core. With --cores, each core reports the total.",
          {NODE: rate("process_cpu_seconds_total", "instance")}),
]

REPLICATION = [
    Graph("Replica round trip, p99", "s", "Time until a peer answers a read or a write.",
          {"to {{peer}}": quantile(0.99, "replica_round_trip_seconds", "peer")}),
    Graph("Replica lag", "s", "Age of the oldest write that a replica is known to have missed.",
          {"{{peer}}": f"max by (peer) ({metric('replica_lag_seconds')})"}),
    Graph("Pending hints", "short", "Writes that a node keeps for replicas that missed them.",
          {NODE: metric("hints")}),
    Graph("Partitions at risk", "short", "Partitions, of 1,024, for the node that is worst off.", {
        "under-replicated": f"max({metric('under_replicated_partitions')})",
        "without quorum": f"max({metric('unavailable_partitions')})",
        "recovering": f"max({metric('recovering_partitions')})",
        "behind": f"max({metric('behind_partitions')})",
        "differing": f"max({metric('repair_differing_partitions')})",
    }),
    Graph("Repaired records", "ops", "Records that a replica received after it had missed them.", {
        "{{cause}}": rate("repairs_total", "cause"),
        "hint": rate("hints_total", matchers='event="replayed"'),
    }),
    Graph("Age of the oldest tombstone", "s",
          "More than twice --repair-purge means that tombstones are not being purged.",
          {NODE: metric("tombstone_gc_lag_seconds")}),
]

STORAGE = [
    Graph("Memory used", "percentunit",
          "At 100 % of its capacity, a node evicts keys, spills values to disk or rejects writes.",
          {NODE: MEMORY_SHARE}),
    Graph("Resident memory", "bytes", "Memory of the process, including buffers and mapped files.",
          {NODE: metric("process_resident_memory_bytes")}),
    Graph("Data size", "bytes", "All replicas, as stored and without compression.", {
        "stored": f"sum({metric('data_stored_bytes')})",
        "original": f"sum({metric('data_original_bytes')})",
    }),
    Graph("Inline compression", "Bps", "Data that was compressed while writes waited for memory.",
          {NODE: rate("compression_inline_bytes_total", "instance")}),
    Graph("Client memory", "bytes", "Memory for clients by use, on the node that holds most.", {
        "{{use}}": f"max by (use) ({metric('client_memory_bytes')})",
        "limit": f"min({metric('client_memory_limit_bytes')})",
    }),
    Graph("Delayed and evicted clients", "ops", "Both mean that --client-memory is short.", {
        "delayed": rate("client_memory_delays_total"),
        "evicted": rate("evicted_clients_total"),
    }),
    Graph("Keys", "short", "Keys of which a node has a replica.", {NODE: metric("keys")}),
    Graph("Evicted and expired keys", "ops", "Each replica of a key counts.", {
        "evicted: {{reason}}": rate("evictions_total", "reason"),
        "expired": rate("expired_keys_total"),
    }),
    Graph("Data files", "bytes", "Size of the data files. Only nodes with --data have them.",
          {NODE: metric("disk_bytes")}),
    Graph("Free disk space", "bytes", "Free space on the file system of the data directory.",
          {NODE: metric("disk_free_bytes")}),
    Graph("Disk writes", "Bps", "Bytes written to the data files, including compaction.",
          {NODE: rate("disk_written_bytes_total", "instance")}),
    Graph("Disk sync, p99", "s", "With --fsync always, every write waits for a sync.",
          {NODE: quantile(0.99, "disk_sync_duration_seconds", "instance")}),
    Graph("Reads from disk", "ops", "Reads that waited for a value that was spilled to disk.",
          {NODE: rate("disk_value_reads_total", "instance")}),
]

GREP_AND_INGEST = [
    Graph("Greps", "reqps", "All greps, and those with an incomplete result by reason.", {
        "all": rate("greps_total"),
        "incomplete: {{reason}}": rate("grep_incomplete_total", "reason"),
    }),
    Graph("Grep duration", "s", "Time from the start of a grep to its last batch of hits.",
          percentiles("grep_duration_seconds")),
    Graph("Bytes searched", "Bps", "Bytes that greps scanned, and bytes that they could skip.",
          {"scanned": rate("searched_bytes_total"), "skipped": rate("search_skipped_bytes_total")}),
    Graph("Ingested documents", "ops", "Documents of ingest and import, by outcome.",
          {"{{outcome}}": rate("ingest_documents_total", "outcome")}),
    Graph("Ingest duration", "s", "Time until all writes of a batch of documents are answered.",
          percentiles("ingest_duration_seconds")),
    Graph("Ingested bytes", "Bps", "Bytes in completed batches of documents.",
          {NODE: rate("ingest_bytes_total", "instance")}),
]

MEMBERSHIP = [
    Graph("Members by state", "short", "The highest count that any node reports for each state.",
          {"{{state}}": f"max by (state) ({metric('members')})"}),
    Graph("Gossip round trip", "s", "Smoothed round trip to each member from the farthest node.",
          {"to {{member}}": f"max by (member) ({metric('member_round_trip_seconds')})"}),
    Graph("Failure detection", "ops",
          "Pauses mean that a process stalled, and probes answered over TCP that UDP is lost.", {
              "failed probes": rate("gossip_failed_probes_total"),
              "answered over TCP": rate("gossip_stream_acks_total"),
              "pauses": rate("gossip_pauses_total"),
          }),
    Graph("Clock offset", "s", "Beyond 500 ms from the cluster time, a node rejects writes.",
          {"{{member}}": f"quantile by (member) (0.5, {metric('clock_offset_seconds')})"}),
    Graph("Rebalance", "short", "Moves of partition replicas that a rebalance has yet to finish.",
          {"moves left": f"max({metric('rebalance_remaining_moves')})"}),
    Graph("Certificate expires in", "s", "Only nodes with TLS have a certificate.",
          {NODE: f"{metric('tls_certificate_expiry_time_seconds')} - time()"}),
]

ROWS = {
    "Overview": OVERVIEW,
    "Requests and latency": REQUESTS,
    "Replication": REPLICATION,
    "Storage": STORAGE,
    "Grep and ingest": GREP_AND_INGEST,
    "Membership": MEMBERSHIP,
}
