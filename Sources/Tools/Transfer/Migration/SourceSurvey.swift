import GrepvineDistCore
import GrepvineReports

/// The servers that hold the source's keys, and what is known to be missing before the copy starts.
/// Its calls block.
struct SourceSurvey: Sendable {
    /// A standalone server, or the primaries of a cluster that could be reached.
    private(set) var servers: [(address: GrepvineAddress, state: SourceState)] = []
    /// The reasons why the copy may be incomplete.
    private(set) var problems: [String] = []
    /// The names of the libraries of Redis Functions, which Grepvine does not support.
    private(set) var libraries: Set<String> = []
    /// Whether a server refused to list its libraries.
    private(set) var hasUnknownLibraries = false
    private let options: MigrationOptions

    /// Throws if the server in the URL cannot be read. Other failures become `problems`.
    init(_ options: MigrationOptions) throws(SourceError) {
        self.options = options
        let seed = try SourceConnection.open(options.address, options)
        guard try SourceState(of: seed).isCluster else {
            try add(options.address, seed)
            return
        }
        let reply = try seed.ask("CLUSTER", "SLOTS")
        guard let primaries = SourceState.primaries(in: reply, from: options.address) else {
            throw SourceError(reply: reply, to: "CLUSTER SLOTS")
        }
        for address in primaries {
            do {
                try add(address, SourceConnection.open(address, options))
            } catch {
                guard error.kind != .interrupted else { throw error }
                problems.append("\(address): \(error.message)")
            }
        }
        let missing = Slot.count - Set(servers.flatMap(\.state.slots)).count
        if missing > 0 {
            problems.append("\(missing) of \(Slot.count) slots have no reachable primary")
        }
    }

    /// The numbers of the databases that will be scanned, in ascending order.
    var databases: [Int] { Set(servers.flatMap { options.databases(of: $0.state) }).sorted() }

    /// The number of keys in the selected databases at the time of the survey.
    var keyCount: Int {
        servers.flatMap(\.state.keyCounts).filter { options.database ?? $0.key == $0.key }
            .reduce(0) { $0 + $1.value }
    }

    /// Reads the state of each server again, and returns the reasons why keys may have been missed.
    func changes() -> [String] {
        servers.compactMap { address, earlier in
            do throws(SourceError) {
                let connection = try SourceConnection.open(address, options)
                let change = try SourceState(of: connection).change(since: earlier)
                return change.map { "\(address): \($0)" }
            } catch {
                return "\(address): \(error.message)"
            }
        }
    }

    private mutating func add(_ address: GrepvineAddress, _ connection: SourceConnection)
        throws(SourceError)
    {
        var state = try SourceState(of: connection)
        try state.completeKeyCounts(connection)
        let functions = try connection.ask("FUNCTION", "LIST")
        if functions.errorText?.hasPrefix("NOPERM") == true { hasUnknownLibraries = true }
        for library in functions.elements ?? [] {
            guard let name = library.elements?.dropFirst().first?.text else { continue }
            libraries.insert(name.utf8.printable)
        }
        if let defect = state.defect { problems.append("\(address): \(defect)") }
        servers.append((address, state))
    }
}
