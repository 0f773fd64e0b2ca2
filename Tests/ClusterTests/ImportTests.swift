import Foundation
import Grepvine
import GrepvineDistCore
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Import", .long)
    struct Import {
        private static let count = 6000

        private static func start(_ cluster: ProcessCluster, log: String) throws -> ServerProcess {
            let path = cluster.directory.path + "/input"
            if !FileManager.default.fileExists(atPath: path) {
                try (0..<count).map { #"{"n":\#($0)}\#n"# }.joined()
                    .write(toFile: path, atomically: false, encoding: .utf8)
            }
            return try ServerProcess(
                ["import", path, "--part-size", "1k", "--server", "\(cluster.plans[0].address)"],
                log: "\(cluster.directory.path)/\(log)")
        }

        private static func job(_ client: GrepvineClient) async throws -> Job {
            try #require(try await client.jobs(.list).jobs.first)
        }

        /// Suspends an importer at a moment when it has made progress and holds a part.
        private static func suspend(_ importer: ServerProcess, _ client: GrepvineClient)
            async throws
        {
            let before = try await client.jobs(.list).jobs.first?.doneParts ?? 0
            try await eventually("the importer holds a part") {
                importer.signal(SIGSTOP)
                if let job = try? await client.jobs(.list).jobs.first, job.doneParts > before,
                    job.parts.contains(where: { $0.state == .claimed })
                {
                    return true
                }
                importer.signal(SIGCONT)
                return false
            }
        }

        private static func exitCode(of importer: ServerProcess) async throws -> Int32 {
            try await eventually("the importer ends") { importer.exitCode }
        }

        @Test("an import survives SIGINT, SIGKILL and the loss of a node, in the order of lines")
        func resumes() async throws {
            try await ProcessCluster.run { cluster in
                try await withGrepvineClient(cluster.proxy(0)) { client in
                    try await eventually("jobs are available") {
                        try await client.jobs(.list).jobs.isEmpty
                    }
                    let first = try Self.start(cluster, log: "first")
                    try await Self.suspend(first, client)
                    first.signal(SIGINT)
                    first.signal(SIGCONT)
                    #expect(try await Self.exitCode(of: first) == 3, "\(first.logText)")
                    #expect(try await Self.job(client).parts.allSatisfy { $0.state != .claimed })

                    let second = try Self.start(cluster, log: "second")
                    try await Self.suspend(second, client)
                    second.kill9()

                    let third = try Self.start(cluster, log: "third")
                    try await Self.suspend(third, client)
                    cluster.kill9(2)
                    third.signal(SIGCONT)
                    #expect(try await Self.exitCode(of: third) == 0, "\(third.logText)")
                    #expect(third.logText.contains("by this run"))
                    #expect(try await Self.job(client).counts.applied == Self.count)
                }
                let export = try await ServerProcess.run(
                    ServerProcess.binary,
                    ["export", "--documents", "--server", "\(cluster.plans[0].address)"])
                #expect(export.code == 0)
                #expect(
                    export.output.split(separator: "\n").count { $0.first == "{" } == Self.count)
                let flags = "grep 0} -F --no-filename --sort modified --consistency quorum --server"
                let words: [String] = flags.split(separator: " ").map { String($0) }
                let grep = try await ServerProcess.run(
                    ServerProcess.binary, words + ["\(cluster.plans[0].address)"])
                let numbers: [Int] = grep.output.split(separator: "\n").compactMap {
                    Int($0.dropFirst(5).dropLast())
                }
                #expect(numbers == Array(stride(from: 0, to: Self.count, by: 10)))
            }
        }

        @Test("cancelling the job stops its importer")
        func cancelled() async throws {
            try await ProcessCluster.run(1) { cluster in
                try await withGrepvineClient(cluster.proxy(0)) { client in
                    let importer = try Self.start(cluster, log: "importer")
                    try await Self.suspend(importer, client)
                    _ = try await client.job(.cancel(Self.job(client).id))
                    importer.signal(SIGCONT)
                    #expect(try await Self.exitCode(of: importer) == 3)
                    #expect(importer.logText.contains("is cancelled"))
                    #expect(try await Self.job(client).counts.applied < Self.count)
                }
            }
        }
    }
}
