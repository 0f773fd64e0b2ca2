/// The formats that import and ingest read, by the names that users give.
package enum InputFormat: String, CaseIterable, Sendable {
    case json, lines, csv, tsv

    package var isTable: Bool { self == .csv || self == .tsv }
}
