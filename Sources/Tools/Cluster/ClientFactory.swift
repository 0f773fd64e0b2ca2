package import Grepvine
package import GrepvineDistCore
import GrepvineTransport

/// Creates a cluster client from a command's flags and keeps it open for the duration of a closure.
package struct ClientFactory: Sendable {
    private var configuration: GrepvineClientConfiguration
    /// Why the credentials or the TLS flags are unusable; reported when a client is needed.
    private var setupError: CommandError?

    init(
        _ values: ResolvedSettings, name: String, console: Console,
        credentials: CredentialCache
    ) {
        configuration = GrepvineClientConfiguration(seeds: values[.server])
        configuration.name = "grepvine \(name)"
        configuration.tls = Self.tls(values)
        // A certificate without a CA must not fall back to plaintext.
        if configuration.tls == nil, values.isSet(.tlsCert) || values.isSet(.tlsKey) {
            setupError = CommandError("--tls-cert and --tls-key require --tls-ca or --tls-dir")
        }
        do {
            configuration.credentials = try credentials.credentials(values, console)
        } catch {
            setupError = error
        }
        switch name {
        case "grep", "keys", "backup create", "export", "leases":
            configuration.grepTimeout = values[.timeout]
        // Here `--timeout` bounds the entire wait; each request keeps the default timeout.
        case "await-sync", "jobs wait", "watch": return
        case _ where Setting.rebalanceCommands.contains(name): return
        default: configuration.timeout = values[.timeout]
        }
        // A slow node is also slow to answer the handshake. The seeds share a third of the time.
        let share = values[.timeout] / (3 * max(1, configuration.seeds.count))
        configuration.connectTimeout = max(configuration.connectTimeout, min(share, .seconds(10)))
    }

    /// Returns the files that the TLS flags name, or nil if none is given. With `--token` or
    /// `--user`, the administrator's certificate in `--tls-dir` is not presented.
    private static func tls(_ values: ResolvedSettings) -> GrepvineTLSConfiguration? {
        let certificate = values[.tlsCert]
        let key = values[.tlsKey]
        var files = values[.tlsDir].map(GrepvineTLSConfiguration.client)
        if let ca = values[.tlsCA] {
            files = files ?? GrepvineTLSConfiguration(caFile: ca)
            files?.caFile = ca
        }
        if certificate != nil || key != nil
            || [Setting.token, .tokenFile, .user].contains(where: values.isSet)
        {
            files?.certificateFile = certificate
            files?.keyFile = key
        }
        return files
    }

    /// A copy whose clients proxy every request through the first seed.
    package var proxied: ClientFactory {
        var copy = self
        if let first = configuration.seeds.first { copy.configuration.routing = .proxy(first) }
        return copy
    }

    /// Returns a copy whose frame size limit is large enough for values of `bytes` bytes.
    package func allowingValueSize(_ bytes: Int) -> ClientFactory {
        var copy = self
        copy.configuration.maxFrame = max(configuration.maxFrame, bytes + 1 << 20)
        return copy
    }

    /// A copy for an `EntryReader`. It reads every value, which must not make them all popular.
    package var scanning: ClientFactory {
        var copy = allowingValueSize(Record.maxValueSize)
        copy.configuration.isNoTouch = true
        return copy
    }

    /// Runs `body` with a new client. A client error is rethrown as a `CommandError`.
    package func use<Value>(_ body: (GrepvineClient) async throws -> Value) async throws -> Value {
        if let setupError { throw setupError }
        do {
            return try await withGrepvineClient(configuration, body)
        } catch let failure as GrepvineError {
            throw commandError(failure)
        }
    }

    package func commandError(_ failure: GrepvineError) -> CommandError {
        diagnoseUnreachable(failure) ?? CommandError(failure)
    }

    /// Probes up to three seeds after a connection failure and reports what listens there. Returns
    /// nil for other failures, or if a seed may be a Grepvine node.
    private func diagnoseUnreachable(_ failure: GrepvineError) -> CommandError? {
        let codes: [GrepvineError.Code] = [.unreachable, .disconnected, .timedOut, .badResponse]
        guard failure.isDefinite, codes.contains(failure.code) else { return nil }
        let tls = configuration.tls.flatMap { try? TLSContext($0) }
        let probes = configuration.seeds.prefix(3).map { ($0, PortProbe.probe(at: $0, tls: tls)) }
        guard !probes.contains(where: { $0.1 == .unknown }) else { return nil }
        return CommandError(PortProbe.message(probes), .unreachable)
    }
}

extension CommandError {
    /// Converts a request's failure to a command-line error. If the request may have been applied,
    /// the message says so.
    init(_ failure: GrepvineError) {
        let message = failure.isDefinite ? failure.message : failure.indefinite.message
        let isUnreachable = failure.code == .disconnected || failure.code == .unreachable
        self.init("\(failure.code.rawValue): \(message)", isUnreachable ? .unreachable : .failure)
    }
}

extension Invocation {
    package var cluster: ClientFactory {
        ClientFactory(values, name: command.name, console: console, credentials: credentials)
    }
    var key: GrepvineKey { GrepvineKey(arguments[0].bytes) }
}
