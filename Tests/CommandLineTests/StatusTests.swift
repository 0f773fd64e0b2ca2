import GrepvineDistCore
import GrepvineReports
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Cluster health")
struct StatusTests {
    private static let members = (1...3).map { number in
        Member(
            id: NodeID(high: UInt64(number), low: 0), name: "n\(number)",
            address: GrepvineAddress(host: "h\(number)", port: 7946))
    }

    private static func seen(
        _ number: UInt64, _ liveness: MemberStatus.Liveness = .alive
    ) -> MemberStatus {
        MemberStatus(
            id: NodeID(high: number, low: 0), name: "n\(number)",
            address: GrepvineAddress(host: "h\(number)", port: 7946), respPort: 0, httpPort: 0,
            zone: "",
            liveness: liveness, incarnation: 0, bootEpoch: 0, ownedPartitions: 1024,
            recoveringPartitions: 0)
    }

    private static func memberList(_ seen: [MemberStatus]) -> MemberList {
        MemberList(
            .initial(
                cluster: "c", clusterID: NodeID(high: 9, low: 9), members: members, replicas: 3),
            seen)
    }

    private static func health(
        _ seen: [MemberStatus], _ change: (inout ClusterHealth.MemberHealth) -> Void = { _ in }
    ) -> ClusterHealth {
        let memberList = memberList(seen)
        return ClusterHealth(
            memberList,
            memberList.members.map { member in
                var node = ClusterHealth.MemberHealth(member: member)
                if member.liveness == .alive {
                    var nodeHealth = NodeHealth()
                    nodeHealth.keys = 1234
                    nodeHealth.memory = 3 << 20
                    nodeHealth.memoryLimit = 48 << 20
                    node.health = nodeHealth
                    var report = RepairReport()
                    report.partitions = 1024
                    report.maxTimeSinceInSync = .seconds(12)
                    node.repair = report
                }
                change(&node)
                return node
            })
    }

    @Test("a member that is recovering or reports a problem makes the cluster unhealthy")
    func behind() {
        let all = (1...3).map { Self.seen($0) }
        #expect(
            Self.health(all) { $0.health?.problem = "the disk takes no more" }.problems[0]
                == "n1: the disk takes no more")
        let recovering = Self.health(all) { $0.member.recoveringPartitions = 1 }
        #expect(!recovering.isHealthy && recovering.text().hasPrefix("unhealthy\n"))
    }

    @Test("stored and original bytes get a table once they differ", arguments: [1024, 3072])
    func compression(original: Int) {
        let health = Self.health((1...3).map { Self.seen($0) }) {
            $0.health?.storedBytes = 1024
            $0.health?.originalBytes = original
        }
        let hasTable = health.text().contains("stored  original\nn1 ")
        #expect(hasTable == (original > 1024))
        #expect(health.json.contains(#""stored_bytes":1024,"original_bytes":\#(original),"#))
    }

    @Test("ratios are those of the members' sums, and are left out while undefined")
    func ratios() {
        let all = (1...3).map { Self.seen($0) }
        #expect(!Self.health(all).text().contains("%"))
        #expect(Self.health(all).json.contains(#""hit_ratio":null"#))
        let health = Self.health(all) {
            var reads = ReadCounts()
            reads.hits = $0.member.name == "n1" ? 120 : 0
            reads.misses = 10
            reads.sampledMisses = 4
            reads.evictedMisses = 1
            $0.health?.recentReads = reads
            $0.health?.storedBytes = 1000
            $0.health?.indexedBytes = 925
        }
        for line in ["hit ratio: 80.0%", "recently evicted: 25.0%", "indexed: 92.5%"] {
            #expect(health.text().contains(line))
        }
        #expect(health.json.contains(#""hit_ratio":0.8,"evicted_miss_ratio":0.25,"#))
    }

    @Test("the table of memory has all totals, and the parts that are in use")
    func memory() {
        let health = Self.health((1...3).map { Self.seen($0) }) {
            $0.health?.memoryUses = [
                MemoryUse("clients", 2 << 20), MemoryUse("hints", 0),
                MemoryUse("clients.greps", 0), MemoryUse("clients.feeds", 2 << 20),
            ]
        }
        #expect(health.text().contains("\nmemory  clients  hints  clients.feeds\nn1      2.0 MiB"))
        #expect(health.json.contains(#""memory_use":{"clients":2097152,"hints":0,"#))
    }

    @Test("the JSON has the fields of a member's health, and its problem only once")
    func healthFields() {
        let json = Self.health((1...3).map { Self.seen($0) }) { $0.health?.evictions = 7 }.json
        #expect(json.contains(#""evictions":7,"#))
        #expect(json.ranges(of: #""problem":"#).count == 3)
        #expect(!json.contains("memory_uses"))
    }

    @Test("a certificate is a warning in its last 30 days, and a problem once it has expired")
    func certificate() {
        func health(daysLeft: Int) -> ClusterHealth {
            Self.health((1...3).map { Self.seen($0) }) {
                $0.settings = [
                    SettingReport(name: "tls.days_left", value: "\(daysLeft)", origin: "")
                ]
            }
        }
        #expect(!health(daysLeft: 30).text().contains("certificate"))
        #expect(
            health(daysLeft: 29).text().hasPrefix(
                "healthy\n  n1: its certificate expires in 29 days")
        )
        #expect(!health(daysLeft: -1).isHealthy)
    }

    @Test("an overridden flag is a warning, and an old version of the settings is a problem")
    func settings() {
        var settings = ClusterSettings()
        settings.version = 3
        let topology = Topology.initial(
            cluster: "c", clusterID: NodeID(high: 9, low: 9), members: Self.members, replicas: 3,
            settings: settings)
        func health(applying version: Int) -> ClusterHealth {
            var node = ClusterHealth.MemberHealth(member: Self.seen(1))
            node.settings = [
                SettingReport(name: "max.value_size", value: "8m", origin: "cluster"),
                SettingReport(name: "max.value_size.ignored", value: "1m", origin: "file f"),
                SettingReport(name: "settings.version", value: "\(version)", origin: "cluster"),
            ]
            return ClusterHealth(MemberList(topology, [node.member]), [node])
        }
        let warning = "n1: --max-value-size 1m is ignored, because the cluster's value is 8m"
        #expect(health(applying: 3).text().hasPrefix("healthy\n  " + warning))
        #expect(
            health(applying: 2).problems == ["n1 applies settings version 2, but the cluster has 3"]
        )
    }

    @Test("missing replicas are a problem, unlike a small cluster or replicas that only move")
    func replicas() {
        let fourth = Member(
            id: NodeID(high: 4, low: 0), name: "n4",
            address: GrepvineAddress(host: "h4", port: 7946))
        func problems(_ count: Int, after change: (inout TopologyDraft) -> Void) -> [String] {
            var draft = TopologyDraft(
                .initial(
                    cluster: "c", clusterID: NodeID(high: 9, low: 9),
                    members: Array((Self.members + [fourth]).prefix(count)), replicas: 3))
            change(&draft)
            draft.replan()
            return ClusterHealth(MemberList(draft.build(), []), []).problems
        }
        var joining = fourth
        joining.state = .joining
        #expect(problems(2) { _ in } == [])
        #expect(problems(3) { $0.members.append(joining) } == [])
        #expect(problems(4) { $0.members[0].state = .leaving } == [])
        #expect(problems(3) { $0.members[0].state = .leaving } == [])
        let removal = problems(4) { $0.remove(fourth.id) }
        #expect(removal.first?.hasPrefix("768 partitions have fewer than 3 replicas") == true)
        // Each of the two remaining owners may lack writes that the other has.
        #expect(problems(3) { $0.remove(Self.members[0].id) }.count == 1)
        #expect(problems(2) { $0.members.append(joining) }.count == 1)
        #expect(problems(4) { $0.replicas = 4 }.count == 1)
    }

    @Test("a cluster with all members alive is healthy and shows one line per member")
    func healthy() {
        let health = Self.health((1...3).map { Self.seen($0) })
        #expect(health.isHealthy)
        let lines = health.text().split(separator: "\n").map {
            $0.split(separator: " ").joined(separator: " ")
        }
        #expect(lines[0] == "healthy")
        #expect(lines[1] == "cluster c: 3 of 3 members alive, replication factor 3")
        #expect(lines[3] == "n1 alive h1:7946 1,234 3.0 MiB 48.0 MiB 0 0 12s ago")
    }

    @Test(
        "only a member's most severe problem is reported",
        arguments: [
            (.dead, "n2 at h2:7946 is dead"), (.left, "n2 at h2:7946 was stopped"),
            (.suspect, "n2 at h2:7946 is not responding to other nodes"),
        ] as [(MemberStatus.Liveness, String)])
    func absent(_ liveness: MemberStatus.Liveness, _ problem: String) {
        let health = Self.health([Self.seen(1), Self.seen(2, liveness), Self.seen(3)])
        #expect(health.problems == [problem])
        #expect(health.text().hasPrefix("unhealthy\n  \(problem)\n"))
    }

    @Test("clock skew beyond the limit is reported with the offset (V3)")
    func clocks() {
        var seen = (1...3).map { Self.seen($0) }
        seen[0].clockOffset = .milliseconds(-400)
        seen[1].clockOffset = .seconds(-3)
        seen[2].clockOffset = .seconds(3600)
        let problems = Self.health(seen).problems
        #expect(
            problems == [
                "n2 rejects writes: its clock is off by -3.0s; correct the system time",
                "n3 rejects writes: its clock is off by +3600.0s; correct the system time",
            ])
    }

    @Test("an unresponsive, unready or full member is a problem, but an evicting one is not")
    func unhealthy() {
        func problems(_ change: (inout ClusterHealth.MemberHealth) -> Void) -> [String] {
            Self.health((1...3).map { Self.seen($0) }) { if $0.member.name == "n3" { change(&$0) } }
                .problems
        }
        #expect(
            problems {
                $0.health = nil
                $0.failure = "not within 5 s"
            }
                == ["n3 is not responding: not within 5 s"])
        #expect(
            problems { $0.health?.problem = "not ready: recovering 7 partitions" }
                == ["n3: not ready: recovering 7 partitions"])
        #expect(
            problems { $0.health?.memory = 47 << 20 }.first?.hasPrefix(
                "n3 is out of memory and rejects writes: 47.0 MiB of 48.0 MiB used;"
                    + " raise --max-memory") == true)
        let evicting = problems { node in
            node.health?.memory = 47 << 20
            node.health?.evictableBytes = 2 << 20
        }
        #expect(evicting == [])
    }

    @Test("a live non-member is reported but does not affect the cluster's health")
    func nonMembers() {
        let seen = (1...3).map { Self.seen($0) } + [Self.seen(4), Self.seen(5, .left)]
        #expect(Self.memberList(seen).members.count == 3)
        #expect(
            Self.memberList(seen).warnings
                == ["skipped n4 at h4:7946, which is not a member of the cluster"])
        let health = Self.health(seen)
        #expect(health.isHealthy)
        #expect(health.text().contains("  n4 at h4:7946 is not a member; grepvine topology"))
        #expect(health.json.contains("\"warnings\":[\"n4 at"))
    }

    @Test("progress is printed when it changes, at most once a second")
    func changes() {
        var line = ProgressThrottle()
        let printed = [(0, "a"), (200, "a"), (400, "b"), (1100, "b"), (1200, "c"), (2200, "c")]
            .compactMap { line.textIfDue($0.1, at: .milliseconds($0.0)) }
        #expect(printed == ["a", "b", "c"])
    }

    @Test(
        "a port's protocol is identified from its reply to a ping",
        arguments: [
            ("+PONG\r\n", .redis), ("-NOAUTH\r\n", .redis), ("HTTP/1.1 400 Bad\r\n", .http),
            ("", .unknown), ("SSH-2.0", .unknown),
        ] as [(String, PortProbe.ProbeResult)])
    func ports(_ reply: String, _ expected: PortProbe.ProbeResult) {
        #expect(PortProbe.ProbeResult(reply: Array(reply.utf8)) == expected)
    }
}
