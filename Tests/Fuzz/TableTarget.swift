import GrepvineDistCore
import GrepvineDocuments

/// Reads the first part as the input of an import: a table, whose numeric columns the second part
/// names, or JSON. Each row must become the same valid JSON, however the input arrives.
enum TableTarget: FuzzTarget {
    static func run(_ input: FuzzInput) {
        let options = TableOptions(
            expectsTabs: input.has(1), separator: input.has(2) ? .semicolon : nil,
            numericColumns: input.text(1).words, decimalMark: input.has(4) ? .comma : nil)
        let isTable = !input.has(8)
        let syntax: DocumentSplitter.Syntax = isTable ? .table(options) : .json
        let whole = split(input[0], syntax, step: max(1, input[0].count))
        let parts = split(input[0], syntax, step: 1 + Int(input.options >> 4))
        precondition(whole == parts, "the documents depend on the division of the input")
        guard isTable, let whole else { return }
        for documents in whole {
            for entry in documents.entries {
                SerializerTarget.requireJSON(Array(documents.bytes[entry.range]))
            }
        }
    }

    /// Returns nil if the input is refused.
    private static func split(_ bytes: [UInt8], _ syntax: DocumentSplitter.Syntax, step: Int)
        -> [DocumentBuffer]?
    {
        var splitter = DocumentSplitter(maxDocumentSize: 512, syntax: syntax)
        for start in stride(from: 0, to: bytes.count, by: step) {
            splitter.append(Array(bytes[start...].prefix(step)))
        }
        splitter.finish()
        var batches: [DocumentBuffer] = []
        while let batch = splitter.nextBatch() { batches.append(batch.documents) }
        return splitter.failure == nil ? batches : nil
    }

    static var seeds: [[UInt8]] {
        let tables = [
            "id,name,n\r\n1,\"a \"\"b\"\"\r\nc\",-1.5e3\r\n\r\n2,é\\,\"1,234.5\"",
            "sep=;\rid;n;\r1;1.234,5;\r;;\r", "\u{feff}id\tn\n\"a\" b\t+007\n",
            ", id , n\n0, \"x\" , .5\n",
        ]
        let objects = "{\n  \"a\": [\n    {\"b\": \"}\"}\n  ]\n}{\n}\n{\"c\":\n{}\n{}\n"
        return tables.map { FuzzInput.seed(0, text: [$0, "n"]) }
            + [objects, "[{},\n{}]"].map { FuzzInput.seed(8, text: [$0]) }
    }

    static let dictionary = ["\"\"", "\r\n", "sep=", "\u{feff}", ",000", ".000", "e-", "\n{", ", "]
}
