import Grepvine
package import GrepvineDistCore
import GrepvineNodeCore
package import GrepvineTransport

/// The defaults and rules that `grepvine serve` and an embedded node share.
extension GrepvineServerConfiguration {
    package static let expectedNodesRange = 1...1000
    package static let memoryRange = (16 << 20)...(1 << 46)
    package static let clientMemoryRange = (32 << 20)...(1 << 46)
    package static let grepsRange = 1...10_000
    package static let grepThreadsRange = 1...64
    package static let connectionsRange = 1...1_000_000
    package static let clientTimeoutRange = Duration.milliseconds(100)...(.seconds(3600))
    package static let journalMemoryRange = (1 << 16)...(4 << 30)
    package static let journalRetentionRange = Duration.seconds(1)...(.seconds(30 * 86_400))
    package static let hintMemoryRange = 0...(1 << 40)
    package static let scriptTimeRange = Duration.milliseconds(10)...(.seconds(60))
    package static let hintAgeRange = Duration.seconds(1)...(.seconds(30 * 86_400))
    package static let repairIntervalRange = Duration.milliseconds(100)...(.seconds(600))
    package static let repairBandwidthRange = (64 << 10)...(1 << 34)
    package static let purgeIntervalRange = Duration.milliseconds(100)...(.seconds(86_400))
    package static let scrubIntervalRange = Duration.seconds(60)...(.seconds(30 * 86_400))
    private static let wildcardAddresses = ["0.0.0.0", "::"]

    /// Returns the name of a setting for an error message.
    func term(_ flag: String, _ property: String) -> String { isFromFlags ? flag : property }

    /// Returns the validated configuration of an embedded node, with the defaults that depend on
    /// other settings and with the contents of `tlsDirectory`.
    func completed() throws -> Self {
        var complete = self
        if node.name.isEmpty {
            // With port 0, several nodes on one host would get the same name, so use a random
            // suffix.
            let port = port == 0 ? NodeID.random().short : "\(port)"
            complete.node.name = HostName.withPort(port, of: HostName.current)
            complete.node.isNamedByHost = self.port != 0
        }
        if node.host.isEmpty { complete.node.host = HostName.current }
        if advertisedHost == nil { complete.advertiseLoopbackIfAlone() }
        try complete.validateValues()
        try complete.validateRepair()
        try complete.validateTuning()
        try complete.validateCombinations()
        try complete.readTLSDirectory()
        return complete
    }

    /// Lets a node on a wildcard address advertise loopback if it has no seeds and proxies Redis
    /// commands, because its clients keep to the address that they connected to.
    package mutating func advertiseLoopbackIfAlone() {
        guard Self.wildcardAddresses.contains(listenHost), node.seeds.isEmpty,
            node.respMode == .proxy
        else { return }
        advertisedHost = listenHost == "::" ? "::1" : "127.0.0.1"
    }

    /// Checks the constraints that involve more than one setting.
    package func validateCombinations() throws(GrepvineError) {
        let ports = [
            (term("--port", "port"), port), (term("--resp-port", "respPort"), respPort ?? 0),
            (term("--http-port", "httpPort"), httpPort ?? 0),
        ].filter { $0.1 != 0 }
        for (index, later) in ports.enumerated().dropFirst() {
            guard let earlier = ports[..<index].first(where: { $0.1 == later.1 }) else { continue }
            throw invalid("\(earlier.0) and \(later.0) are both \(later.1); the ports must differ")
        }
        if node.expectedNodes != nil, node.seeds.isEmpty, !isOwnSeed {
            throw invalid(
                term("--expect requires --seeds", "node.expectedNodes requires node.seeds"))
        }
        if !node.initialMembers.isEmpty, node.expectedNodes == nil {
            throw invalid("--initial-members requires --expect")
        }
        if joinID != nil, dataDirectory == nil { throw invalid("--join-id requires --data") }
        if Self.wildcardAddresses.contains(listenHost),
            advertisedHost == nil || advertisedHost == listenHost
        {
            throw invalid(
                "\(term("--listen", "listenHost")) \(listenHost) is a wildcard address; use"
                    + " \(term("--advertise HOST", "advertisedHost")) to set the address at which"
                    + " others reach this node")
        }
        if let advertisedHost, Self.wildcardAddresses.contains(advertisedHost) {
            throw invalid(
                "\(term("--advertise", "advertisedHost")) \(advertisedHost) is a wildcard address;"
                    + " use a specific address of this machine")
        }
    }

    /// Checks single settings. The command line has done so while parsing them.
    private func validateValues() throws(GrepvineError) {
        let hosts =
            [("listenHost", listenHost), ("advertisedHost", advertisedHost)]
            + [("node.clientHost", node.clientHost)] + node.seeds.map { ("a seed's host", $0.host) }
        for case (let name, let host?) in hosts where !GrepvineAddress.isValid(host: host) {
            throw invalid("\(name) is \"\(host)\", expected a host name or an IP address")
        }
        if let seed = node.seeds.first(where: { $0.port == 0 }) {
            throw invalid("the seed \(seed) has no port")
        }
        let texts: KeyValuePairs<String, String?> = [
            "node.name": node.name, "node.cluster": node.cluster, "node.zone": node.zone,
            "node.host": node.host, "dataDirectory": dataDirectory,
        ]
        for case (let name, let text?) in texts {
            guard let problem = SettingText.problem(in: text) else { continue }
            throw invalid("\(name) is \(text.debugDescription); \(problem)")
        }
        if node.cluster.isEmpty { throw invalid("node.cluster is empty") }
        let limits = node.limits
        let rebalance = node.rebalance
        let timeouts = node.timeouts
        try check("node.expectedNodes", node.expectedNodes, Self.expectedNodesRange)
        try check("node.replicas", node.replicas, ClusterSetting.replicasRange)
        try check("node.weight", Int(node.weight), ClusterSetting.weightRange)
        try check("node.limits.maxMemory", limits.maxMemory, Self.memoryRange)
        try check("node.limits.maxClientMemory", limits.maxClientMemory, Self.clientMemoryRange)
        try check("node.limits.maxValueSize", limits.maxValueSize, ClusterSetting.valueSizeRange)
        try check("node.limits.maxConcurrentGreps", limits.maxConcurrentGreps, Self.grepsRange)
        try check(
            "node.limits.maxConcurrentSearches", limits.maxConcurrentSearches, Self.grepsRange)
        try check("node.rebalance.bandwidth", rebalance.bandwidth, ClusterSetting.bandwidthRange)
        try check(
            "node.rebalance.concurrency", rebalance.concurrency, ClusterSetting.concurrencyRange)
        try check(
            "node.rebalance.autoRemoveAfter",
            rebalance.autoRemoveAfter.duration(isDisposable: false),
            ClusterSetting.removalDelayRange)
        try check("grepThreads", grepThreads, Self.grepThreadsRange)
        try check("maxConnections", maxConnections, Self.connectionsRange)
        try check("node.limits.maxJournalMemory", limits.maxJournalMemory, Self.journalMemoryRange)
        try check(
            "node.timeouts.journalRetention", timeouts.journalRetention, Self.journalRetentionRange)
        try check("node.timeouts.script", timeouts.script, Self.scriptTimeRange)
        try check("clientTimeout", clientTimeout, Self.clientTimeoutRange)
    }

    private func validateRepair() throws(GrepvineError) {
        try check("node.hints.memory", node.hints.memory, Self.hintMemoryRange)
        try check("node.hints.memoryPerNode", node.hints.memoryPerNode, Self.hintMemoryRange)
        try check("node.hints.maxAge", node.hints.maxAge, Self.hintAgeRange)
        try check("node.repair.interval", node.repair.interval, Self.repairIntervalRange)
        try check("node.repair.bandwidth", node.repair.bandwidth, Self.repairBandwidthRange)
        try check("node.repair.purgeInterval", node.repair.purgeInterval, Self.purgeIntervalRange)
        try check("node.repair.scrubInterval", node.repair.scrubInterval, Self.scrubIntervalRange)
    }

    /// Checks the settings that only have to be positive.
    private func validateTuning() throws(GrepvineError) {
        let limits = node.limits
        let timeouts = node.timeouts
        let amounts: KeyValuePairs<String, Int?> = [
            "limits.maxPendingOperations": limits.maxPendingOperations,
            "limits.maxPendingBytes": limits.maxPendingBytes,
            "limits.maxPeerOutputBytes": limits.maxPeerOutputBytes,
            "limits.maxTrackingMemory": limits.maxTrackingMemory,
            "limits.maxSearchBytes": limits.maxSearchBytes,
            "ingest.maxBodySize": node.ingest.maxBodySize,
            "ingest.maxIdempotentSize": node.ingest.maxIdempotentSize,
        ]
        for (name, amount) in amounts { try check("node.\(name)", amount, 1...(1 << 50)) }
        let durations: KeyValuePairs<String, Duration> = [
            "timeouts.operation": timeouts.operation, "timeouts.retry": timeouts.retry,
            "timeouts.grep": timeouts.grep, "timeouts.grepHedge": timeouts.grepHedge,
            "timeouts.idleStream": timeouts.idleStream,
            "ingest.idempotencyWindow": node.ingest.idempotencyWindow,
        ]
        try check("node.ingest.rate", node.ingest.rate, 0...1_000_000)
        try check("node.tracing.sampleRatio", node.tracing.sampleRatio, 0...1)
        try check("node.tracing.maxTracesPerSecond", node.tracing.maxTracesPerSecond, 1...1_000_000)
        let range = Duration.milliseconds(1)...(.seconds(365 * 86_400))
        for (name, duration) in durations { try check("node.\(name)", duration, range) }
        if case .leave(let timeout) = shutdown {
            try check("the timeout of shutdown", timeout, range)
        }
    }

    private func check<Value>(_ name: String, _ value: Value?, _ range: ClosedRange<Value>)
        throws(GrepvineError)
    {
        guard let value, !range.contains(value) else { return }
        let text = (value as? Duration)?.clamped.description ?? "\(value)"
        throw invalid(
            "\(name) is \(text), it must be between \(range.lowerBound) and \(range.upperBound)")
    }

    private func invalid(_ reason: String) -> GrepvineError {
        GrepvineError.notApplied(.badConfiguration, reason)
    }

    private mutating func readTLSDirectory() throws {
        if let tlsDirectory {
            tls = tls ?? .node(directory: tlsDirectory)
            if gossipKeys.isEmpty, gossipEncryption != .off {
                let path = tlsDirectory + "/gossip.key"
                guard let bytes = try DurableFile.read(path, atMost: 64 << 10) else {
                    throw invalid("\(path): no such file")
                }
                gossipKeys = try GrepvineSecretKey.keys(inFile: bytes, named: path)
                guard !gossipKeys.isEmpty else { throw invalid("\(path): found no key") }
                // Gossip takes the same steps as TLS when a running cluster turns both on.
                gossipEncryption =
                    gossipEncryption ?? tlsMode.flatMap { .init(rawValue: $0.rawValue) }
            }
        }
        let isMissing =
            gossipKeys.isEmpty && dataDirectory == nil && gossipEncryption ?? .off != .off
        guard !isMissing, gossipKeys.count <= KeyringMetadata.capacity,
            Set(gossipKeys).count == gossipKeys.count
        else {
            throw invalid(
                "gossipKeys has \(gossipKeys.count) keys, expected 1 to"
                    + " \(KeyringMetadata.capacity) distinct keys")
        }
    }
}

extension GrepvineSecretKey {
    /// Parses a file with one key per line. Blank lines and lines that begin with `#` are ignored.
    package static func keys(inFile bytes: [UInt8], named path: String) throws(GrepvineError)
        -> [GrepvineSecretKey]
    {
        var keys: [GrepvineSecretKey] = []
        let text: [UInt8]
        do { text = try TextDecoder.decode(bytes) } catch {
            throw GrepvineError.notApplied(.badConfiguration, "\(path): \(error.reason)")
        }
        for (index, line) in TextDecoder.lines(of: text).enumerated() {
            let words = String(decoding: line, as: UTF8.self).split(whereSeparator: \.isWhitespace)
            guard let word = words.first, !word.hasPrefix("#") else { continue }
            guard words.count == 1, let key = GrepvineSecretKey(text: word) else {
                throw GrepvineError.notApplied(
                    .badConfiguration,
                    "\(path): line \(index + 1): invalid key; expected 32 bytes in base64"
                        + " or hexadecimal")
            }
            keys.append(key)
        }
        return keys
    }
}
