package import GrepvineDistCore

/// Checks the history of client operations as it is recorded, in the manner of Jepsen. The checker
/// sees only invocations and replies, never the state of a node.
///
/// A version is committed once a QUORUM or ALL read or write has returned it. Version order must
/// agree with real time: a QUORUM or ALL read that starts later returns nothing older, and such a
/// write gets a higher version (rules W2, R2). The same holds for a read at ONE that passes the
/// committed version as its minimum (rule R4).
package struct HistoryChecker {
    /// The type of an operation, with its arguments.
    package enum Kind: Hashable, Sendable {
        case get
        /// Writes a value. Every value in a run is unique, so a read identifies its writer.
        case set(value: [UInt8], expiry: GrepvineTime?)
        case delete
        case expire(GrepvineTime?)
        /// Atomically writes these bytes and returns the previous value (GETSET).
        case exchange([UInt8])
    }

    /// A client's operation on one key at one consistency level.
    package struct Operation: Hashable, Sendable {
        package let kind: Kind
        package let key: GrepvineKey
        package let level: GrepvineConsistency
        /// Whether a read demands at least the key's committed version: the newest that a QUORUM or
        /// ALL operation has returned.
        package let usesMinVersion: Bool

        package init(
            _ kind: Kind, _ key: GrepvineKey, _ level: GrepvineConsistency,
            usesMinVersion: Bool = false
        ) {
            self.kind = kind
            self.key = key
            self.level = level
            self.usesMinVersion = usesMinVersion
        }

        /// Whether the operation must observe every version that a QUORUM or ALL operation returned
        /// before this one was invoked.
        var mustSeeCommitted: Bool { level != .one || usesMinVersion }
    }

    /// The result of an operation as its client sees it.
    package enum Outcome: Hashable, Sendable {
        case entry(StoredEntry?)
        case written(GrepvineWriteReceipt)
        /// The previous value and the version of the new value.
        case exchanged([UInt8]?, GrepvineVersion)
        case failed(GrepvineError)
        /// The client received no reply, so the operation may or may not have been applied.
        case noReply
    }

    /// An invoked operation, with the state of its key at the time of invocation.
    private struct Call {
        let operation: Operation
        let invokedAt: GrepvineTime
        /// The newest version of the key that a QUORUM or ALL operation had returned when this call
        /// was invoked.
        let committedVersion: GrepvineVersion
        /// The newest version of the key that a read had found deleted when this call was invoked.
        /// That version must not reappear.
        let deletedVersion: GrepvineVersion
        var hasEnded = false
    }

    /// A delete or an expiry that can explain a read which finds no value.
    private struct Removal {
        let call: Int
        /// The version of the delete, or of the write that set the expiry; nil while it is unknown.
        var version: GrepvineVersion?
        /// When the value expires; nil for a delete, which takes effect immediately.
        let expiry: GrepvineTime?

        /// Whether this can have removed `committed` or a newer version by `time`.
        func mayRemove(_ committed: GrepvineVersion, by time: GrepvineTime) -> Bool {
            (version.map { $0 >= committed } ?? true) && (expiry.map { $0 <= time } ?? true)
        }
    }

    /// A value as a dictionary key. It hashes all bytes at once, which is faster than `Array`'s
    /// element-wise hashing.
    private struct ValueBytes: Hashable {
        let bytes: [UInt8]

        func hash(into hasher: inout Hasher) {
            bytes.withUnsafeBytes { hasher.combine(bytes: $0) }
        }
    }

    /// The versions, deletes and expiries observed so far for one key.
    private struct KeyHistory {
        var committedVersion = GrepvineVersion.zero
        var deletedVersion = GrepvineVersion.zero
        var values: [GrepvineVersion: [UInt8]] = [:]
        var removals: [Removal] = []
    }

    package private(set) var violations: [String] = []
    package private(set) var completed = 0
    package private(set) var succeeded = 0
    /// Maximum difference between a node's wall clock and true time.
    let skew: Duration
    /// Whether values may be evicted. A read may then miss at any time, but must still never return
    /// an older version (rule E1).
    let allowsEviction: Bool
    /// Whether eviction may only bring an expiry forward.
    var evictsOnlyExpiring = false
    private(set) var quorumGreps = QuorumGrepChecker()
    private var calls: [Call] = []
    private var keys: [GrepvineKey: KeyHistory] = [:]
    /// Maps each written value to the number of the call that wrote it.
    private var writers: [ValueBytes: Int] = [:]
    private var firstLines: [ValueBytes: GrepvineKey] = [:]
    private var observedWrites: Set<Int> = []
    private var failedWrites: Set<Int> = []
    /// The calls that write a value and have not ended.
    private(set) var openWrites: [(number: Int, key: GrepvineKey)] = []
    /// Each key's history for the linearizability check. The entry is nil for a key that is
    /// excluded because it has had an expiry or a write at ONE.
    private var registers: [GrepvineKey: LinearizabilityChecker?] = [:]
    /// Logical time, advanced by every invocation and completion.
    private var eventIndex = 0
    /// Number of crashes of each machine.
    private var crashCount: [Int: Int] = [:]

    package init(skew: Duration, allowsEviction: Bool = false) {
        self.skew = skew
        self.allowsEviction = allowsEviction
    }

    /// Records the invocation of an operation and returns its call number.
    ///
    /// - Parameter time: The invocation time. A read may return values that have not expired by
    ///   then.
    /// - Parameter earlier: The preceding call on the same connection, if it is still in flight.
    package mutating func invoke(
        _ operation: Operation, at time: GrepvineTime, after earlier: Int? = nil
    ) -> Int {
        let number = calls.count
        recordInRegister(operation, number, after: earlier)
        quorumGreps.invoke(operation, number)
        let known = keys[operation.key]
        calls.append(
            Call(
                operation: operation, invokedAt: time,
                committedVersion: known?.committedVersion ?? .zero,
                deletedVersion: known?.deletedVersion ?? .zero))
        switch operation.kind {
        case .get: break
        case .exchange(let value): invoke(value, of: operation.key, number)
        case .set(let value, let expiry):
            invoke(value, of: operation.key, number)
            if let expiry { add(Removal(call: number, expiry: expiry), to: operation.key) }
        case .delete: add(Removal(call: number, expiry: nil), to: operation.key)
        case .expire(let expiry):
            if let expiry { add(Removal(call: number, expiry: expiry), to: operation.key) }
        }
        return number
    }

    private mutating func invoke(_ value: [UInt8], of key: GrepvineKey, _ number: Int) {
        let previous = writers.updateValue(number, forKey: ValueBytes(bytes: value))
        precondition(previous == nil, "every written value must be unique")
        openWrites.append((number, key))
        for form in [value, EncodedValues.text(of: value)] {
            firstLines[ValueBytes(bytes: Array(form.prefix { $0 != 10 }))] = key
        }
    }

    private mutating func add(_ removal: Removal, to key: GrepvineKey) {
        keys[key, default: KeyHistory()].removals.append(removal)
    }

    package mutating func complete(_ number: Int, _ outcome: Outcome, at time: GrepvineTime) {
        guard !calls[number].hasEnded else { return }
        calls[number].hasEnded = true
        completed += 1
        openWrites.removeAll { $0.number == number }
        let call = calls[number]
        recordInRegister(outcome, of: call.operation, number)
        quorumGreps.complete(number, of: call.operation.key, outcome)
        switch outcome {
        case .entry(let entry?): checkValue(entry, number, call)
        case .entry(nil): checkMiss(number, call, at: time)
        case .written(let receipt): checkWrite(receipt, number, call, at: time)
        case .exchanged(_, let version): checkWrite(version, number, call)
        case .failed(let failure): checkFailure(failure, number, call)
        case .noReply: break
        }
        switch outcome {
        case .entry, .written, .exchanged: succeeded += 1
        case .failed, .noReply: break
        }
    }

    /// Records that a replica stores a value, where a read at ONE or a change feed could find it.
    package mutating func recordStored(_ value: [UInt8]) {
        if let writer = writers[ValueBytes(bytes: value)] { observedWrites.insert(writer) }
    }

    /// Checks a read that was performed as part of another request, such as a grep.
    package mutating func checkRead(
        _ number: Int, found entry: StoredEntry?, at time: GrepvineTime
    ) {
        guard !calls[number].hasEnded else { return }
        calls[number].hasEnded = true
        if let entry {
            checkValue(entry, number, calls[number])
        } else {
            checkMiss(number, calls[number], at: time)
        }
    }

    /// Returns the newest version of a call's key that a QUORUM or ALL operation had returned when
    /// the call was invoked.
    package func committedVersion(of call: Int) -> GrepvineVersion { calls[call].committedVersion }

    /// The newest version of each key that a QUORUM or ALL operation has returned.
    var committedVersions: [GrepvineKey: GrepvineVersion] { keys.mapValues(\.committedVersion) }

    func committedVersion(of key: GrepvineKey) -> GrepvineVersion {
        keys[key]?.committedVersion ?? .zero
    }

    /// Returns whether a key that has had a version can be absent at `time`.
    func mayBeAbsent(_ key: GrepvineKey, since version: GrepvineVersion, at time: GrepvineTime)
        -> Bool
    {
        version == .zero || allowsEviction
            || keys[key]?.removals.last { $0.mayRemove(version, by: time + skew) } != nil
    }

    /// Records that a machine crashed and lost its in-memory state.
    package mutating func recordCrash(_ machine: Int) { crashCount[machine, default: 0] += 1 }

    package func crashCount(of machine: Int) -> Int { crashCount[machine] ?? 0 }

    /// Returns whether any value written to the key starts with this line.
    package func wasWritten(_ line: [UInt8], of key: GrepvineKey) -> Bool {
        firstLines[ValueBytes(bytes: line)] == key
    }

    private mutating func reportViolation(_ number: Int, _ call: Call, _ text: String) {
        violations.append(
            "call \(number), \(call.operation.verb) \(call.operation.key) at"
                + " \(call.operation.level.rawValue): \(text)")
    }
}

extension HistoryChecker {
    private mutating func checkValue(_ entry: StoredEntry, _ number: Int, _ call: Call) {
        let key = call.operation.key
        guard case .get = call.operation.kind else {
            return reportViolation(
                number, call, "received a read reply for an operation that is not a read")
        }
        checkOrigin(of: entry, number, call)
        if let known = keys[key]?.values[entry.version], known != entry.value {
            reportViolation(number, call, "version \(entry.version) has two different values (V2)")
        }
        keys[key, default: KeyHistory()].values[entry.version] = entry.value
        if let expiry = entry.expiry, expiry + skew < call.invokedAt {
            reportViolation(number, call, "read a value that expired at \(expiry.milliseconds)")
        }
        // Ending an abandoned Paxos promise rewrites a value and its expiry under a new version.
        for (index, removal) in (keys[key]?.removals ?? []).enumerated()
        where entry.expiry != nil && removal.expiry == entry.expiry {
            keys[key]?.removals[index].version = removal.version.map { max($0, entry.version) }
        }
        guard call.operation.mustSeeCommitted else { return }
        if entry.version < call.committedVersion {
            reportViolation(
                number, call,
                "stale read: \(entry.version) is older than \(call.committedVersion) (W2, R2, R4)")
        }
        guard call.operation.level != .one else { return }
        if call.deletedVersion > .zero, entry.version <= call.deletedVersion {
            reportViolation(
                number, call, "read \(entry.version), which an earlier read found deleted (R2, T4)")
        }
        raiseCommittedVersion(key, to: entry.version)
    }

    private mutating func checkOrigin(of entry: StoredEntry, _ number: Int, _ call: Call) {
        guard let writer = writers[ValueBytes(bytes: entry.value)],
            calls[writer].operation.key == call.operation.key
        else {
            return reportViolation(number, call, "read a value that was never written to this key")
        }
        observedWrites.insert(writer)
        if failedWrites.contains(writer) {
            reportViolation(
                number, call,
                "aborted read: the value's write failed with \"nothing was written\" (W4)")
        }
    }

    /// Checks a read that found no value. That is valid only if no QUORUM or ALL operation had
    /// returned a version of the key, or if a delete or expiry at or above the newest such version
    /// explains it.
    private mutating func checkMiss(_ number: Int, _ call: Call, at time: GrepvineTime) {
        guard call.operation.mustSeeCommitted, call.committedVersion > .zero else { return }
        guard !allowsEviction || evictsOnlyExpiring else { return }
        let latest = allowsEviction ? GrepvineTime(milliseconds: .max) : time + skew
        let key = call.operation.key
        let reasons = (keys[key]?.removals ?? []).filter {
            $0.mayRemove(call.committedVersion, by: latest)
        }
        guard !reasons.isEmpty else {
            return reportViolation(
                number, call,
                "lost write: read no value, but \(call.committedVersion) was committed (W2, R2)")
        }
        // Record the key as deleted for good only if deletes alone explain the miss. An expired
        // value may still be visible on a node whose clock is behind.
        guard call.operation.level != .one, reasons.allSatisfy({ $0.expiry == nil }) else { return }
        let deletedVersion = keys[key]?.deletedVersion ?? .zero
        keys[key]?.deletedVersion = max(deletedVersion, call.committedVersion)
    }

    private mutating func checkWrite(
        _ receipt: GrepvineWriteReceipt, _ number: Int, _ call: Call, at time: GrepvineTime
    ) {
        let key = call.operation.key
        guard receipt.version > .zero else {
            // A reply without a version comes from an expire command that changed nothing, so check
            // it as a read.
            if !receipt.existed { checkMiss(number, call, at: time) }
            return discardRemoval(number, key)
        }
        setRemovalVersion(number, key, receipt.version)
        var needed = call.operation.level.repliesNeeded(of: receipt.owners)
        // An expiry change may run as an atomic command, which waits only for a majority.
        if case .expire = call.operation.kind {
            needed = min(needed, GrepvineConsistency.quorum.repliesNeeded(of: receipt.owners))
        }
        if receipt.acks < needed || receipt.acks > receipt.owners {
            reportViolation(
                number, call, "invalid ack count: \(receipt.acks) of \(receipt.owners) owners (W1)")
        }
        guard call.operation.level != .one else { return }
        checkWrite(receipt.version, number, call)
    }

    private mutating func checkWrite(_ version: GrepvineVersion, _ number: Int, _ call: Call) {
        if version <= call.committedVersion {
            reportViolation(
                number, call,
                "write got version \(version), which is not above the committed"
                    + " \(call.committedVersion) (W2)")
        }
        raiseCommittedVersion(call.operation.key, to: version)
    }

    private mutating func checkFailure(_ failure: GrepvineError, _ number: Int, _ call: Call) {
        if failure.isDefinite {
            discardRemoval(number, call.operation.key)
            switch call.operation.kind {
            case .set, .exchange: break
            default: return
            }
            failedWrites.insert(number)
            if observedWrites.contains(number) {
                reportViolation(
                    number, call,
                    "write failed with \"nothing was written\", but a replica had its value (W4)")
            }
        } else if let version = failure.version {
            setRemovalVersion(number, call.operation.key, version)
        }
    }

    private mutating func raiseCommittedVersion(_ key: GrepvineKey, to version: GrepvineVersion) {
        let committedVersion = keys[key]?.committedVersion ?? .zero
        keys[key, default: KeyHistory()].committedVersion = max(committedVersion, version)
    }

    private mutating func discardRemoval(_ call: Int, _ key: GrepvineKey) {
        keys[key]?.removals.removeAll { $0.call == call }
    }

    private mutating func setRemovalVersion(
        _ call: Int, _ key: GrepvineKey, _ version: GrepvineVersion
    ) {
        guard let index = keys[key]?.removals.firstIndex(where: { $0.call == call }) else { return }
        keys[key]?.removals[index].version = version
    }
}

extension HistoryChecker.Operation {
    package var verb: String {
        switch kind {
        case .get: "get"
        case .set: "set"
        case .delete: "delete"
        case .expire: "expire"
        case .exchange: "exchange"
        }
    }
}

/// Linearizability check: the QUORUM reads, writes and deletes of a key must behave like operations
/// on a single register, with each write applied at most once.
extension HistoryChecker {
    private mutating func recordInRegister(
        _ operation: Operation, _ number: Int, after earlier: Int?
    ) {
        eventIndex += 2
        let effect: LinearizabilityChecker.Effect?
        switch operation.kind {
        case .get: effect = nil
        case .set(_, nil), .exchange: effect = .write(number)
        case .delete: effect = .write(nil)
        case .set, .expire:
            registers[operation.key] = .some(nil)
            return
        }
        guard operation.level != .one, !allowsEviction else {
            // Reads at ONE may be stale and are ignored. A write at ONE, or any write when eviction
            // is on, excludes the key from the check.
            if effect != nil { registers[operation.key] = .some(nil) }
            return
        }
        registers[operation.key, default: LinearizabilityChecker()]?
            .begin(number, effect, at: eventIndex, after: earlier)
    }

    private mutating func recordInRegister(
        _ outcome: Outcome, of operation: Operation, _ number: Int
    ) {
        eventIndex += 2
        let key = operation.key
        switch outcome {
        case .entry(let entry):
            let writer = entry.map { writers[ValueBytes(bytes: $0.value)] ?? -1 }
            registers[key]??.end(number, .read(writer), at: eventIndex)
        case .written:
            let isDelete = operation.kind == .delete
            registers[key]??.end(number, .write(isDelete ? nil : number), at: eventIndex)
        case .exchanged(let value, _):
            let found = value.map { writers[ValueBytes(bytes: $0)] ?? -1 }
            registers[key]??.end(number, .exchange(found: found, number), at: eventIndex)
        case .failed(let failure) where failure.isDefinite: registers[key]??.forget(number)
        case .failed, .noReply: break
        }
    }

    /// Checks each key's history for linearizability. Call this after all operations have
    /// completed.
    package mutating func checkLinearizability() {
        for (key, register) in registers.sorted(by: { $0.key < $1.key }) {
            guard let register, let number = register.firstNonlinearizableCall() else { continue }
            reportViolation(
                number, calls[number],
                "the history of \(key) is not linearizable (W2):\n    "
                    + register.describeCalls(until: number).joined(separator: "\n    "))
        }
    }
}
