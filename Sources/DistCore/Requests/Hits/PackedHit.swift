/// One hit whose lines stay encoded, so that a node can pass it on without visiting each line.
package struct PackedHit: Hashable, Sendable {
    /// A list that has only this hit.
    package private(set) var list = HitList()

    /// The bytes that a hit counts as, in addition to its key and its lines.
    package static let overhead = 64

    package init(_ index: Int, of hits: HitList) {
        if hits.count == 1 { list = hits } else { list.append(index, of: hits) }
    }

    package var key: GrepvineKey { list.key(at: 0) }
    package var version: GrepvineVersion { list.entries[0].version }
    package var totals: HitList.Totals { list.entries[0].totals }
    package var size: Int { list.bytes.count + Self.overhead }

    package func decoded() -> GrepHit { list[0] }
}
