import Grepvine
import GrepvineDistCore
import GrepvineReports

extension Command {
    package static let top = Command(
        "top", summary: "Show the hottest keys, and the largest keys and prefixes.",
        details: [
            "Request rates are estimates for the last minute. On a terminal, rates refresh every"
                + " two seconds, and sizes at most once a minute. Exit code 3 means that the"
                + " result is incomplete."
        ]
    ) { invocation in
        try await invocation.cluster.use { try await invocation.showTop($0) }
    }
}

extension Invocation {
    fileprivate func showTop(_ client: GrepvineClient) async throws -> ExitCode {
        let prefix = try GrepvineKey.checkedPrefix(values[.keyPrefix]?.bytes ?? [])
        var query = StatisticsQuery(prefix: prefix, limit: values[.topLimit])
        let isLive = console.output.isTerminal && !values[.topOnce] && !values[.json]
        var walk = PrefixStatistics()
        var nextWalk = ContinuousClock.now
        while true {
            let start = ContinuousClock.now
            query.includesSizes = start >= nextWalk
            let latest = try await client.statistics(query)
            if query.includesSizes {
                let pause: Duration = max(.seconds(60), start.duration(to: .now) * 50)
                walk = latest
                nextWalk = start + pause
            }
            let top = TopKeys(latest, prefix: prefix)
            let text = top.rateTable + TopKeys(walk, prefix: prefix).sizeTables
            if isLive { console.output.write(formatted: "\u{1b}[H\u{1b}[2J".utf8) }
            console.output.write(values[.json] ? top.json : text)
            let isWritten = console.output.flush()
            let warning = walk.warning ?? latest.warning
            if let warning { console.warn(warning) }
            guard isLive, isWritten else { return warning == nil ? .success : .partial }
            try await Task.sleep(for: .seconds(2))
        }
    }
}

extension TopKeys {
    fileprivate var rateTable: String {
        let rows = hot.map { key, rate, share -> [String] in
            [Self.name(key), Self.rounded(rate), Self.rounded(share * 100) + "%"]
        }
        return TextTable.text([["hottest keys", "requests/s", "share"]] + rows)
    }

    fileprivate var sizeTables: String {
        let keys = largest.map { key, type, bytes -> [String] in
            [Self.name(key), type.recordName, ByteSizeFormat.approximate(bytes)]
        }
        let groups = prefixes.map { prefix, count, bytes -> [String] in
            [Self.name(prefix), "\(count)", ByteSizeFormat.approximate(bytes)]
        }
        let first = TextTable.text([["largest keys", "type", "size"]] + keys, leftAligned: 2)
        return "\n\(first)\n" + TextTable.text([["prefixes", "keys", "size"]] + groups)
    }

    private static func name(_ key: GrepvineKey) -> String {
        var text: [UInt8] = []
        TerminalText.append(key.bytes[...], as: .line, to: &text)
        return text.isEmpty ? "(none)" : String(decoding: text, as: UTF8.self)
    }

    private static func rounded(_ number: Double) -> String { "\((number * 10).rounded() / 10)" }
}
