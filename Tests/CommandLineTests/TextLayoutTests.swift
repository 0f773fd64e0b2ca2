import GrepvineDistCore
import GrepvineReports
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Output within 80 columns")
struct TextLayoutTests {
    /// The names of the members of one kind of deployment. `#` stands for the member's number.
    struct Naming: Sendable {
        let name: String
        let host: String
        var zone = ""

        static let all = [
            Naming(name: "n#", host: "127.0.0.#"),
            Naming(name: "cache-#:7946", host: "2001:db8:85a3:8d3:1319:8a2e:370:734#", zone: "r#"),
            Naming(
                name: "grepvine-#", host: "grepvine-#.grepvine.production.svc.cluster.local",
                zone: "europe-west4-#"),
            Naming(name: "ip-10-0-113-20#.eu-west-1.compute.internal:7946", host: "10.0.113.20#"),
            Naming(
                name: String(repeating: "n", count: 63) + "#",
                host: String(repeating: "label.", count: 40) + "h#",
                zone: String(repeating: "z", count: 90)),
        ]

        func member(_ number: Int) -> MemberStatus {
            func fill(_ text: String) -> String {
                text.map { $0 == "#" ? "\(number)" : "\($0)" }.joined()
            }
            var member = MemberStatus(
                id: NodeID(high: UInt64(number), low: 0), name: fill(name),
                address: GrepvineAddress(host: fill(host), port: 7946), respPort: 7379,
                httpPort: 8379,
                zone: fill(zone), liveness: number == 2 ? .dead : .alive, incarnation: 12,
                bootEpoch: 1, ownedPartitions: 1024, recoveringPartitions: 300)
            member.roundTripTime = .milliseconds(120)
            member.clockOffset = .seconds(-3600)
            return member
        }
    }

    /// Returns each command's output for three members, one of them dead, and a waiting node.
    private static func outputs(_ naming: Naming, _ layout: TextLayout) -> [String] {
        let seen = (1...4).map(naming.member)
        let topology = Topology.initial(
            cluster: naming.name, clusterID: NodeID(high: 9, low: 9),
            members: seen.prefix(3).map { Member(id: $0.id, name: $0.name, address: $0.address) },
            replicas: 3)
        let nodes = seen.prefix(3).map { member in
            var node = ClusterHealth.MemberHealth(member: member)
            var health = NodeHealth()
            health.keys = 123_456_789
            health.memory = 999 << 20
            health.memoryLimit = 1000 << 20
            node.health = health
            return node
        }
        var report = TopologyReport(
            topology: topology,
            members: topology.members.map {
                .init(name: $0.name, condition: .recovering, dataBytes: 999 << 20, receivedBytes: 0)
            })
        report.waiting = [
            .init(
                name: seen[3].name, address: seen[3].address, admission: .manual,
                reason: "auto-join is off; admit it with grepvine topology apply")
        ]
        report.obstacles = ["\(seen[1].name) at \(seen[1].address) is dead, and 768 moves need it"]
        let key = GrepvineKey(String(repeating: "a/", count: 100))
        let placement = KeyPlacement(
            key: key, slot: Slot(of: key), partition: Partition(of: key), epoch: 7, owners: seen,
            route: String(repeating: "3 of 3 owners are reachable; ", count: 6))
        return [
            ClusterHealth(MemberList(topology, seen), nodes).text(layout),
            MemberFormatter.table(seen, layout), KeyPlacementFormatter.text(placement, layout),
            TopologyFormatter(report).text(layout), TopologyFormatter(report).previewText(layout),
        ]
    }

    @Test(
        "every command fits, and shows every word of its wide output", .long, arguments: Naming.all)
    func fits(_ naming: Naming) {
        for (text, wide) in zip(Self.outputs(naming, .standard), Self.outputs(naming, .wide)) {
            #expect(text.split(separator: "\n").allSatisfy { $0.count <= 80 }, "\(text)")
            let joined = text.filter { !$0.isWhitespace }
            let words = wide.split(whereSeparator: \.isWhitespace)
            // A paragraph has no heading for the name.
            #expect(words.filter { $0 != "name" && !joined.contains($0) } == [], "\(text)")
        }
    }

    @Test(
        "a table is kept whole, is split at the preferred column, or becomes paragraphs",
        arguments: [
            (20, "name  aa  bb  cc  dd\nn1    1    2   3   4\n"),
            (19, "name  aa  bb\nn1    1    2\n\nname  cc  dd\nn1     3   4\n"),
            (11, "n1\n  aa: 1;\n  bb: 2;\n  cc: 3;\n  dd: 4\n"),
        ])
    func table(_ width: Int, _ expected: String) {
        let text = TextLayout(width: width).table(
            ["name", "aa", "bb", "cc", "dd"], [["n1", "1", "2", "3", "4"]], leftAligned: 2, split: 3
        )
        #expect(text == expected)
    }

    @Test("a paragraph is broken at spaces, and within a word only if that is too long for a line")
    func paragraph() {
        let text = TextLayout(width: 10).paragraph("one two three abcdefghijkl x", prefix: "> ")
        #expect(text == "> one two\n  three\n  abcdefgh\n  ijkl x\n")
    }
}
