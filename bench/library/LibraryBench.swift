import Grepvine

/// The parts of `bench/library.py` and `bench/soak.py` that need a Swift program. It uses only the
/// public API. A measurement prints one line for each figure: a name and a time in nanoseconds.
@main
enum LibraryBench {
    /// An invalid argument, or a result that would make a measurement meaningless.
    struct Failure: Error, CustomStringConvertible {
        let description: String

        init(_ description: String) { self.description = description }
    }

    static let keys = (0..<1000).map { "library:\($0)" }
    static let value = [UInt8](repeating: UInt8(ascii: "v"), count: 64)

    static func main() async throws {
        let arguments = CommandLine.arguments.dropFirst()
        if arguments.first == "soak" { return try await SoakApplication.run() }
        if arguments.first == "node-cpu" {
            return try await NodeCostBench(Array(arguments.dropFirst())).measure()
        }
        let seeds = try arguments.dropFirst().map { port in
            guard let port = UInt16(port) else { throw Failure("\(port) is not a port") }
            return GrepvineAddress(host: "127.0.0.1", port: port)
        }
        switch arguments.first {
        case "hit": try await NearCacheBench(seeds: seeds).measureHits()
        case "invalidation": try await NearCacheBench(seeds: seeds).measureInvalidations()
        case "compute": try await ComputeBench.measure(seeds: seeds)
        case "embedded": try await EmbeddedNodeBench.measure()
        case "tags": try await TagBench.measure()
        default:
            throw Failure(
                "expected `hit PORT…`, `invalidation PORT…`, `compute PORT…`, `embedded`,"
                    + " `node-cpu CALLERS PORT:PID…`, `tags` or `soak`")
        }
    }

    /// Writes all keys to all of their owners.
    static func load(_ client: GrepvineClient) async throws {
        for key in keys { try await client.bytes.with(consistency: .all).set(key, value) }
    }

    /// Reads a key that `load` has written.
    static func read(_ key: String, _ keyspace: GrepvineKeyspace<String, [UInt8]>) async throws {
        guard try await keyspace.get(key)?.count == value.count else {
            throw Failure("\(key) has lost its value")
        }
    }

    /// Reads a key that `load` has written, with `getOrCompute`.
    static func hit(_ key: String, _ keyspace: GrepvineKeyspace<String, [UInt8]>) async throws {
        _ = try await keyspace.getOrCompute(key) { () -> [UInt8] in
            throw Failure("\(key) was not a hit")
        }
    }

    static func report(_ name: String, _ time: Duration) {
        print(name, time / .nanoseconds(1))
    }
}
