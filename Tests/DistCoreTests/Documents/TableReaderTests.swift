import Testing

@testable import GrepvineDistCore
@testable import GrepvineDocuments

@Suite("Reading of CSV and TSV")
struct TableReaderTests {
    /// Returns the objects and `line!code` for each rejection, or else the message of the failure.
    /// The result must be the same however the input arrives, and a dry run must fail alike.
    private func read(_ input: [UInt8], _ options: TableOptions = TableOptions()) -> [String] {
        var results: [[String]] = []
        var failures: Set<InputError?> = []
        for (step, isDryRun) in [(1000, false), (1, false), (3, false), (5, true)] {
            var splitter = DocumentSplitter(
                maxDocumentSize: 200, syntax: .table(options), isDryRun: isDryRun)
            for start in stride(from: 0, to: input.count, by: step) {
                splitter.append(Array(input[start...].prefix(step)))
            }
            splitter.finish()
            var found: [String] = []
            while let batch = splitter.nextBatch() {
                found += batch.documents.entries.map {
                    String(decoding: batch.documents.bytes[$0.range], as: UTF8.self)
                }
                found += batch.rejections.errors.map { "\($0.line)!\($0.code)" }
            }
            if let failure = splitter.failure { found.append(failure.message(optionPrefix: "--")) }
            failures.insert(splitter.failure)
            if !isDryRun { results.append(found) }
        }
        #expect(Set(results).count == 1 && failures.count == 1, "\(results)")
        return results[0]
    }

    private static let people = [#"{"id":"1","name":"Zoë"}"#, #"{"id":"02","name":"Bo"}"#]

    @Test(
        "a table gives the same objects as people and their tools save it",
        arguments: [
            "id,name\n1,Zoë\n02,Bo\n", "id,name\r\n1,Zoë\r\n02,Bo", "id,name\r1,Zoë\r02,Bo\r",
            "id,name\r\r\n1,Zoë\r\r\n02,Bo\r\r\n", "id,name\n1,Zoë\r\n02,Bo\r\n\u{1a}",
            "\u{feff}id,name\n1,Zoë\n02,Bo\n", "id;name\n1;Zoë\n02;Bo\n",
            "id\tname\n1\tZoë\n02\tBo\n", "id|name\n1|Zoë\n02|Bo\n",
            "\u{feff}\"id\";\"name\"\r\n\"1\";\"Zoë\"\r\n\"02\";\"Bo\"\r\n\"\";\"\"\r\n",
            "sep=;\r\nid;name\r\n1;Zoë\r\n02;Bo\r\n", "\"sep=,\"\nid,name\n1,Zoë\n02,Bo\n",
            "\n;\nid;name\n\n1;Zoë\n  \n;\n02;Bo\n;\n;\n\n", "id,name,,\n1,Zoë,,\n02,Bo\n",
            "id, name\n1, \"Zoë\" \n02, Bo\n", "id , name \n 1 , Zoë \n02 , Bo\n",
            "id ,name\u{a0}\n1,Zoë\n02,Bo\n", ",,\n,id,name\n,1,Zoë\n,02,Bo\n",
        ])
    func variants(_ text: String) {
        #expect(read(Array(text.utf8)) == Self.people)
    }

    @Test("a byte order mark names the encoding of a table")
    func unicodeText() {
        let units = "\u{feff}id\tname\r\n1\tZoë\r\n02\tBo\r\n".utf16
        let little: [UInt8] = units.flatMap { [UInt8($0 & 0xff), UInt8($0 >> 8)] }
        let big: [UInt8] = units.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xff)] }
        #expect(read(little) == Self.people && read(big) == Self.people)
        #expect(read(Array(little.dropLast()))[0].hasPrefix("line 3 is not valid UTF-16LE"))
    }

    private static let cells: [(String, [String])] = [
        ("", []), ("a,b\n", []),
        ("a\nx y\n\"1,2\"\na", [#"{"a":"x y"}"#, #"{"a":"1,2"}"#, #"{"a":"a"}"#]),
        ("a,b\n\"x\r\ny\n\",\"\"\"q\"\" \\\"\n", [#"{"a":"x\r\ny\n","b":"\"q\" \\"}"#]),
        (
            "a,b\n x ,5\" disk\u{1}\t\n,\"\"\"\"",
            [#"{"a":" x ","b":"5\" disk\u0001\t"}"#, #"{"a":"","b":"\""}"#]
        ),
        ("a\tb\n\"Hi\" there\t\"x\ty\"\n", [#"{"a":"\"Hi\" there","b":"x\ty"}"#]),
        ("\"a \"\"b\"\"\",\"c\nd\"\n1,2", [#"{"a \"b\"":"1","c\nd":"2"}"#]),
        (",a,b\n0,x,y", [#"{"":"0","a":"x","b":"y"}"#]),
        ("item;price, net\npen;1,50", [#"{"item":"pen","price, net":"1,50"}"#]),
        ("a;b,c\n1;2", [#"{"a":"1","b,c":"2"}"#]), ("a|b,c\n1|2,3", [#"{"a|b":"1|2","c":"3"}"#]),
        ("\"a;b\",c\n1;2,3", [#"{"a;b":"1;2","c":"3"}"#]),
    ]

    @Test("a cell is a string with exactly its text", arguments: cells)
    func strings(_ text: String, _ expected: [String]) {
        #expect(read(Array(text.utf8)) == expected)
    }

    private static let refusals: [(String, String)] = [
        ("Orders\n\nid,name\n1,Ann", "line 3: the row has 2 cells, but the header in line 1 has 1"),
        ("Orders\nMay\nid;name\n1;Ann", "line 3: the row has a semicolon, but the header has only"),
        (
            "Orders, May\nid;name\n1;Ann",
            "line 2: the row has 1 cell, but the header in line 1 has 2"
        ),
        ("Orders,,\nMay,,\nid,name,n\n1,Ann,2", "line 3: column 2 has a value, but no name"),
        ("Person,,Order,\nid,name,n,sum\n1,Ann,2,3", "line 2: column 2 has a value, but no name"),
        ("\nid,name,id \n1,Ann,2", "line 2: the header repeats the column 'id'"),
        ("a,b\r\n\"x\r\ny\",1\r\n1,2,3\r\n", "line 4: the row has 3 cells"),
        ("a,b\r\"x\ry\",1\r\r1\r", "line 5: the row has 1 cell"),
        ("a,b\n1,2\n\u{feff}a,b\n3,4", "line 3: the row repeats the header"),
        ("a,b\n1,2\n\"x\n\",\"y\n3,4\n", "line 4: a cell has no closing quote"),
        ("a,b\n1,\"x\n2,\"y\"\n", "line 2: text follows the closing quote of a cell in line 3"),
        ("a,b\n1,\"x \\\"y\\\"\"\n", "line 2: text follows the closing quote of a cell;"),
        (
            "a;b,c\n1;2,3",
            "the separator of the header may be a comma or a semicolon; pass --separator"
        ),
        ("a\0,\0b\0\n\01\0,\02\0", "line 1: the header has NUL bytes; save the table as UTF-8"),
        (
            "a,b\n1," + String(repeating: "x", count: 199),
            "line 2: the row exceeds the limit of 200"
        ),
        (String(repeating: "x", count: 99) + "\n1", "line 1: the header exceeds the limit of 100"),
        ("PK\u{3}\u{4}\n", "the input is a zip archive, or a workbook"),
    ]

    @Test("an ambiguous table gives a message with its line, and no object", arguments: refusals)
    func refused(_ text: String, _ message: String) {
        let result = read(Array(text.utf8))
        #expect(result.count == 1 && result[0].hasPrefix(message), "\(result)")
    }

    @Test("a table in a legacy code page is refused with the line of its first such character")
    func codePage() {
        let result = read(Array("id;name\r\n1;Ann\r\n2;\"a\r\nZo".utf8) + [0xeb, 0x22])
        #expect(
            result == [
                "line 4: the text is not UTF-8; save the table as UTF-8 (in Excel: CSV UTF-8)"
            ])
    }

    @Test("the options resolve what the header leaves open, and must name its columns")
    func options() {
        let text = Array("a;b,c\n1;2,3".utf8)
        #expect(read(text, TableOptions(separator: .comma)) == [#"{"a;b":"1;2","c":"3"}"#])
        #expect(
            read(text, TableOptions(keyColumn: Array("$.a".utf8))) == [#"{"a":"1","b,c":"2,3"}"#])
        #expect(read(text, TableOptions(expectsTabs: true))[0].contains("no tab"))
        let tabs = Array("a,b\tc\n1,2\t3".utf8)
        #expect(read(tabs, TableOptions(expectsTabs: true)) == [#"{"a,b":"1,2","c":"3"}"#])
        for options in [TableOptions(numericColumns: ["n"]), TableOptions(keyColumn: [0x6e])] {
            let message = read(Array("N,m\n1,2".utf8), options)[0]
            #expect(message.hasPrefix("line 1: the header has no column 'n', but 'N', 'm'"))
        }
    }

    /// The separator, the cells of a numeric column, and the numbers or a part of the message.
    private static let numbers: [(String, [String], String)] = [
        (
            ",", ["1", " -0 ", "+007", "", "12345678901234567890.10"],
            "1 -0 7 null 12345678901234567890.10"
        ),
        (",", [".5", "5.", "-1.5E-3", "2e+5", "1.234"], "0.5 5 -1.5E-3 2e+5 1.234"),
        (",", ["1,234.5", "1,234", "12,345,678"], "1234.5 1234 12345678"),
        (",", ["12,5", "1.234", "0,125"], "12.5 1234 0.125"),
        (";", ["1,234", "1.234,5", "1.234.567"], "1.234 1234.5 1234567"),
        (";", ["12.5", "1.234"], "12.5 1.234"),
        (
            ";", ["1.234"],
            "line 2: '1.234' in the column 'n' may have a decimal mark or a thousands"
        ),
        (",", ["1,234"], "line 2: '1,234' in the column 'n' may have"),
        (
            ",", ["1.234", "12,5"],
            "line 3: '12,5' in the column 'n' contradicts the table's decimal point"
        ),
    ]

    private func column(
        _ cells: [String], _ separator: String, _ mark: TableOptions.DecimalMark? = nil
    ) -> String {
        let text = (["n"] + cells).map { "\"\($0)\"\(separator)x\n" }.joined()
        let options = TableOptions(numericColumns: ["n"], decimalMark: mark)
        return read(Array(text.utf8), options).map {
            $0.hasPrefix("{") ? String($0.dropFirst(5).dropLast(9)) : $0
        }.joined(separator: " ")
    }

    @Test(
        "a numeric cell keeps its digits, and its decimal mark is never guessed", arguments: numbers
    )
    func numeric(_ separator: String, _ cells: [String], _ expected: String) {
        let result = column(cells, separator)
        #expect(
            expected.hasPrefix("line") ? result.hasPrefix(expected) : result == expected,
            "\(result)")
    }

    @Test("a decimal mark that the user names decides")
    func decimalMark() {
        #expect(column(["1.234", "1,234"], ";", .point) == "1.234 1234")
        #expect(column(["1.234", "1,234"], ",", .comma) == "1234 1.234")
    }

    @Test(
        "a row whose numeric cell is no number is rejected alone",
        arguments: [
            "n/a", "NaN", "-", ".", "1e", "e5", "1e5.0", "1.2.3", "1,23.4", "5 kg", "5-", "(5)",
            "1 23",
        ])
    func notNumbers(_ cell: String) {
        #expect(column([cell, "1"], ",") == "1 2!invalid-number")
    }

    @Test("rows are converted only as their batches are taken, and keep their lines and offsets")
    func boundedMemory() {
        let header = String(repeating: "n", count: 10_000) + "\n"
        var splitter = DocumentSplitter(maxDocumentSize: 1 << 20, syntax: .table(TableOptions()))
        splitter.append(Array((header + String(repeating: "1\n", count: 300)).utf8))
        splitter.finish()
        var entries: [DocumentBuffer.Entry] = []
        while let batch = splitter.nextBatch() {
            #expect(splitter.heldBytes < 2 * DocumentSplitter.batchSize)
            entries += batch.documents.entries
        }
        #expect(entries.map(\.line) == Array(2...301) && entries.last?.ordinal == 10_599)
    }
}
