import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore
@testable import NodeTestSupport

/// One case of the delete matrix: two owners' records for a key, their version order and their
/// purge horizons.
struct DeleteCell: Sendable, CustomTestStringConvertible {
    /// The state of the key on one owner.
    enum RecordState: String, CaseIterable, Sendable { case value, tombstone, expired, absent }

    /// The order of their version relative to ours. Irrelevant if either owner has no record.
    enum Order: String, CaseIterable, Sendable { case older, same, newer }

    /// One of the two owners.
    enum Side: String, Sendable { case ours, theirs }

    struct HorizonPair: Sendable {
        let name: String
        let own: PurgeHorizon
        let sender: PurgeHorizon
        /// Whether our owner admits their record as a copy, and as a delayed write.
        let admitsCopy: Bool
        let admitsWrite: Bool
        /// The owner whose record survives a full exchange, or nil if the newest record does.
        let survivor: Side?
        /// Whether our owner joined the round that raised its horizon and has not learned the
        /// outcome.
        var hasJoinedRound = false
    }

    let ours: RecordState
    let theirs: RecordState
    let order: Order
    let pair: HorizonPair

    var testDescription: String {
        "ours \(ours.rawValue), theirs \(theirs.rawValue) \(order.rawValue), \(pair.name)"
    }

    /// The winner by version alone. With equal versions the existing record stays (V2).
    static let merging = """
        value     value      ours    ours    theirs
        value     tombstone  ours    ours    theirs
        value     expired    ours    ours    theirs
        value     absent     ours    ours    ours
        tombstone value      ours    ours    theirs
        tombstone tombstone  ours    ours    theirs
        tombstone expired    ours    ours    theirs
        tombstone absent     ours    ours    ours
        expired   value      ours    ours    theirs
        expired   tombstone  ours    ours    theirs
        expired   expired    ours    ours    theirs
        expired   absent     ours    ours    ours
        absent    value      theirs  theirs  theirs
        absent    tombstone  theirs  theirs  theirs
        absent    expired    theirs  theirs  theirs
        absent    absent     ours    ours    ours
        """

    /// All versions lie between `low` and `high`.
    private static let low = HybridTimestamp(TestNode.start + .seconds(-200))
    private static let high = HybridTimestamp(TestNode.start + .seconds(-10))
    private static let none = PurgeHorizon.none
    private static let raised = PurgeHorizon(limit: high, stable: none.stable)
    private static let agreed = PurgeHorizon(limit: high, stable: high)
    private static let past = PurgeHorizon(limit: low, stable: low)

    static let horizonPairs = [
        pair("no fences", none, none, copy: true, write: true),
        pair("both stable below the records", past, past, copy: true, write: true),
        pair("both raised", raised, raised, copy: true, write: false),
        pair("ours raised", raised, none, copy: false, write: false),
        pair("theirs raised", none, raised, copy: true, write: true),
        pair("both agreed", agreed, agreed, copy: true, write: false),
        pair("ours agreed, theirs raised", agreed, raised, copy: false, write: false, .ours),
        pair("theirs agreed, ours raised", raised, agreed, copy: true, write: false, .theirs),
        pair("ours agreed, theirs has no horizon", agreed, none, copy: false, write: false, .ours),
        HorizonPair(
            name: "theirs agreed, ours joined the round", own: raised, sender: agreed,
            admitsCopy: true,
            admitsWrite: false, survivor: nil, hasJoinedRound: true),
        pair(
            "theirs agreed, ours has no horizon", none, agreed, copy: true, write: true, .theirs),
    ]

    private static func pair(
        _ name: String, _ own: PurgeHorizon, _ sender: PurgeHorizon, copy: Bool, write: Bool,
        _ survivor: Side? = nil
    ) -> HorizonPair {
        HorizonPair(
            name: name, own: own, sender: sender, admitsCopy: copy, admitsWrite: write,
            survivor: survivor)
    }

    static let all: [DeleteCell] = {
        var cells: [DeleteCell] = []
        for ours in RecordState.allCases {
            for theirs in RecordState.allCases {
                for order in Order.allCases {
                    cells += horizonPairs.map {
                        DeleteCell(ours: ours, theirs: theirs, order: order, pair: $0)
                    }
                }
            }
        }
        return cells
    }()

    /// The owner whose record has the higher version.
    var newest: Side {
        let rows = Self.merging.split(separator: "\n").map {
            $0.split(separator: " ").map(String.init)
        }
        let row = rows.first { $0[0] == ours.rawValue && $0[1] == theirs.rawValue }
        let column = 2 + (Order.allCases.firstIndex(of: order) ?? 0)
        guard let side = row.flatMap({ Side(rawValue: $0[column]) }) else {
            preconditionFailure("no row for \(testDescription)")
        }
        return side
    }

    /// The owner whose record both hold after a full exchange.
    var survivor: Side { pair.survivor ?? newest }

    var ourRecord: Record? { record(ours, timestamp: -100, Array("ours".utf8)) }

    var theirRecord: Record? {
        let timestamp: Int64 = order == .older ? -150 : order == .same ? -100 : -50
        // Equal versions must have equal values.
        return record(
            theirs, timestamp: timestamp, Array(order == .same ? "ours".utf8 : "theirs".utf8))
    }

    /// Whether the owners hold different records under one version, which violates version
    /// uniqueness (V2).
    var isContradiction: Bool {
        order == .same && ours != theirs && ours != .absent && theirs != .absent
    }

    private func record(_ held: RecordState, timestamp: Int64, _ value: [UInt8]) -> Record? {
        let clock = HybridTimestamp(TestNode.start + .seconds(timestamp))
        let version = GrepvineVersion(clock: clock, origin: 5)
        return switch held {
        case .value: Record(key: "k", version: version, value: value)
        case .tombstone: .tombstone("k", version)
        case .expired:
            Record(
                key: "k", version: version, expiry: TestNode.start + .seconds(-20), value: value)
        case .absent: nil
        }
    }

    func record(of side: Side) -> Record? { side == .ours ? ourRecord : theirRecord }
}
