import GrepvineDistCore
import GrepvineScan

/// A hit that a confirmation compares with the replicas' versions of its key.
struct UnconfirmedHit: Equatable {
    let key: GrepvineKey
    let version: GrepvineVersion
    var recordTime: RecordTime?

    func position(in order: GrepQuery.Order) -> GrepPosition {
        GrepPosition(key: key, rank: order.rank(of: recordTime, or: version.clock))
    }
}

/// One batch of a QUORUM grep's hits in order, held until their versions are confirmed
/// (rule G5).
struct ConfirmationWindow {
    private var hits = HitList()
    private var isConfirmed: [Bool] = []
    /// The index of the first hit that has not been returned.
    private var next = 0

    init() {}

    init(_ hits: HitList, isConfirmed: [Bool]) {
        invariant(
            hits.count == isConfirmed.count, rule: "G5", "\(hits.count) hits need as many states")
        self.hits = hits
        self.isConfirmed = isConfirmed
    }

    var isEmpty: Bool { next == hits.count }
    var memory: Int { hits.memory }

    /// Whether the first hit may be returned.
    var isReady: Bool { !isEmpty && isConfirmed[next] }

    var unconfirmed: [UnconfirmedHit] {
        (next..<hits.count).filter { !isConfirmed[$0] }.map {
            UnconfirmedHit(
                key: hits.key(at: $0), version: hits.entries[$0].version,
                recordTime: hits.entries[$0].totals.recordTime)
        }
    }

    var partitions: PartitionSet { PartitionSet((next..<hits.count).map(hits.partition(at:))) }

    /// Moves the first hit to `output` if it is confirmed, and returns whether it was.
    mutating func moveNext(to output: inout HitList) -> Bool {
        guard isReady else { return false }
        output.append(next, of: hits)
        next += 1
        if isEmpty { self = ConfirmationWindow() }
        return true
    }

    /// Applies the next results of the confirmation. They are in order, so a hit before the
    /// last result is confirmed if it has no result of its own.
    ///
    /// - Parameters:
    ///   - isFinal: Whether no more results follow, which confirms all remaining hits.
    ///   - missing: The partitions without a quorum. Their unconfirmed hits are removed.
    mutating func apply(
        _ results: HitList, in hitOrder: GrepQuery.Order = .key, isFinal: Bool,
        missing: PartitionSet
    ) {
        var kept = ConfirmationWindow()
        var result = 0
        for index in next..<hits.count {
            func order() -> Int { results.compare(at: result, with: index, of: hits, in: hitOrder) }
            while result < results.count, order() < 0 { result += 1 }
            guard !isConfirmed[index], isFinal || result < results.count else {
                kept.append(index, of: hits, isConfirmed: isConfirmed[index])
                continue
            }
            let (list, position) =
                result < results.count && order() == 0 ? (results, result) : (hits, index)
            if list.entries[position].isRetraction || missing.contains(hits.partition(at: index)) {
                continue
            }
            kept.append(position, of: list, isConfirmed: true)
        }
        self = kept
    }

    private mutating func append(_ index: Int, of list: HitList, isConfirmed: Bool) {
        hits.append(index, of: list)
        self.isConfirmed.append(isConfirmed)
    }
}
