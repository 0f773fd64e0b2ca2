import Foundation
import Grepvine
import GrepvineServer

/// One of the three processes of `Tests/System/test_library.py`, each with an embedded node.
///
/// The arguments are the process's name, its port and the seeds. It reads one command per line:
/// `call KEY COUNT` starts concurrent calls, and `finish` ends this process's computation, whose
/// result is the process's name. It reports each step in a line of its own.
@main
struct Worker {
    static func main() async throws {
        let arguments = CommandLine.arguments
        var configuration = GrepvineServerConfiguration()
        configuration.node.name = arguments[1]
        configuration.port = UInt16(arguments[2]) ?? 0
        configuration.node.seeds = arguments[3...].compactMap { GrepvineAddress($0) }
        configuration.node.expectedNodes = 3
        configuration.respPort = nil
        configuration.httpPort = nil

        try await withServer(configuration) { server in
            let client = try server.makeClient { $0.nearCache = GrepvineNearCacheConfiguration() }
            report("ready")
            await withDiscardingTaskGroup { group in
                var finish: AsyncStream<Void>.Continuation?
                for await words in commands() {
                    guard words.count == 3, let count = Int(words[2]) else {
                        finish?.finish()
                        continue
                    }
                    let gate = AsyncStream<Void>.makeStream()
                    finish = gate.continuation
                    for _ in 0..<count {
                        group.addTask { await call(words[1], client, arguments[1], gate.stream) }
                    }
                }
                group.cancelAll()
            }
        }
    }

    private static func call(
        _ key: String, _ client: GrepvineClient, _ name: String, _ gate: AsyncStream<Void>
    ) async {
        report("calling \(key)")
        do {
            let value = try await client.strings.getOrCompute(key) {
                report("computing \(key)")
                for await _ in gate {}
                return name
            }
            report("result \(key) \(value)")
        } catch {
            report("result \(key) \(error)")
        }
    }

    private static func commands() -> AsyncStream<[String]> {
        AsyncStream(bufferingPolicy: .bufferingOldest(16)) { continuation in
            Thread.detachNewThread {
                while let line = readLine() {
                    continuation.yield(line.split(separator: " ").map(String.init))
                }
                continuation.finish()
            }
        }
    }

    private static func report(_ line: String) {
        try? FileHandle.standardOutput.write(contentsOf: Data((line + "\n").utf8))
    }
}
