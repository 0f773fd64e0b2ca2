package import GrepvineDistCore
import GrepvineEngine

/// Checks the history of client operations as it is recorded, in the manner of Jepsen. The checker
/// sees only invocations and replies, never the state of a node.
///
/// A version is committed once a QUORUM or ALL read or write has returned it. Version order must
/// agree with real time: a QUORUM or ALL read that starts later returns nothing older, and such a
/// write gets a higher version (W2, R2). The same holds for a read at ONE that passes the committed
/// version as its minimum (R4).
package struct HistoryChecker {
    /// The type of an operation, with its arguments.
    package enum Kind: Hashable, Sendable {
        case get
        /// Writes a value. Every value in a run is unique, so a read identifies its writer.
        case set(value: [UInt8], expiry: WallTime?)
        case delete
        case expire(WallTime?)
        /// Atomically writes these bytes and returns the previous value (GETSET).
        case exchange([UInt8])
    }

    /// A client's operation on one key at one consistency level.
    package struct Operation: Hashable, Sendable {
        package let kind: Kind
        package let key: Key
        package let level: Consistency
        /// Whether a read passes the key's committed version as its minimum version.
        package let namesVersion: Bool

        package init(
            _ kind: Kind, _ key: Key, _ level: Consistency, namesVersion: Bool = false
        ) {
            self.kind = kind
            self.key = key
            self.level = level
            self.namesVersion = namesVersion
        }

        /// Whether the operation must observe every version committed before its invocation.
        var isCertain: Bool { level != .one || namesVersion }
    }

    /// The result of an operation as its client sees it.
    package enum Outcome: Hashable, Sendable {
        case entry(Entry?)
        case written(WriteReceipt)
        /// The previous value and the version of the new value.
        case exchanged([UInt8]?, Version)
        case failed(Failure)
        /// The client received no reply, so the operation may or may not have been applied.
        case lost
    }

    /// An invoked operation, with the state of its key at the time of invocation.
    private struct Call {
        let operation: Operation
        let began: WallTime
        /// The key's newest committed version at the time of invocation.
        let floor: Version
        /// The newest version that a read had found deleted. It must not reappear.
        let gone: Version
        var hasEnded = false
    }

    /// A delete or an expiry that can explain a read which finds no value.
    private struct Eraser {
        let call: Int
        /// The version of the write; nil while it is unknown.
        var version: Version?
        /// When the value expires; nil for a delete, which takes effect immediately.
        let expiry: WallTime?
    }

    /// A value as a dictionary key. It hashes all bytes at once, which is faster than `Array`'s
    /// element-wise hashing.
    private struct Text: Hashable {
        let bytes: [UInt8]

        func hash(into hasher: inout Hasher) {
            bytes.withUnsafeBytes { hasher.combine(bytes: $0) }
        }
    }

    /// The versions and removals observed so far for one key.
    private struct KeyHistory {
        var floor = Version.zero
        var gone = Version.zero
        var values: [Version: [UInt8]] = [:]
        var erasers: [Eraser] = []
    }

    package private(set) var violations: [String] = []
    package private(set) var ended = 0
    package private(set) var succeeded = 0
    /// Maximum difference between a node's wall clock and true time.
    private let skew: Duration
    /// Whether values may be evicted. A read may then miss at any time, but must still never return
    /// an older version (E1).
    private let allowsEviction: Bool
    private var calls: [Call] = []
    private var keys: [Key: KeyHistory] = [:]
    /// Maps each written value to the number of the call that wrote it.
    private var writers: [Text: Int] = [:]
    private var firstLines: [Text: Key] = [:]
    private var seen: Set<Int> = []
    private var denied: Set<Int> = []
    /// Histories for the linearizability check. The entry is nil for a key that has had an expiry
    /// or a write at ONE.
    private var registers: [Key: RegisterHistory?] = [:]
    /// Logical time, advanced by every invocation and completion.
    private var moment = 0
    /// Number of crashes of each machine.
    private var losses: [Int: Int] = [:]

    package init(skew: Duration, allowsEviction: Bool = false) {
        self.skew = skew
        self.allowsEviction = allowsEviction
    }

    /// Records the invocation of an operation and returns its call number.
    ///
    /// - Parameter time: The invocation time. A read may return values that have not expired by
    ///   then.
    /// - Parameter earlier: The preceding call on the same connection, if it is still in flight.
    package mutating func begin(
        _ operation: Operation, at time: WallTime, after earlier: Int? = nil
    ) -> Int {
        let number = calls.count
        note(operation, number, after: earlier)
        let known = keys[operation.key]
        calls.append(
            Call(
                operation: operation, began: time, floor: known?.floor ?? .zero,
                gone: known?.gone ?? .zero))
        switch operation.kind {
        case .get: break
        case .exchange(let value): begin(value, of: operation.key, number)
        case .set(let value, let expiry):
            begin(value, of: operation.key, number)
            if let expiry { add(Eraser(call: number, expiry: expiry), to: operation.key) }
        case .delete: add(Eraser(call: number, expiry: nil), to: operation.key)
        case .expire(let expiry):
            if let expiry { add(Eraser(call: number, expiry: expiry), to: operation.key) }
        }
        return number
    }

    private mutating func begin(_ value: [UInt8], of key: Key, _ number: Int) {
        let previous = writers.updateValue(number, forKey: Text(bytes: value))
        precondition(previous == nil, "every written value must be unique")
        firstLines[Text(bytes: Array(value.prefix { $0 != 10 }))] = key
    }

    private mutating func add(_ eraser: Eraser, to key: Key) {
        keys[key, default: KeyHistory()].erasers.append(eraser)
    }

    package mutating func end(_ number: Int, _ outcome: Outcome, at time: WallTime) {
        guard !calls[number].hasEnded else { return }
        calls[number].hasEnded = true
        ended += 1
        let call = calls[number]
        note(outcome, of: call.operation, number)
        switch outcome {
        case .entry(let entry?): read(entry, number, call)
        case .entry(nil): readNothing(number, call, at: time)
        case .written(let receipt): wrote(receipt, number, call, at: time)
        case .exchanged(_, let version): wrote(version, number, call)
        case .failed(let failure): failed(failure, number, call)
        case .lost: break
        }
        switch outcome {
        case .entry, .written, .exchanged: succeeded += 1
        case .failed, .lost: break
        }
    }

    /// Checks a read that was performed as part of another request, such as a grep.
    package mutating func judge(_ number: Int, found entry: Entry?, at time: WallTime) {
        guard !calls[number].hasEnded else { return }
        calls[number].hasEnded = true
        if let entry {
            read(entry, number, calls[number])
        } else {
            readNothing(number, calls[number], at: time)
        }
    }

    /// Returns the newest committed version of a call's key at the time of its invocation.
    package func floor(of call: Int) -> Version { calls[call].floor }

    /// Records that a machine crashed and lost its in-memory state.
    package mutating func crashed(_ machine: Int) { losses[machine, default: 0] += 1 }

    package func losses(of machine: Int) -> Int { losses[machine] ?? 0 }

    /// Returns whether any value written to the key starts with this line.
    package func wasBegun(_ line: [UInt8], of key: Key) -> Bool {
        firstLines[Text(bytes: line)] == key
    }

    private mutating func complain(_ number: Int, _ call: Call, _ text: String) {
        violations.append(
            "call \(number), \(call.operation.verb) \(call.operation.key) at"
                + " \(call.operation.level.rawValue): \(text)")
    }
}

extension HistoryChecker {
    private mutating func read(_ entry: Entry, _ number: Int, _ call: Call) {
        let key = call.operation.key
        guard case .get = call.operation.kind else {
            return complain(number, call, "received a read reply for an operation that is not a read")
        }
        checkOrigin(of: entry, number, call)
        if let known = keys[key]?.values[entry.version], known != entry.value {
            complain(number, call, "version \(entry.version) has two different values (V2)")
        }
        keys[key, default: KeyHistory()].values[entry.version] = entry.value
        if let expiry = entry.expiry, expiry + skew < call.began {
            complain(number, call, "read a value that expired at \(expiry.milliseconds)")
        }
        guard call.operation.isCertain else { return }
        if entry.version < call.floor {
            complain(number, call, "stale read: \(entry.version) is older than \(call.floor) (W2, R2, R4)")
        }
        guard call.operation.level != .one else { return }
        if call.gone > .zero, entry.version <= call.gone {
            complain(number, call, "read \(entry.version), which an earlier read found deleted (R2, T4)")
        }
        raise(key, to: entry.version)
    }

    private mutating func checkOrigin(of entry: Entry, _ number: Int, _ call: Call) {
        guard let writer = writers[Text(bytes: entry.value)],
            calls[writer].operation.key == call.operation.key
        else { return complain(number, call, "read a value that was never written to this key") }
        seen.insert(writer)
        if denied.contains(writer) {
            complain(number, call, "aborted read: the value's write failed with \"nothing was written\" (W4)")
        }
    }

    /// Checks a read that found no value. That is valid only if no version was committed, or if a
    /// delete or expiry at or above the committed version explains it.
    private mutating func readNothing(_ number: Int, _ call: Call, at time: WallTime) {
        guard call.operation.isCertain, call.floor > .zero else { return }
        guard !allowsEviction else { return }
        let key = call.operation.key
        let reasons = (keys[key]?.erasers ?? []).filter { eraser in
            guard eraser.version.map({ $0 >= call.floor }) ?? true else { return false }
            return eraser.expiry.map { $0 <= time + skew } ?? true
        }
        guard !reasons.isEmpty else {
            return complain(number, call, "lost write: read no value, but \(call.floor) was committed (W2, R2)")
        }
        // Only deletes are final: an expired value may still be visible on a node whose clock is
        // behind.
        guard call.operation.level != .one, reasons.allSatisfy({ $0.expiry == nil }) else { return }
        let gone = keys[key]?.gone ?? .zero
        keys[key]?.gone = max(gone, call.floor)
    }

    private mutating func wrote(
        _ receipt: WriteReceipt, _ number: Int, _ call: Call, at time: WallTime
    ) {
        let key = call.operation.key
        guard receipt.version > .zero else {
            // The expire command changed nothing, so it counts as a read.
            if !receipt.existed { readNothing(number, call, at: time) }
            return forgetEraser(number, key)
        }
        settleEraser(number, key, receipt.version)
        let needed = call.operation.level.needed(of: receipt.owners)
        if receipt.acks < needed || receipt.acks > receipt.owners {
            complain(number, call, "invalid ack count: \(receipt.acks) of \(receipt.owners) owners (W1)")
        }
        guard call.operation.level != .one else { return }
        wrote(receipt.version, number, call)
    }

    private mutating func wrote(_ version: Version, _ number: Int, _ call: Call) {
        if version <= call.floor {
            complain(number, call, "write got version \(version), which is not above the committed"
                + " \(call.floor) (W2)")
        }
        raise(call.operation.key, to: version)
    }

    private mutating func failed(_ failure: Failure, _ number: Int, _ call: Call) {
        if failure.isDefinite {
            forgetEraser(number, call.operation.key)
            switch call.operation.kind {
            case .set, .exchange: break
            default: return
            }
            denied.insert(number)
            if seen.contains(number) {
                complain(number, call, "write failed with \"nothing was written\", but its value has been read (W4)")
            }
        } else if let version = failure.version {
            settleEraser(number, call.operation.key, version)
        }
    }

    private mutating func raise(_ key: Key, to version: Version) {
        let floor = keys[key]?.floor ?? .zero
        keys[key, default: KeyHistory()].floor = max(floor, version)
    }

    private mutating func forgetEraser(_ call: Int, _ key: Key) {
        keys[key]?.erasers.removeAll { $0.call == call }
    }

    private mutating func settleEraser(_ call: Int, _ key: Key, _ version: Version) {
        guard let index = keys[key]?.erasers.firstIndex(where: { $0.call == call }) else { return }
        keys[key]?.erasers[index].version = version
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
    private mutating func note(_ operation: Operation, _ number: Int, after earlier: Int?) {
        moment += 2
        let effect: RegisterHistory.Effect?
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
        registers[operation.key, default: RegisterHistory()]?
            .begin(number, effect, at: moment, after: earlier)
    }

    private mutating func note(_ outcome: Outcome, of operation: Operation, _ number: Int) {
        moment += 2
        let key = operation.key
        switch outcome {
        case .entry(let entry):
            let writer = entry.map { writers[Text(bytes: $0.value)] ?? -1 }
            registers[key]??.end(number, .read(writer), at: moment)
        case .written:
            let isDelete = operation.kind == .delete
            registers[key]??.end(number, .write(isDelete ? nil : number), at: moment)
        case .exchanged(let value, _):
            let found = value.map { writers[Text(bytes: $0)] ?? -1 }
            registers[key]??.end(number, .exchange(found: found, number), at: moment)
        case .failed(let failure) where failure.isDefinite: registers[key]??.forget(number)
        case .failed, .lost: break
        }
    }

    /// Number of keys covered by the linearizability check.
    package var judgedKeys: Int { registers.values.count { $0 != nil } }

    /// Checks each key's history for linearizability. Call this after all operations have
    /// completed.
    package mutating func judgeValues() {
        for (key, register) in registers.sorted(by: { $0.key < $1.key }) {
            guard let register, let number = register.firstUnexplained() else { continue }
            complain(
                number, calls[number],
                "the history of \(key) is not linearizable (W2):\n    " + register.story(until: number).joined(separator: "\n    "))
        }
    }
}
