import Grepvine
import GrepvineDataTypes
import GrepvineDistCore
import GrepvineJSON
import GrepvineReports
import GrepvineTransport

extension Invocation {
    /// Runs `keys --long` or `keys --json`. No request returns metadata alone, so values are read.
    func listKeyDetails() async throws -> ExitCode {
        for flag in [Setting.long, .json] {
            try values.refuse([.countKeys, .nullKeys], with: flag)
        }
        let consistency: GrepQuery.Consistency? = values[.keysConsistency]
        let level: GrepvineConsistency? = consistency.map { $0 == .one ? .one : .quorum }
        let pages = try KeyPager(values, consistency: consistency)
        var reader = EntryReader(pages, at: level, maxBatchSize: 256)
        var found = false
        var problems = [String]()
        let isJSON = values[.json]
        try await cluster.scanning.use { client in
            while !reader.isFinished, !console.output.isClosed {
                for (key, result) in try await reader.next(client) {
                    found = true
                    switch result {
                    case .success(let entry): console.output.write(bytes: entry.row(key, isJSON))
                    case .failure(let failure): problems.append("\(key): \(failure.message)")
                    }
                }
            }
        }
        let outcome = reader.pages.outcome(found: found)
        for message in problems + outcome.messages { console.warn(message) }
        return problems.isEmpty ? outcome.code : .partial
    }
}

extension StoredEntry {
    fileprivate func row(_ key: GrepvineKey, _ isJSON: Bool) -> [UInt8] {
        let ttl: Duration? = StoredValue(self).expiry.map { max(.zero, $0 - SystemClock.wall()) }
        guard isJSON else {
            var bytes: [UInt8] = []
            let lifetime = ttl.map { "\(($0.wholeMilliseconds + 999) / 1000)s" } ?? "never"
            for field in [contentType.recordName, "\(value.count)", lifetime] {
                bytes += (field + String(repeating: " ", count: max(1, 10 - field.count))).utf8
            }
            TerminalText.append(key.bytes[...], as: .field, to: &bytes)
            return bytes + [.lineFeed]
        }
        return JSONWriter.record { json in
            json.member("key", orBase64: "key_bytes", key.bytes)
            json.member("type", contentType.recordName)
            json.member("bytes", value.count)
            json.member("ttl_ms", ttl?.wholeMilliseconds)
        }
    }
}
