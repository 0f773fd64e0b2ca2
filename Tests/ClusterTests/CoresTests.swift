import Foundation
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("A process with several nodes", .long)
    struct Cores {
        private func arguments(_ ports: [UInt16], _ cores: Int, _ data: String) -> [String] {
            [
                "serve", "--cores", "\(cores)", "--name", "a", "--port", "\(ports[0])",
                "--resp-port", "\(ports[2])", "--http-port", "\(ports[4])", "--data", data,
                "--gossip-preset", "local", "--resp-mode", "cluster",
            ]
        }

        @Test("in a shutdown, an idle core serves the last command of another core's client")
        func shutdown() async throws {
            let ports = try LoopbackPort.consecutive(of: 6)
            let directory = try TemporaryDirectory()
            let process = try ServerProcess(
                arguments(ports, 2, directory.path + "/data"), log: directory.path + "/log")
            try process.watch(as: "the node")
            for port in ports[4...] {
                try await process.waitReady("the node on port \(port)", httpPort: port)
            }
            let client = try RedisTestClient(port: ports[2])
            try #require(try client.call("FLUSHALL") == .ok)
            process.signal(SIGTERM)
            try await eventually("the second core is stopping", within: .seconds(10)) {
                try ProcessCluster.http(port: ports[5], "/readyz").status == 503
            }
            #expect(try client.call("FLUSHALL") == .ok)
            client.socket.close()
            #expect(try await eventually("it ends") { process.exitCode } == 0)
        }

        @Test("each core serves its own keys and redirects others; data and core count persist")
        func twoCores() async throws {
            let ports = try LoopbackPort.consecutive(of: 6)
            let directory = try TemporaryDirectory()
            let data = directory.path + "/data"
            let log = directory.path + "/log"
            func whileRunning(_ body: () throws -> Void) async throws {
                let process = try ServerProcess(arguments(ports, 2, data), log: log)
                defer { process.kill9() }
                try process.watch(as: "the node")
                for port in ports[4...] {
                    try await process.waitReady("the node on port \(port)", httpPort: port)
                }
                try body()
                process.signal(SIGTERM)
                let code = try await eventually("it ends") { process.exitCode }
                #expect(code == 0)
            }
            /// Sends a command to the first core and follows a MOVED redirection to the second.
            func call(_ arguments: String...) throws -> (RESPValue, hasMoved: Bool) {
                let reply = try RedisTestClient(port: ports[2]).call(arguments)
                guard case .error(let text) = reply, text.hasPrefix("MOVED ") else {
                    return (reply, false)
                }
                try #require(text.hasSuffix("127.0.0.1:\(ports[3])"))
                return (try RedisTestClient(port: ports[3]).call(arguments), true)
            }
            try await whileRunning {
                var moved = 0
                for number in 0..<40 {
                    let (reply, hasMoved) = try call("SET", "key\(number)", "\(number)")
                    #expect(reply == .ok)
                    moved += hasMoved ? 1 : 0
                }
                #expect((5...35).contains(moved), "each core has its share of the keys")
            }
            let inspection = try await ServerProcess.run(ServerProcess.binary, ["inspect", data])
            #expect(inspection.code == 0 && inspection.output.contains("/core-2/records/"))
            let other = try await ServerProcess.run(ServerProcess.binary, arguments(ports, 1, data))
            #expect(other.code == 2)
            #expect(other.output.contains("was created with --cores 2"))
            try await whileRunning {
                for number in 0..<40 {
                    let (reply, _) = try call("GET", "key\(number)")
                    #expect(reply == .bulk(Array("\(number)".utf8)))
                }
            }
        }
    }
}
