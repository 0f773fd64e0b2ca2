/// A Markdown page, parsed as far as the documentation tests need.
struct MarkdownPage {
    let file: TextFile
    /// Lines outside fenced blocks, with their numbers from 1.
    let prose: [(number: Int, text: Substring)]
    /// Lines inside fenced blocks.
    let fenced: [(number: Int, text: Substring)]
    /// The URL fragment of each heading.
    let anchors: Set<String>

    var folder: String {
        file.path.split(separator: "/").dropLast().map { $0 + "/" }.joined()
    }

    init(file: TextFile) {
        self.file = file
        var prose: [(number: Int, text: Substring)] = []
        var fenced: [(number: Int, text: Substring)] = []
        var isFenced = false
        for (index, line) in file.lines.enumerated() {
            if line.hasPrefix("```") {
                isFenced.toggle()
            } else if isFenced {
                fenced.append((index + 1, line))
            } else {
                prose.append((index + 1, line))
            }
        }
        self.prose = prose
        self.fenced = fenced
        anchors = Set(prose.filter { $0.text.hasPrefix("#") }.map { Self.anchor($0.text) })
    }

    private static func anchor(_ heading: Substring) -> String {
        heading.drop { $0 == "#" }.trimmed.lowercased().compactMap { letter -> String? in
            if letter == " " { return "-" }
            return letter.isLetter || letter.isNumber || letter == "-" || letter == "_"
                ? String(letter) : nil
        }.joined()
    }

    /// Fenced blocks of Swift, with every line trimmed.
    var swiftBlocks: [String] {
        let text = "\n" + file.lines.map(\.trimmed).joined(separator: "\n")
        return text.split(separator: "\n```swift\n").dropFirst().compactMap {
            $0.split(separator: "\n```").first.map(String.init)
        }
    }

    /// Targets of `[text](target)`.
    var links: [(number: Int, target: String)] {
        prose.flatMap { number, line in
            line.split(separator: "](", omittingEmptySubsequences: false).dropFirst().compactMap {
                part in part.firstIndex(of: ")").map { (number, String(part[..<$0])) }
            }
        }
    }

    /// Inline code spans, without their backticks.
    var codeSpans: [(number: Int, text: String)] {
        prose.flatMap { number, line in
            line.split(separator: "`", omittingEmptySubsequences: false).enumerated()
                .filter { $0.offset % 2 == 1 }.map { (number, String($0.element)) }
        }
    }

    /// All code on the page: inline spans, fenced blocks and indented blocks.
    var code: [(number: Int, text: String)] {
        codeSpans + fenced.map { ($0.number, String($0.text)) }
            + prose.filter { $0.text.hasPrefix("    ") }.map { ($0.number, String($0.text)) }
    }

    /// Cells of every table row.
    var rows: [(number: Int, cells: [String])] {
        prose.filter { $0.text.hasPrefix("|") }.map { number, line in
            let inner = line.replacing("\\|", with: "¦").split(
                separator: "|", omittingEmptySubsequences: false
            ).dropFirst().dropLast()
            return (number, inner.map { $0.trimmed })
        }
    }
}

extension StringProtocol {
    var trimmed: String {
        var text = self[...]
        while text.first?.isWhitespace == true { text.removeFirst() }
        while text.last?.isWhitespace == true { text.removeLast() }
        return String(text)
    }
}
