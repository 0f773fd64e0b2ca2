import GrepvineDistCore

/// Unicode simple case folding, which defines the scalars that are equal when case is ignored.
///
/// The Kelvin sign equals k, and ſ equals s. The dotted İ and the dotless ı equal only themselves,
/// as in Unicode's table without the Turkic rules.
enum CaseFolding {
    /// Each scalar that has case variants, in ascending order, with its equivalence class (RE2's
    /// "orbit"), which includes the scalar itself.
    static let orbits: [(scalar: UInt32, equals: [UInt32])] = UnicodeTable.lists(
        in: UnicodeClassTable.orbits
    )
    .flatMap { orbit in orbit.map { (scalar: $0, equals: orbit) } }
    .sorted { $0.scalar < $1.scalar }

    /// Returns `set` together with all case variants of its members.
    static func closure(of set: ScalarSet) -> ScalarSet {
        var ranges = set.ranges
        for range in set.ranges {
            let rest = orbits[firstOrbit(atOrAfter: range.lowerBound)...]
            for orbit in rest.prefix(while: { $0.scalar <= range.upperBound }) {
                for scalar in orbit.equals where !range.contains(scalar) {
                    ranges.append(scalar...scalar)
                }
            }
        }
        return ranges.count == set.ranges.count ? set : ScalarSet(ranges)
    }

    /// Returns the lowest of a scalar's case variants.
    static func least(_ scalar: UInt32) -> UInt32 {
        guard scalar >= 0x80 else { return (0x61...0x7a).contains(scalar) ? scalar - 0x20 : scalar }
        let index = firstOrbit(atOrAfter: scalar)
        return index < orbits.count && orbits[index].scalar == scalar
            ? orbits[index].equals[0] : scalar
    }

    private static func firstOrbit(atOrAfter scalar: UInt32) -> Int {
        orbits.indices.partitionPoint { orbits[$0].scalar < scalar }
    }
}
