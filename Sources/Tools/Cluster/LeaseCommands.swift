import Grepvine
import GrepvineDataTypes
import GrepvineDistCore
import GrepvineJSON
import GrepvineTransport

/// The commands that list and break the leases of `grepvine lock` and `withLease`.
extension Command {
    package static let leases = Command(
        "leases", summary: "List the leases of `grepvine lock` and of Swift clients.",
        details: [
            "Shows each lease's name, its client, and when it expires unless it is renewed. The user"
                + " must be allowed to search all keys. Exit code 3 means that some partitions"
                + " could not be searched."
        ]
    ) { invocation in
        let (leases, summary) = try await invocation.cluster.use { try await ListedLease.all($0) }
        let outcome = GrepOutcome(summary, hasMatches: true, query: nil)
        if invocation.values[.json] {
            for lease in leases { invocation.console.output.write(lease.json) }
        } else if !leases.isEmpty {
            let rows = [ListedLease.header] + leases.map(\.row)
            invocation.console.output.write(TextTable.text(rows, leftAligned: rows[0].count))
        } else if outcome.code == .success {
            invocation.console.printMessage("no leases")
        }
        for message in outcome.messages { invocation.console.warn(message) }
        return outcome.code
    }

    package static let leasesBreak = Command(
        "leases break", arguments: "NAME", summary: "Take a lease from its holder.",
        details: [
            "The holder's next renewal is refused, so it stops its work and releases the lease."
                + " The lease of a holder that does not respond ends when it expires. Only a user"
                + " with all permissions may run this command.",
            "Exit code 1 means that nobody held the lease, and 3 that it has not ended within"
                + " --wait. It then stays broken, and ends later.",
        ]
    ) { invocation in
        let name = invocation.key
        let isForced = invocation.values[.forceBreak]
        let deadline = SystemClock.instant() + invocation.values[.breakWait]
        return try await invocation.cluster.use { client in
            let operations = KeyOperations(client)
            let inspect = AtomicCommand(lock: .inspect)
            let held = try await operations.execute(inspect, on: name).reply
            guard case .bytes(let text) = held,
                let holder = UInt64(String(decoding: text, as: UTF8.self))
            else { throw CommandError("nobody holds lease \(name)", .negative) }
            // The step names the holder, so that a retry spares a successor.
            let step = AtomicCommand(lock: .revoke(holder: holder, isForced: isForced))
            _ = try await operations.execute(step, on: name)
            while try await operations.execute(inspect, on: name).reply == held {
                try require(
                    SystemClock.instant() < deadline,
                    "lease \(name) is broken, and ends when its holder has stopped or it expires",
                    .partial)
                try await Task.sleep(for: .milliseconds(200))
            }
            invocation.console.printMessage("lease \(name) has ended")
            return .success
        }
    }
}

/// A lease as the command line shows it.
private struct ListedLease {
    let lease: LockRecord.Lease
    /// Whether the record has the whole name.
    let isNameComplete: Bool

    static let header = ["NAME", "STATE", "CLIENT", "ACQUIRED", "EXPIRES"]

    /// Returns the leases in the order of their names, and the gaps of the search for them.
    static func all(_ client: GrepvineClient) async throws -> ([ListedLease], GrepSummary) {
        var query = GrepQuery("^")
        query.keyPrefix = InternalKey.prefix
        query.filter.contentType = .system
        query.consistency = .quorum
        query.limit = 1000
        var leases: [ListedLease] = []
        var gaps = GrepSummary()
        repeat {
            for try await event in client.grep(query) {
                switch event {
                case .hit(let hit):
                    guard let record = LockRecord(hit.lines.first?.bytes ?? []) else {
                        throw CommandError("the record \(hit.key) of a lease is malformed")
                    }
                    guard let lease = record.lease else { continue }
                    let key = InternalKey.lease(of: GrepvineKey(lease.name), isLock: true)
                    leases.append(ListedLease(lease: lease, isNameComplete: key == hit.key))
                case .summary(let summary):
                    gaps.missing = Set(gaps.missing + summary.missing).sorted()
                    gaps.reasons.formUnion(summary.reasons)
                    query.cursor = summary.limitReached ? summary.cursor : nil
                }
            }
        } while query.cursor != nil
        return (leases.sorted { $0.lease.name.lexicographicallyPrecedes($1.lease.name) }, gaps)
    }

    private var state: String { lease.isBroken ? "broken" : "held" }
    private var client: String? {
        lease.client.isEmpty ? nil : String(decoding: lease.client, as: UTF8.self)
    }

    var row: [String] {
        func text(_ time: GrepvineTime?) -> String {
            time.map { String($0.rfc3339.prefix(19)) + "Z" } ?? "-"
        }
        let name = TerminalText.line("\(GrepvineKey(lease.name))") + (isNameComplete ? "" : "…")
        return [
            name, state, TerminalText.line(client ?? "-"), text(lease.acquiredAt),
            text(lease.expiry),
        ]
    }

    var json: String {
        JSONWriter.line { json in
            json.member("name", orBase64: "name_base64", lease.name)
            json.member("name_complete", isNameComplete)
            json.member("state", state)
            json.member("client", client)
            json.member("acquired", lease.acquiredAt?.rfc3339)
            json.member("expires", lease.expiry?.rfc3339)
        }
    }
}
