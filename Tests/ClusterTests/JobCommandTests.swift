import Foundation
import Grepvine
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Deleting and expiring by pattern from the command line", .long)
    struct JobCommands {
        @Test("grep counts, refuses without confirmation, and changes the matches as a job")
        func deleteAndExpire() async throws {
            try await ProcessCluster.run(3) { cluster in
                func tool(_ line: String, at index: Int = 0, exits code: Int32 = 0) async throws
                    -> String
                {
                    let arguments = "\(line) --server \(cluster.plans[index].address)"
                    let result = try await ServerProcess.run(
                        ServerProcess.binary, arguments.split(separator: " ").map(String.init))
                    try #require(result.code == code, "\(line): \(result.output)")
                    return result.output
                }
                try await withGrepvineClient(cluster.proxy(0)) { client in
                    for index in 0..<100 {
                        try await client.strings.set("key\(index)", index < 60 ? "needle" : "hay")
                    }
                }
                // A new cluster keeps system records once it has its first settings.
                _ = try await tool("config set replicas 3")
                #expect(try await tool("grep needle --delete", exits: 2).contains("--yes"))
                for flag in ["--limit 1", "-c", "-m 1", "--expire 1h", "--consistency one"] {
                    _ = try await tool("grep needle --delete --yes \(flag)", exits: 2)
                }
                #expect(try await tool("grep needle --delete --dry-run").hasPrefix("60 documents"))
                let done = try await tool("grep needle --delete --yes")
                #expect(done.contains("completed: 60 of 60 documents deleted"))
                _ = try await tool("grep needle --consistency quorum", at: 1, exits: 1)

                try await withGrepvineClient(cluster.proxy(0)) { client in
                    _ = try await client.strings.set(
                        "xz", "/Td6WFoAAATm1rRGAgAhARYAAAB0L+WjAQAFbmVl")
                    _ = try await client.strings.set("plain", "needle")
                }
                _ = try await tool("grep needle --delete --dry-run", exits: 3)
                let partial = try await tool("grep needle --delete --yes", exits: 3)
                #expect(partial.contains("\n  xz\n") && partial.contains("deleted, 1 unreadable"))
                #expect(try await tool("grep --unreadable --delete --yes").contains("1 of 1"))

                _ = try cluster.redis(0).call("RPUSH", "queue", "hay", "straw")
                let preview = try await tool("grep hay --delete --dry-run")
                #expect(preview.hasPrefix("41 documents match;"))
                for flag in ["--dry-run", "--yes"] {
                    let expiry = try await tool("grep straw --expire 1h \(flag)", exits: 3)
                    #expect(expiry.contains("key queue: it holds many documents"))
                }
                let named = try await tool("grep queue --keys --delete --dry-run")
                #expect(named.hasPrefix("1 document matches, including 1 whole collection"))
                let element = try await tool("grep straw --delete --dry-run")
                #expect(element.contains("\n  queue (1 element)\n"))
                // A long list takes a further search, which selects the patterns to count.
                for (flags, count) in [("-F", 1), ("-Fi", 20), ("-i", 20)] {
                    let others = (0..<count).map { "-e other\($0)" }.joined(separator: " ")
                    let list = try await tool(
                        "grep \(flags) -e straw -e hay \(others) --delete --dry-run")
                    #expect(list.contains("`hay` selects the most: 41 documents"))
                }
                _ = try cluster.redis(0).call("DEL", "queue")

                let started = try await tool("grep hay --expire 1h --yes --no-wait")
                let id = try #require(started.split(separator: "\n").last)
                cluster.kill9(0)
                #expect(try await tool("jobs wait \(id)", at: 1).contains("completed"))
                #expect(try await tool("ttl key99", at: 1).hasPrefix("35"))
                #expect(try await tool("jobs --json", at: 2).split(separator: "\n").count == 4)
                _ = try await tool("jobs cancel \(id)", at: 2, exits: 1)
                _ = try await tool("jobs show unknown", at: 2, exits: 2)
            }
        }

        @Test("a deletion by name removes a tag, and revives none of its values")
        func tag() async throws {
            try await ProcessCluster.run(3) { cluster in
                func grep(_ flags: String...) async throws -> Int32 {
                    let search = ["grep", "-F", "ada@example.com", "--keys"]
                    let server = ["--server", "\(cluster.plans[1].address)"]
                    return try await ServerProcess.run(
                        ServerProcess.binary, search + flags + server
                    ).code
                }
                try await withGrepvineClient(cluster.proxy(0)) { client in
                    let orders = client.keyspace("order:", of: [Int].self, id: Int.self)
                    let ada = orders.with(tags: ["customer:ada@example.com"])
                    let bob = orders.with(tags: ["customer:bob@example.com"])
                    _ = try await ada.getOrCompute(1) { [1] }
                    _ = try await bob.getOrCompute(2) { [1] }
                    #expect(try await grep() == 0)
                    #expect(try await grep("--delete", "--yes") == 0)
                    #expect(try await grep() == 1)
                    #expect(try await ada.getOrCompute(1) { [2] } == [2])
                    #expect(try await bob.getOrCompute(2) { [2] } == [1])
                }
            }
        }
    }
}
