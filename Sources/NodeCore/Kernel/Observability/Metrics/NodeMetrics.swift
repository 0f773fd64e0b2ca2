package import GrepvineDistCore

/// Process-level statistics supplied by the runtime. All are zero if the runtime supplies none.
package struct ProcessMetrics: Sendable {
    package var id: Int32 = 0
    /// The name and release of the kernel and the machine's architecture, as `uname -srm` prints
    /// them.
    package var operatingSystem = ""
    package var clientLimit = 0
    /// Requests in the last full second.
    package var requestsPerSecond: UInt64 = 0
    package var receivedPerSecond: UInt64 = 0
    package var sentPerSecond: UInt64 = 0
    /// Bytes received on all connections since the start, as of the last second.
    package var bytesReceived: UInt64 = 0
    package var bytesSent: UInt64 = 0
    /// Peak resident memory of the process.
    package var peakResidentBytes = 0
    /// CPU time since the start, in kernel mode and in user mode.
    package var systemSeconds = 0.0
    package var userSeconds = 0.0
    /// The number of open file descriptors, and their limit; nil if unknown.
    package var openDescriptors: Int?
    package var maxDescriptors: Int?
    /// The longest turn of the event loop in the last minute.
    package var longestTurn = Duration.zero

    package init() {}
}

/// Statistics of the write-ahead log files of a node with a data directory.
package struct DiskMetrics: Sendable {
    package var bytes = 0
    package var free = 0
    /// Size in bytes of the largest file so far. With less free space than this, creating the next
    /// file may fail.
    package var largestFile = 0
    package var written: UInt64 = 0
    /// The duration of each fsync.
    package var syncs = LatencyHistogram()
    /// How long the oldest running fsync has taken so far; zero if none is running.
    package var syncAge = Duration.zero
    /// The error that currently prevents creating a log file; nil if there is none.
    package var fullReason: String?
    /// Whether the limit on open files prevents it instead.
    package var isOutOfDescriptors = false
    /// Whether the limit on memory mappings prevents it instead.
    package var isOutOfMappings = false

    package init() {}
}

/// A node's counters since its start. Most gauges are not stored here but read from the node's
/// state.
///
/// Some counters are not exported. Tests and the simulator see by them that a rare path has run.
package struct NodeMetrics: Sendable {
    package var started = GrepvineTime(milliseconds: 0)
    /// Resident memory of the whole process in bytes, as of the last second.
    package var residentBytes = 0
    package var requests: UInt64 = 0
    package var operations = OperationMetrics()
    package var reads = ReadCounts()
    /// Records whose keys were read for KEYS, SCAN and similar commands.
    package var listedRecords: UInt64 = 0
    package var writes: UInt64 = 0
    package var writeFailures: UInt64 = 0
    package var readFailures: UInt64 = 0
    package var timestampRetries: UInt64 = 0
    package var atomicCommands: UInt64 = 0
    /// Paxos rounds that were preempted by a higher ballot and had to be retried.
    package var atomicCommandRetries: UInt64 = 0
    /// One-phase rounds that no other owner accepted, and whose commands ran again.
    package var onePhaseConflicts: UInt64 = 0
    /// Forwarded commands that were sent again, because their proposer had no ballot left for them.
    package var lateCommands: UInt64 = 0
    /// Rewrites that a blocked write has asked for.
    package var fences: UInt64 = 0
    /// Attempts to release a Paxos promise on a key because its proposer appeared to have abandoned
    /// the command.
    package var abandonedPromises: UInt64 = 0
    /// Transactions of other coordinators whose writes this node completed.
    package var transactionsRecovered: UInt64 = 0
    /// Transactions that shared the rounds of an earlier one on the same key or connection.
    package var transactionsGrouped: UInt64 = 0
    /// Blocked clients that have run their command again after a notice about one of their keys.
    package var blockedClientWakeUps: UInt64 = 0
    /// The runs of scripts and blocks that were performed on the worker thread.
    package var longTransactionRuns: UInt64 = 0
    package var versionsReused: UInt64 = 0
    package var readRepairs: UInt64 = 0
    package var readHedges: UInt64 = 0
    package var readHedgesDenied: UInt64 = 0
    package var overloaded: UInt64 = 0
    package var frames: UInt64 = 0
    package var invalidFrames: UInt64 = 0
    package var recordsSynced: UInt64 = 0
    package var syncBytes: UInt64 = 0
    package var antiEntropy = AntiEntropyMetrics()
    package var tombstoneGC = TombstoneGCMetrics()
    package var grep = GrepMetrics()
    package var rebalance = RebalanceMetrics()
    package var access = AccessMetrics()
    package var tracking = TrackingMetrics()
    package var journal = JournalMetrics()
    package var feed = FeedMetrics()
    package var ingest = IngestMetrics()
    package var http = HTTPMetrics()
    package var mcp = MCPMetrics()
    /// Writes of the file that holds the node's identity and topology.
    package var stateWrites: UInt64 = 0
    /// Nil for a node without a data directory.
    package var disk: DiskMetrics?
    /// Cold values that were read from disk while a request waited.
    package var coldReads: UInt64 = 0
    /// Nil for a node without certificates.
    package var tls: TLSMetrics?
    /// Nil unless the node's spans are exported.
    package var spanExport: SpanExportMetrics?
    package var connections: UInt64 = 0
    package var openConnections = 0
    package var peerConnections = 0
    package var connectionsRejected: UInt64 = 0
    package var connectionsDisconnected: UInt64 = 0
    package var evictedClients: UInt64 = 0
    package var process = ProcessMetrics()

    mutating func count(write outcome: WriteCoordinator.Outcome) {
        if case .written = outcome { writes += 1 } else { writeFailures += 1 }
    }
}
