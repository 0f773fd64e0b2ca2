import GrepvineClient
import GrepvineDistCore

/// Creates a cluster client from a command's flags and keeps it open for the duration of a closure.
struct ClusterAccess: Sendable {
    private var configuration: ClientConfiguration

    init(_ values: Values, name: String) {
        configuration = ClientConfiguration(seeds: values.addresses("server"))
        configuration.name = "grepvine \(name)"
        switch name {
        case "grep", "keys", "backup create": configuration.grepTimeout = values.duration("timeout")
        // Here `--timeout` bounds the entire wait; each request keeps the default timeout.
        case "await-sync": break
        default: configuration.timeout = values.duration("timeout")
        }
    }

    /// A copy whose clients proxy every request through the first seed.
    var proxied: ClusterAccess {
        var copy = self
        if let first = configuration.seeds.first { copy.configuration.routing = .proxy(first) }
        return copy
    }

    /// Returns a copy whose frame size limit is large enough for values of `bytes` bytes.
    func carrying(_ bytes: Int) -> ClusterAccess {
        var copy = self
        copy.configuration.maxFrame = max(configuration.maxFrame, bytes + 1 << 20)
        return copy
    }

    /// Runs `body` with a new client. A client error is rethrown as a `CommandError`.
    func use<Answer>(_ body: (Client) async throws -> Answer) async throws -> Answer {
        do {
            return try await withClient(configuration, body)
        } catch let failure as Failure {
            throw explained(failure)
        }
    }

    func explained(_ failure: Failure) -> Stop { nobody(failure) ?? Stop(failure) }

    /// Probes up to three seeds after a connection failure and reports what listens there. Returns
    /// nil for other failures, or if a seed may be a Grepvine node.
    private func nobody(_ failure: Failure) -> Stop? {
        let codes: [Failure.Code] = [.unreachable, .disconnected, .timedOut, .badResponse]
        guard failure.isDefinite, codes.contains(failure.code) else { return nil }
        let findings = configuration.seeds.prefix(3).map { ($0, PortProbe.look(at: $0)) }
        guard !findings.contains(where: { $0.1 == .silent }) else { return nil }
        return Stop(PortProbe.message(findings), .unreachable)
    }
}

extension Stop {
    /// A failure for the terminal. The message says so if the request may have been applied.
    init(_ failure: Failure) {
        let message = failure.isDefinite ? failure.message : failure.indefinite.message
        let isUnreachable = failure.code == .disconnected || failure.code == .unreachable
        self.init(
            "\(failure.code.rawValue): \(message)", isUnreachable ? .unreachable : .failure)
    }
}

extension Invocation {
    var cluster: ClusterAccess { ClusterAccess(values, name: command.name) }
    var key: Key { Key(arguments[0].bytes) }
}
