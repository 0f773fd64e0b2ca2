import Foundation
import Grepvine
import GrepvineServer
import GrepvineTransport
import Testing

extension ClusterTests {
    /// Exercises each of the client's system calls against real nodes. `make portable-test` repeats
    /// this suite on the POSIX-only shim.
    @Suite("The client's sockets")
    struct ClientSockets {
        @Test(
            "a client reads, writes, searches, cancels and reconnects", arguments: [false, true])
        func session(usesTLS: Bool) async throws {
            let directory = try TemporaryDirectory()
            defer { withExtendedLifetime(directory) {} }
            let certificates = directory.path + "/tls"
            if usesTLS { try CertificateDirectory(certificates).create() }
            let arguments = usesTLS ? ["--tls-dir", certificates, "--tls", "accept"] : []
            try await ProcessCluster.run(arguments: arguments) { cluster in
                // A host name is resolved on a thread of its own.
                let seed = GrepvineAddress(host: "localhost", port: cluster.plans[0].port)
                var direct = cluster.direct
                var proxy = cluster.proxy(0)
                direct.seeds = [seed]
                if usesTLS {
                    direct.tls = .client(directory: certificates)
                    proxy.tls = direct.tls
                }
                try await withGrepvineClient(direct) { client in
                    try await transfer(client)
                    try await search(client)
                }
                try await withGrepvineClient(proxy) { client in
                    try await cancel(client, cluster)
                    try await cluster.restart(0)
                    try await eventually("the client reconnects") {
                        try await client.strings.get("doc/7") == "needle 7"
                    }
                }
            }
        }

        /// Writes and reads concurrently, including a value that does not fit a socket's buffer.
        private func transfer(_ client: GrepvineClient) async throws {
            // 5 MiB that compression does not shrink: the block is longer than zlib's window.
            var large = (0..<40 << 10).map { _ in UInt8.random(in: 0...255) }
            for _ in 0..<7 { large += large }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for number in 0..<100 {
                    group.addTask {
                        try await client.strings.set("doc/\(number)", "needle \(number)")
                        #expect(try await client.strings.get("doc/\(number)") == "needle \(number)")
                    }
                }
                try await group.waitForAll()
            }
            try await eventually("the large value is stored") {
                try await client.bytes.set("large", large)
                return try await client.bytes.get("large").map { Data($0) } == Data(large)
            }
            try await client.strings.delete("large")
        }

        private func search(_ client: GrepvineClient) async throws {
            try await eventually("every document is found") {
                var hits = 0
                for try await case .hit in client.strings.grep(GrepQuery("needle [0-9]+")) {
                    hits += 1
                }
                return hits == 100
            }
        }

        /// Cancels a call that waits for a stopped node, and then uses the same connection.
        private func cancel(_ client: GrepvineClient, _ cluster: ProcessCluster) async throws {
            #expect(try await client.strings.get("doc/1") == "needle 1")
            cluster.pause(0)
            try await eventually("the node has stopped") { try cluster.process(0).isStopped }
            let call = Task { try await client.strings.get("doc/2") }
            // A stopped node cannot report the request's arrival. The delay only makes it likely
            // that the request was sent; the expectations hold in both cases.
            try await Task.sleep(for: .milliseconds(20))
            call.cancel()
            await #expect(throws: CancellationError.self) { try await call.value }
            cluster.resume(0)
            #expect(try await client.strings.get("doc/3") == "needle 3")
        }
    }
}
