import GrepvineDistCore
import GrepvineJSON
import GrepvineTransport

/// The flags of `import` that determine what is stored.
struct ImportOptions: Sendable {
    enum Format: String, CaseIterable, SettingValue { case json, lines }

    let prefix: [UInt8]
    /// The name of the member that holds each document's key; nil if keys are generated.
    let keyField: [UInt8]?
    let isText: Bool
    let timeToLive: Duration?
    let consistency: GrepvineConsistency?
    let maxLineSize: Int

    init(_ values: ResolvedSettings) {
        prefix = values[.addedPrefix].bytes
        keyField = values[.keyField]?.bytes
        isText = values[.format] == .lines
        timeToLive = values[.importTTL]
        consistency = values[.consistency]
        maxLineSize = values[.maxLineSize]
    }

    /// Returns the identity of the import of a file: a digest of its content and of these options.
    func fingerprint(content digest: [UInt8]) -> String {
        let description = JSONWriter.line { json in
            json.member("content", digest.hexadecimal)
            json.member("prefix", prefix.hexadecimal)
            json.member("key", keyField?.hexadecimal)
            json.member("ttl", timeToLive?.wholeMilliseconds)
            json.member("consistency", consistency?.rawValue)
            json.member("max_line_size", maxLineSize)
        }
        return SHA256.digest(of: Array(description.utf8)).hexadecimal
    }

    /// Returns a batch without documents.
    ///
    /// - Parameter stem: The bytes that distinguish generated keys from those of other inputs.
    func emptyBatch(stem: [UInt8]) -> IngestBatch {
        IngestBatch(
            prefix: prefix,
            keys: keyField.map { .field($0) }
                ?? .generated(stem: Array("\(stem.hexadecimal)-".utf8)),
            expiration: timeToLive.map { .after($0) } ?? .keep, consistency: consistency,
            acceptsRecords: !isText, isText: isText)
    }
}
