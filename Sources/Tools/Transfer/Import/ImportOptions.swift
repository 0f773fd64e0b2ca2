import GrepvineDistCore
package import GrepvineDocuments
import GrepvineJSON
import GrepvineTransport

extension InputFormat: SettingValue {}
extension TableOptions.Separator: SettingValue {}
extension TableOptions.DecimalMark: SettingValue {}

/// The flags of `import` that determine what is stored.
struct ImportOptions: Sendable {
    private static let tableFlags: [Setting] = [.numericColumns, .decimalMark, .cellSeparator]

    let prefix: [UInt8]
    /// The name of the member that holds each document's key; nil if keys are generated.
    let keyField: [UInt8]?
    let format: InputFormat
    /// The syntax of the whole input.
    let syntax: DocumentSplitter.Syntax
    let timeToLive: Duration?
    let consistency: GrepvineConsistency?
    let maxLineSize: Int

    /// - Parameter path: The input, whose extension gives the default format.
    init(_ values: ResolvedSettings, path: RawArgument = "-") throws(CommandError) {
        prefix = values[.addedPrefix].bytes
        let keyField = values[.keyField]?.bytes
        let format = values[.format] ?? Self.format(ofName: "\(path)")
        self.keyField = keyField
        self.format = format
        timeToLive = values[.importTTL]
        consistency = values[.consistency]
        maxLineSize = values[.maxLineSize]
        guard format.isTable else {
            if let flag = Self.tableFlags.first(where: values.isExplicit)?.flag {
                throw CommandError("--\(flag) requires --format csv or tsv")
            }
            guard format == .json || keyField == nil else {
                throw CommandError("--key cannot be used with --format lines")
            }
            syntax = format == .lines ? .text : .json
            return
        }
        syntax = .table(
            TableOptions(
                expectsTabs: format == .tsv, separator: values[.cellSeparator],
                numericColumns: values[.numericColumns], decimalMark: values[.decimalMark],
                keyColumn: keyField))
    }

    private static func format(ofName name: String) -> InputFormat {
        var extensions = name.lowercased().split(separator: ".").dropFirst()
        if extensions.last == "gz" || extensions.last == "zst" { extensions.removeLast() }
        return extensions.last == "csv" ? .csv : extensions.last == "tsv" ? .tsv : .json
    }

    var isText: Bool { format == .lines }
    /// Whether a line may be a record of `export`.
    var acceptsRecords: Bool { format == .json }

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
            acceptsRecords: acceptsRecords, isText: isText)
    }
}
