import GrepvineDistCore
import TestSupport
import Testing

@Suite("Topology")
struct TopologyTests {
    private static let members = (0..<5).map { member($0 * 2, zone: "z\($0 % 2)") }

    private static func checked(
        members: [Member] = members, replicas: Int = 3, table: [UInt16]? = nil
    ) -> Topology? {
        Topology(
            cluster: "c", clusterID: node(99), epoch: 4, replicas: replicas, members: members,
            ownerTable: table ?? initialTopology(members, replicas: replicas).owners.indexes)
    }

    @Test("ownership lookups by member and by partition agree", .long, arguments: [1, 2, 3, 5, 7])
    func ownership(replicas: Int) {
        let topology = initialTopology(Self.members, replicas: replicas)
        #expect(topology.ownersPerPartition == min(replicas, 5))
        for member in Self.members {
            let owned = topology.partitions(ownedBy: member.id)
            #expect(owned == owned.sorted())
            for partition in Partition.all {
                let isOwner = topology.owners(of: partition).contains(member.id)
                #expect(topology.isOwner(member.id, of: partition) == isOwner)
                #expect(owned.contains(partition) == isOwner)
            }
        }
    }

    @Test("a lookup by ID finds members and no other nodes")
    func positions() {
        let topology = initialTopology(Self.members)
        for number in -1...11 {
            let isMember = number >= 0 && number % 2 == 0 && number < 10
            let id = NodeID(high: 7, low: UInt64(bitPattern: Int64(number)))
            #expect(topology.position(of: id) == (isMember ? number / 2 : nil))
            #expect(topology.member(id)?.id == (isMember ? id : nil))
            #expect(isMember || !topology.isOwner(id, of: Partition(number: 0)))
        }
        #expect(topology.partitions(ownedBy: node(1)).isEmpty)
    }

    @Test("an inconsistent member list or owner table is rejected")
    func validity() throws {
        let table = try #require(Self.checked()?.owners.indexes)
        #expect(Self.checked(members: Self.members.reversed(), table: table) == nil)
        #expect(Self.checked(members: Self.members + [Self.members[4]], table: table) == nil)
        #expect(Self.checked(replicas: 2, table: table) == nil)
        #expect(Self.checked(table: []) == nil)
        #expect(Self.checked(table: table.dropLast()) == nil)
        var broken = table
        broken[7] = 5
        #expect(Self.checked(table: broken) == nil)
        broken[7] = broken[6]
        #expect(Self.checked(table: broken) == nil)
    }

    @Test("changing the cluster name, the epoch or any member field changes the digest")
    func digests() throws {
        let base = try #require(Self.checked())
        var digests = [base.digest]
        func add(_ members: [Member], cluster: String = "c", epoch: UInt64 = 4) {
            let topology = Topology(
                cluster: cluster, clusterID: base.clusterID, epoch: epoch, replicas: 3,
                members: members, ownerTable: base.owners.indexes)
            digests.append(topology?.digest ?? base.digest)
        }
        add(Self.members, cluster: "d")
        add(Self.members, epoch: 5)
        let edits: [(inout Member) -> Void] = [
            { $0.name = "other" }, { $0.address = GrepvineAddress(host: "127.0.0.2", port: 7000) },
            { $0.address = GrepvineAddress(host: "127.0.0.1", port: 7001) }, { $0.respPort = 1 },
            { $0.httpPort = 1 }, { $0.bootEpoch = 1 }, { $0.zone = "y" }, { $0.host = "y" },
            { $0.weight = 101 }, { $0.state = .leaving },
        ]
        for edit in edits {
            var members = Self.members
            edit(&members[2])
            add(members)
        }
        #expect(Set(digests).count == digests.count)
        #expect(Self.checked()?.digest == base.digest)
    }

    @Test("the digest is the same in every build")
    func stableDigest() {
        let id = NodeID(high: 1, low: 2)
        let only = Member(
            id: id, name: "n", address: GrepvineAddress(host: "h", port: 1), respPort: 2,
            httpPort: 3,
            bootEpoch: 4, zone: "z", host: "m", weight: 100, state: .active)
        let topology = Topology(
            cluster: "c", clusterID: id, epoch: 4, replicas: 1, members: [only],
            ownerTable: Array(repeating: 0, count: Partition.count))
        #expect(topology?.digest == 17_576_143_344_674_071_492)
    }
}
