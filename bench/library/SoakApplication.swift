import Foundation
import Grepvine

/// The Swift service of the soak test. It runs the requests on standard input concurrently through
/// one client; `bench/support/soak_applications.py` describes the lines and the environment.
enum SoakApplication {
    static func run() async throws {
        let environment = ProcessInfo.processInfo.environment
        guard let host = environment["CACHE_HOST"], let caFile = environment["CACHE_CA"],
            let token = environment["CACHE_TOKEN"]
        else { throw LibraryBench.Failure("CACHE_HOST, CACHE_CA and CACHE_TOKEN must be set") }
        var configuration = GrepvineClientConfiguration(
            seeds: [GrepvineAddress(host: host, port: 7946)])
        configuration.tls = GrepvineTLSConfiguration(caFile: caFile)
        configuration.credentials = .token(token)
        configuration.zone = environment["CACHE_ZONE"]

        let (lines, input) = AsyncStream.makeStream(of: String.self)
        Thread.detachNewThread {
            while let line = readLine() { input.yield(line) }
            input.finish()
        }
        try await withGrepvineClient(configuration) { client in
            await withDiscardingTaskGroup { group in
                for await line in lines { group.addTask { await answer(line, client) } }
            }
        }
    }

    private static func answer(_ line: String, _ client: GrepvineClient) async {
        let fields = line.utf8.split(separator: UInt8(ascii: "\t"), maxSplits: 2).map(Array.init)
        let key = String(decoding: fields[1], as: UTF8.self)
        let start = ContinuousClock.now
        var outcome = "ok"
        var text = [UInt8]()
        do {
            if fields.count > 2 {
                try await client.bytes.set(key, fields[2], expiration: .after(.seconds(3600)))
            } else {
                text = try await client.bytes.get(key) ?? []
            }
        } catch {
            outcome = "error"
            text = Array("\(error)".utf8)
        }
        let head = "\t\(start.duration(to: .now) / .seconds(1))\t\(outcome)\t"
        let reply = fields[0] + head.utf8 + text + [UInt8(ascii: "\n")]
        // One call holds the stream's lock, so that replies do not interleave.
        fwrite(reply, 1, reply.count, output)
        fflush(output)
    }

    /// C streams may be shared by threads.
    private nonisolated(unsafe) static let output: UnsafeMutablePointer<FILE> = fdopen(1, "w")
}
