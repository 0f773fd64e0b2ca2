/// What one owner has promised to operations that are under way (C2): until the operation with the
/// ballot has written, or a higher one has taken its place, no write comes in whose version lies
/// below the ballot. So what the operation has read stays what it builds on.
///
/// A promise is never forgotten while its operation may still write. When the operation seems to be
/// given up, an owner writes the key once more as it is, which ends the promise like any other
/// write (`overdue`). A program that writes several keys may have decided to do so: first its
/// commit record must tell (docs/decisions/0037).
package struct Promises: Sendable {
    private struct Promise {
        let key: Key
        var ballot: Version
        let began: Instant
        /// When it was named as overdue the last time.
        var since: Instant
        /// No higher ballot takes it over while nobody knows what the program has decided.
        var program: CommitRecord.ID?
        /// Lower ballots that had the promise before. Their operations may still write when the one
        /// that took their place does not, so what they have read must stay as well.
        var outbid: [Version] = []
        /// Something came in that one of them has not read. It must not write any more.
        var isSpoilt = false

        /// The outbid ballots once a higher one takes over the promise; rarely more than two.
        var outbidByNext: [Version] { outbid.suffix(15) + [ballot] }
    }

    /// More are refused, so that the table never grows past some megabytes.
    private static let most = 1 << 16

    private var table: [KeyHash: Promise] = [:]
    /// The highest ballot that ever had a promise, for each group of keys.
    private var highest: [HybridClock] = []

    private static let groups = 1 << 10

    package init() {}

    package var isEmpty: Bool { table.isEmpty }

    package var count: Int { table.count }

    /// All that are open, by key, the highest ballot of each last.
    package var all: [(key: Key, ballot: Version, program: CommitRecord.ID?)] {
        table.values.sorted { $0.key < $1.key }.flatMap { promise in
            promise.outbid.map { (promise.key, $0, nil) }
                + [(promise.key, promise.ballot, promise.program)]
        }
    }

    /// The ballot below which nothing is taken for the key.
    package func ballot(of hash: KeyHash) -> Version? { table[hash]?.ballot }

    /// No operation above this version was promised the key. One of another key may count as well.
    package func certainlyNone(above version: Version, of hash: KeyHash) -> Bool {
        highest.isEmpty || highest[Self.group(of: hash)] < version.clock
    }

    private static func group(of hash: KeyHash) -> Int {
        Int(truncatingIfNeeded: hash.bits) & (groups - 1)
    }

    private mutating func noteHighest(_ ballot: Version, of hash: KeyHash) {
        if highest.isEmpty {
            highest = Array(repeating: HybridClock(rawValue: 0), count: Self.groups)
        }
        let group = Self.group(of: hash)
        highest[group] = max(highest[group], ballot.clock)
    }

    /// False when a higher ballot has the promise already, when a program has it, or when there is
    /// no room.
    package mutating func grant(
        _ ballot: Version, _ key: Key, _ hash: KeyHash, for program: CommitRecord.ID? = nil,
        now: Instant
    ) -> Bool {
        var promise = Promise(key: key, ballot: ballot, began: now, since: now, program: program)
        if let index = table.index(forKey: hash) {
            guard table.values[index].ballot <= ballot else { return false }
            if table.values[index].ballot < ballot {
                guard table.values[index].program == nil else { return false }
                promise.outbid = table.values[index].outbidByNext
                table.values[index] = promise
                noteHighest(ballot, of: hash)
            }
            return true
        }
        guard table.count < Self.most else { return false }
        table[hash] = promise
        noteHighest(ballot, of: hash)
        return true
    }

    /// What an earlier life of the owner had promised, the latest of each key last.
    package mutating func restore(
        _ ballot: Version, _ key: Key, _ hash: KeyHash, for program: CommitRecord.ID?, now: Instant
    ) {
        table[hash] = Promise(
            key: key, ballot: ballot, began: now, since: now, program: program,
            outbid: table[hash]?.outbidByNext ?? [])
        noteHighest(ballot, of: hash)
    }

    /// The program has decided nothing, and never will: its keys are like those of any operation.
    package mutating func free(from program: CommitRecord.ID) {
        for index in table.values.indices where table.values[index].program == program {
            table.values[index].program = nil
            table.values[index].since = .start
        }
    }

    /// Whether a program that began between these times may have decided something about the
    /// partition that its owners do not hold yet.
    package func isUndecided(
        _ partition: Partition, after earliest: Instant, before latest: Instant
    ) -> Bool {
        !table.isEmpty
            && table.values.contains {
                $0.program != nil && $0.began > earliest && $0.began < latest
                    && Partition(of: $0.key) == partition
            }
    }

    /// Below everything that programs may still write.
    package var lowestOfPrograms: HybridClock? {
        table.values.lazy.filter { $0.program != nil }.map(\.ballot.clock).min()
    }

    /// The operation with this ballot has written, which ends earlier ones as well.
    package mutating func end(upTo ballot: Version, of hash: KeyHash) {
        guard let promise = table[hash] else { return }
        if promise.ballot <= ballot {
            remove(hash)
        } else if !promise.outbid.isEmpty {
            table[hash]?.outbid.removeAll { $0 <= ballot }
        }
    }

    /// An operation had this version brought here, which others have written before it.
    package mutating func took(_ version: Version, of hash: KeyHash) {
        if let earlier = table[hash]?.outbid.last, version < earlier {
            table[hash]?.isSpoilt = true
        }
    }

    /// The operation with this ballot will never write. Others may, also one that it had outbid,
    /// unless something came in that one has not read: then the key is soon written as it is.
    package mutating func release(_ ballot: Version, of hash: KeyHash) {
        guard let promise = table[hash] else { return }
        if promise.ballot != ballot {
            if !promise.outbid.isEmpty { table[hash]?.outbid.removeAll { $0 == ballot } }
        } else if promise.isSpoilt, !promise.outbid.isEmpty {
            table[hash]?.since = .start
        } else if let earlier = promise.outbid.last {
            table[hash]?.ballot = earlier
            table[hash]?.outbid.removeLast()
            table[hash]?.program = nil
        } else {
            remove(hash)
        }
    }

    /// Everything is to go, so that no operation may build on what it has read: their writes wait,
    /// and soon each key is written once more as it is now.
    package mutating func outbidAll() {
        for index in table.values.indices {
            table.values[index].ballot = table.values[index].ballot.changed(salt: 0)
            table.values[index].since = .start
            table.values[index].program = nil
        }
    }

    private mutating func remove(_ hash: KeyHash) {
        table[hash] = nil
        if table.isEmpty, table.capacity > 512 { table = [:] }
    }

    /// Keys whose promise is older than `time`, ascending, and programs that have such. Each is
    /// named once until as much time has passed again.
    package mutating func overdue(
        since time: Instant, now: Instant
    ) -> (keys: [Key], programs: [CommitRecord.ID]) {
        var keys: [Key] = []
        var programs: Set<CommitRecord.ID> = []
        for (hash, promise) in table where promise.since <= time {
            table[hash]?.since = now
            if let program = promise.program {
                programs.insert(program)
            } else {
                keys.append(promise.key)
            }
        }
        return (keys.sorted(), programs.sorted { $0.ballot < $1.ballot })
    }
}
