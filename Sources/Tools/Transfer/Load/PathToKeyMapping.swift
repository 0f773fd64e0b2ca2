import GrepvineDistCore

/// Derives a document's key from its file path by removing `--strip` and prepending `--prefix`.
struct PathToKeyMapping: Sendable {
    let prefix: RawArgument
    let strip: RawArgument

    /// Returns the key for a file's path; nil if nothing remains after `--strip` or the key would
    /// exceed the maximum key length.
    func key(for path: [UInt8]) -> GrepvineKey? {
        let rest = path.starts(with: strip.bytes) ? path.dropFirst(strip.bytes.count) : path[...]
        let name = prefix.bytes + rest
        return rest.isEmpty || name.count > GrepvineKey.maxLength ? nil : GrepvineKey(name)
    }
}

extension GrepvineContentType {
    private static let textExtensions: Set = [
        "txt", "text", "md", "rst", "log", "csv", "tsv", "html", "htm", "xml", "yaml", "yml",
        "toml", "ini", "conf", "cfg", "c", "h", "cc", "cpp", "hpp", "swift", "rs", "go", "py", "js",
        "ts", "css", "sh", "java", "rb", "sql", "tex", "ndjson", "jsonl",
    ]
    private static let binaryExtensions: Set = [
        "gz", "xz", "bz2", "zst", "zip", "tar", "png", "jpg", "jpeg", "gif", "webp", "ico", "pdf",
        "o", "a", "so", "bin", "wasm", "class", "woff", "woff2", "mp3", "mp4",
    ]

    /// Infers the content type from the file extension. For an unknown extension, the content is
    /// text unless its first 8 KiB contain a NUL byte.
    init(path: [UInt8], content: [UInt8]) {
        let name = path.split(separator: UInt8(ascii: "/")).last ?? []
        let parts = name.split(separator: UInt8(ascii: "."))
        let fileExtension =
            parts.count > 1 ? String(decoding: parts[parts.count - 1], as: UTF8.self) : ""
        switch fileExtension.lowercased() {
        case "json": self = .json
        case let known where Self.textExtensions.contains(known): self = .text
        case let known where Self.binaryExtensions.contains(known): self = .bytes
        default: self = content.prefix(8 << 10).contains(0) ? .bytes : .text
        }
    }
}
