import GrepvineDistCore
import GrepvineReports

/// The state of one Redis server, from INFO and CLUSTER NODES. A scan is complete only if this
/// state shows no problem before it and is unchanged after all scans (docs/design/jobs.md).
struct SourceState: Hashable, Sendable {
    /// The identifier of the process. A SCAN cursor is valid in one process only.
    let runID: String?
    let isCluster: Bool
    let isReplica: Bool
    /// Whether the server has PEXPIRETIME, which Redis 7.0 introduced.
    let hasAbsoluteExpiry: Bool
    /// The number of keys in each database that has any.
    private(set) var keyCounts: [Int: Int] = [:]
    private(set) var slots: Set<Int> = []
    /// The configuration epoch, which grows when a slot returns to the node.
    private var epoch: String?
    private var movingSlots = 0
    private let isDetached: Bool
    private let isLoading: Bool
    /// Whether INFO counts only the server's share of the keys, as that of a Grepvine node does.
    private let countsShare: Bool

    init(info: String) {
        var fields: [Substring: Substring] = [:]
        for line in info.split(whereSeparator: \.isNewline) {
            let parts = line.split(separator: ":", maxSplits: 1)
            if parts.count == 2 { fields[parts[0]] = parts[1] }
        }
        runID = fields["run_id"].map(String.init)
        isCluster = fields["cluster_enabled"] == "1"
        isReplica = fields["role"] == "slave" || fields["role"] == "replica"
        isDetached = fields["master_link_status"] == "down"
        isLoading = fields["loading"] == "1"
        countsShare = fields["server_name"] == "grepvine"
        let major = fields["redis_version"].flatMap { Int($0.prefix { $0 != "." }) }
        hasAbsoluteExpiry = major ?? 7 >= 7
        for (name, value) in fields where name.hasPrefix("db") && value.hasPrefix("keys=") {
            guard let number = UInt32(name.dropFirst(2)) else { continue }
            keyCounts[Int(number)] = Int(UInt32(value.dropFirst(5).prefix { $0 != "," }) ?? 0)
        }
    }

    /// Reads the state of the server at the other end of a connection.
    init(of connection: SourceConnection) throws(SourceError) {
        let info = try connection.ask("INFO")
        // Without this section, as from a sentinel, the server would seem to have no keys.
        guard case .bulk = info, let text = info.text,
            text.split(whereSeparator: \.isNewline).contains("# Keyspace")
        else { throw SourceError(reply: info, to: "INFO") }
        self.init(info: text)
        // INFO then lists only the databases that have been loaded so far.
        guard !isLoading else { throw SourceError(.refused, "it is still loading its data") }
        guard isCluster else { return }
        let nodes = try connection.ask("CLUSTER", "NODES")
        guard case .bulk = nodes, let text = nodes.text, readOwnLine(of: text) else {
            throw SourceError(reply: nodes, to: "CLUSTER NODES")
        }
    }

    /// Asks each database for its size if INFO may have left some out. One that gives no answer is
    /// kept, so that its scan copies it or fails.
    mutating func completeKeyCounts(_ connection: SourceConnection) throws(SourceError) {
        guard countsShare else { return }
        for database in 0..<DatabaseKeyPrefix.count {
            guard try connection.ask("SELECT", "\(database)") == .simple("OK"),
                case .integer(let size) = try connection.ask("DBSIZE")
            else {
                keyCounts[database] = keyCounts[database] ?? 0
                continue
            }
            if size > 0 { keyCounts[database] = Int(UInt32(clamping: size)) }
        }
    }

    /// Reads the server's own line of CLUSTER NODES, the only one that shows migrating slots.
    /// Returns false if that line is missing or malformed.
    mutating func readOwnLine(of nodes: String) -> Bool {
        let own = nodes.split(whereSeparator: \.isNewline).map { $0.split(separator: " ") }
            .first { $0.count >= 8 && $0[2].split(separator: ",").contains("myself") }
        guard let own else { return false }
        epoch = String(own[6])
        let ranges = own.dropFirst(8).filter { !$0.hasPrefix("[") }
        movingSlots = own.count - 8 - ranges.count
        for range in ranges.prefix(Slot.count) {
            let ends = range.split(separator: "-").compactMap { Int($0) }
            guard let first = ends.first, let last = ends.last, first <= last, last < Slot.count
            else { return false }
            slots.formUnion(first...last)
        }
        return true
    }

    /// The reason why a scan in this state may miss keys; nil if there is none.
    var defect: String? {
        if movingSlots > 0 { return "slots are being migrated (\(movingSlots) on this node)" }
        if isCluster, isReplica { return "it is no longer a primary" }
        return isDetached ? "it is a replica that is not connected to its primary" : nil
    }

    /// Returns the reason why a scan since `earlier` may have missed keys; nil if there is none.
    func change(since earlier: SourceState) -> String? {
        if runID != earlier.runID { return "it was restarted or replaced during the copy" }
        if isReplica != earlier.isReplica { return "its role changed during the copy" }
        if slots != earlier.slots || epoch != earlier.epoch {
            return "its slots changed during the copy"
        }
        return defect
    }

    /// Returns the primaries in a reply to CLUSTER SLOTS, each once; nil if it is malformed.
    ///
    /// - Parameter seed: The node that replied. An empty or null host stands for its host.
    static func primaries(in reply: RESPValue, from seed: GrepvineAddress) -> [GrepvineAddress]? {
        guard let ranges = reply.elements else { return nil }
        var primaries: Set<GrepvineAddress> = []
        for range in ranges {
            guard let node = range.elements?.dropFirst(2).first?.elements, node.count >= 2,
                case .integer(let number) = node[1], let port = UInt16(exactly: number)
            else { return nil }
            let host = (node[0].text ?? "").utf8.prefix(255).printable
            primaries.insert(GrepvineAddress(host: host.isEmpty ? seed.host : host, port: port))
        }
        return primaries.count <= Slot.count ? primaries.sorted() : nil
    }
}
