import Foundation

/// The work tree that these tests were built from.
enum Repository {
    static let root = URL(filePath: #filePath)
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()

    /// Every text file that belongs to the project, in order of path.
    static let files: [TextFile] = paths(in: "").sorted().compactMap(TextFile.init(path:))

    static let swiftFiles: [SwiftFile] = files.filter { $0.path.hasSuffix(".swift") }
        .map(SwiftFile.init)

    static func exists(_ path: String) -> Bool {
        FileManager.default.fileExists(atPath: root.appending(path: path).path)
    }

    static func file(_ path: String) -> TextFile? { files.first { $0.path == path } }

    /// Build products, the benchmarks' downloads and version control data, which are not checked.
    private static let skipped: Set<String> = [
        ".git", ".build", ".swiftpm", ".DS_Store", "corpus", "dist",
    ]

    private static func paths(in folder: String) -> [String] {
        let url = folder.isEmpty ? root : root.appending(path: folder)
        let names = (try? FileManager.default.contentsOfDirectory(atPath: url.path)) ?? []
        return names.filter { !skipped.contains($0) }.flatMap { name in
            let path = folder.isEmpty ? name : "\(folder)/\(name)"
            var isFolder: ObjCBool = false
            _ = FileManager.default.fileExists(
                atPath: root.appending(path: path).path, isDirectory: &isFolder)
            return isFolder.boolValue ? paths(in: path) : [path]
        }
    }
}

/// A file with its path from the root of the work tree.
struct TextFile: Sendable {
    let path: String
    let text: String
    let lines: [Substring]

    init(path: String, text: String) {
        self.path = path
        self.text = text
        let newline = UInt8(ascii: "\n")
        lines = text.utf8.split(separator: newline, omittingEmptySubsequences: false)
            .map { Substring($0) }
    }

    /// Reads the file at `path`; returns nil unless it is UTF-8 text.
    init?(path: String) {
        guard let data = try? Data(contentsOf: Repository.root.appending(path: path)),
            !data.contains(0), let text = String(data: data, encoding: .utf8)
        else { return nil }
        self.init(path: path, text: text)
    }

    /// Returns whether the file contains `wanted`. Compares bytes, which is much faster than
    /// comparing characters.
    func contains(_ wanted: String) -> Bool {
        let wanted = Array(wanted.utf8)
        return Array(text.utf8).withUnsafeBytes { bytes in
            guard !wanted.isEmpty, bytes.count >= wanted.count else { return false }
            for start in 0...bytes.count - wanted.count where bytes[start] == wanted[0] {
                if bytes[start..<start + wanted.count].elementsEqual(wanted) { return true }
            }
            return false
        }
    }

    var fileExtension: String { URL(filePath: path).pathExtension }
}

/// A Swift source with its tokens, so that no rule is fooled by a comment or a string.
struct SwiftFile: Sendable {
    let file: TextFile
    let tokens: [SwiftToken]

    init(_ file: TextFile) {
        self.file = file
        var lexer = SwiftLexer(file.text)
        tokens = lexer.tokens()
    }

    var path: String { file.path }

    /// Pure maths functions, which pure modules may import by name.
    private static let mathFunctions: Set = ["asin", "cos", "sin"]

    /// Every `import`, with the module's name and the line.
    var imports: [SwiftToken] {
        let kinds: Set = ["struct", "class", "enum", "protocol", "typealias", "func", "let", "var"]
        return tokens.indices.compactMap { index in
            guard tokens[index].isWord("import"), index == 0 || tokens[index - 1].text != "."
            else { return nil }
            let words = tokens[(index + 1)...].prefix(4).map(\.text)
            if words.count == 4, words[0] == "func", Self.mathFunctions.contains(words[3]) {
                return nil
            }
            return tokens[(index + 1)...].first { !kinds.contains($0.text) }
        }
    }
}

/// A breach of a repository check, with its location.
struct Violation: CustomStringConvertible, Equatable {
    let path: String
    let line: Int
    let reason: String

    var description: String { "\(path):\(line): \(reason)" }
}
