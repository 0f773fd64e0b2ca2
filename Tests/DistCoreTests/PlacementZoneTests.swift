import GrepvineDistCore
import TestSupport
import Testing

@Suite("Placement over zones and hosts")
struct PlacementZoneTests {
    /// Generates random members in up to 6 zones, with up to 4 nodes per host.
    private static func members(_ generator: inout SeededGenerator, count: Int) -> [Member] {
        let zones = Int.random(in: 1...6, using: &generator)
        let perHost = Int.random(in: 1...4, using: &generator)
        let isWeighted = Bool.random(using: &generator)
        return (0..<count).map { number in
            let host = number / perHost
            return member(
                number, zone: "zone-\(host % zones)", host: "host-\(host)",
                weight: isWeighted ? UInt16.random(in: 50...200, using: &generator) : 100)
        }
    }

    private static func expectSpread(_ topology: Topology, _ note: String) {
        let hosts = Set(topology.members.map { "\($0.zone) \($0.host)" }).count
        let zones = Set(topology.members.map(\.zone)).count
        let width = topology.ownersPerPartition
        #expect(
            minDistinctLabels(topology) { "\($0.zone) \($0.host)" } == min(width, hosts),
            "hosts \(note)"
        )
        #expect(minDistinctLabels(topology, \.zone) == min(width, zones), "zones \(note)")
    }

    @Test(
        "replicas are spread over as many hosts and zones as possible", .long,
        arguments: 0..<25 as Range<UInt64>)
    func forming(seed: UInt64) {
        var generator = SeededGenerator(testSeed: seed)
        let count = Int.random(in: 1...100, using: &generator)
        let replicas = Int.random(in: 1...5, using: &generator)
        let members = Self.members(&generator, count: count)
        Self.expectSpread(initialTopology(members, replicas: replicas), "of \(count)")
    }

    @Test(
        "replicas stay spread over hosts and zones as members join and leave", .long,
        arguments: 0..<12 as Range<UInt64>)
    func changing(seed: UInt64) {
        var generator = SeededGenerator(testSeed: seed)
        let all = Self.members(&generator, count: 40)
        var topology = initialTopology(Array(all.prefix(6)))
        for _ in 0..<6 {
            let count = Int.random(in: 3...40, using: &generator)
            let members = Array(all.shuffled(using: &generator).prefix(count))
            let next = topology.changing(members: members)
            Self.expectSpread(next, "of \(count)")
            topology = next
        }
    }

    @Test(
        "three equal zones get even shares, and adding a node moves close to the minimum",
        arguments: [9, 30, 60])
    func equalZones(count: Int) {
        let members = (0..<count).map { member($0, zone: "zone-\($0 % 3)") }
        let old = initialTopology(members)
        let loads = PartitionCounts(old)
        #expect(loads.all.max() ?? 0 <= (3072 + count - 1) / count)
        #expect(loads.first.max() ?? 0 <= (1024 + count - 1) / count)
        let new = old.changing(members: members + [member(count, zone: "zone-0")])
        let moved = moves(from: old, to: new)
        let least = minMoves(from: old, to: new)
        #expect(Double(moved) <= 1.02 * Double(least) + 1, "\(moved) of \(least)")
        Self.expectSpread(new, "grown")
    }

    @Test("a new zone gets one replica of every partition with close to the fewest moves")
    func newZone() {
        let two = (0..<6).map { member($0, zone: "zone-\($0 % 2)") }
        let old = initialTopology(two)
        let new = old.changing(
            members: two + [member(6, zone: "zone-2"), member(7, zone: "zone-2")])
        Self.expectSpread(new, "three zones")
        #expect(PartitionCounts(new).all[6...] == [512, 512])
        #expect(moves(from: old, to: new) <= 1024 + 32)
    }
}
